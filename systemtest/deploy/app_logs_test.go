package deploy

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// followed counts the log lines that were received, by node.
type followed struct {
	mu    sync.Mutex
	lines map[string]map[string]int
	last  api.LogLine
	end   chan error
}

// followLogs follows the output of a project's containers until the context ends.
func followLogs(ctx context.Context, c *client.Client, project string) *followed {
	f := &followed{lines: map[string]map[string]int{}, end: make(chan error, 1)}
	go func() {
		f.end <- c.FollowProjectLogs(ctx, project, client.LogFilter{NoBuild: true}, client.LogSink{Line: f.take})
	}()
	return f
}

func (f *followed) take(l api.LogLine) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lines[l.Node] == nil {
		f.lines[l.Node] = map[string]int{}
	}
	f.lines[l.Node][l.Line]++
	f.last = l
	return nil
}

// awaitLine waits until a node's line was received.
func (f *followed) awaitLine(t *testing.T, node, line string) {
	t.Helper()
	harness.Await(t, node+" to have written "+line, 30*time.Second, func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.lines[node][line] == 0 {
			return fmt.Errorf("told are %v", f.lines)
		}
		return nil
	})
}

// say makes the application log a line, by a request through the node, and returns the line. Each attempt logs a
// different line.
func say(t *testing.T, n *harness.Node, what string) (line string) {
	t.Helper()
	harness.Await(t, n.Name+" to write a line", 30*time.Second, func() error {
		line = fmt.Sprintf("%s-%s-%s", what, n.Name, rand.Text())
		_, err := harness.Get(n, harness.Host("shop"), "/say?line="+line)
		return err
	})
	return line
}

// hears waits for a new log line from the node's own container and returns the last line received. It retries, because
// a node whose container has just started briefly forwards requests to other nodes.
func (f *followed) hears(t *testing.T, n *harness.Node, what string) (last api.LogLine) {
	t.Helper()
	var said []string
	harness.Await(t, "the container of "+n.Name+" to have written a line", 30*time.Second, func() error {
		said = append(said, say(t, n, what))
		f.mu.Lock()
		defer f.mu.Unlock()
		last = f.last
		if !slices.ContainsFunc(said, func(line string) bool { return f.lines[n.Name][line] > 0 }) {
			return fmt.Errorf("told are %v", f.lines)
		}
		return nil
	})
	return last
}

// A client follows a project's logs from all nodes through one node, and fails over when that node is killed. It
// receives each line once. The killed node's lines arrive after it restarts.
func TestSystemLogsFromAllNodes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine})
	d := c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "one"), api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "one")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	f := followLogs(ctx, c.Client(t, c.Nodes[0], c.Nodes[1]), "shop")
	told := func(what string, nodes ...*harness.Node) (last api.LogLine) {
		t.Helper()
		for _, n := range nodes {
			last = f.hears(t, n, what)
		}
		return last
	}
	told("before", c.Nodes...)
	parting := say(t, c.Nodes[0], "parting")
	c.Nodes[0].Kill(t)
	last := told("meanwhile", c.Nodes[1:]...)
	c.Nodes[0].Start(t)
	c.AwaitReady(t, c.Nodes[0])
	f.awaitLine(t, "n1", parting)
	told("after", c.Nodes...)
	stop()
	if err := <-f.end; err == nil {
		t.Error("the stream has ended by itself")
	}
	for node, lines := range f.lines {
		for line, times := range lines {
			if times != 1 && !strings.HasPrefix(line, "serving") {
				t.Errorf("%s wrote %q once, and it is told %d times", node, line, times)
			}
		}
	}
	logsSince(t, c, d, last)
}

// logsSince reads a deployment's logs starting at the given line and checks that earlier lines are omitted.
func logsSince(t *testing.T, c *harness.Cluster, d fsm.Deployment, first api.LogLine) {
	t.Helper()
	from := first.At.Std().Format(time.RFC3339Nano)
	harness.Await(t, "the lines since "+from, 10*time.Second, func() error {
		logs, err := c.Client(t, c.Nodes[1]).ProjectLogs(t.Context(), "shop", client.LogFilter{Since: from, NoBuild: true, Deployment: d.ID})
		if err == nil && len(logs.Silent) > 0 {
			err = fmt.Errorf("silent are %v", logs.Silent)
		}
		if err != nil {
			return err
		}
		told := map[string]int{}
		for _, l := range logs.Lines {
			what, _, _ := strings.Cut(l.Line, "-")
			told[what]++
			if l.At < first.At || what == "before" {
				return fmt.Errorf("told is %+v", l)
			}
		}
		if told["after"] < 3 || told["meanwhile"] == 0 {
			return fmt.Errorf("told are %v", told)
		}
		return nil
	})
}
