package httpapi_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

// logged starts a cluster whose nodes have log lines for project app. Each line contains its node and number.
func logged(t *testing.T, nodes int) (*group, *nodeLogs) {
	t.Helper()
	g := newGroup(t, nodes, nil)
	g.must(t, fsm.ProjectCreate{Name: "app"})
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady, Reason: "test"})
	l := &g.replicas[0].written
	for i, line := range []struct {
		node, stream string
		at           fsm.Time
	}{{"n1", "a", 1000}, {"n2", "a", 1001}, {"n1", "a", 1001}, {"n1", "b", 1001}, {"n1", "a", 1001}, {"n2", "a", 1001}, {"n2", "b", 1002}, {"n1", "b", 1003}} {
		l.write(line.node, line.stream, fmt.Sprint(i), line.at, fmt.Sprintf("%s%s%d", line.node, line.stream, i))
	}
	return g, l
}

// inOrder lists the lines from logged, sorted by time, then by node, then in the node's order.
const inOrder = "n1a0 n1a2 n1b3 n1a4 n2a1 n2a5 n2b6 n1b7"

func texts(lines []api.LogLine) string {
	var out []string
	for _, l := range lines {
		out = append(out, l.Line)
	}
	return strings.Join(out, " ")
}

func TestProjectLogsInParts(t *testing.T) {
	g, l := logged(t, 2)
	ctx := t.Context()
	all, err := g.client(t, adminSecret, 0).ProjectLogs(ctx, "app", client.LogFilter{})
	if err != nil || texts(all.Lines) != inOrder || all.More || len(all.Silent) > 0 {
		t.Fatalf("%s, %+v, %v", texts(all.Lines), all, err)
	}
	if first := all.Lines[0]; first.Node != "n1" || first.At != 1000 || first.Deployment != "a" || first.Stream != api.StreamStdout {
		t.Errorf("line %+v", first)
	}
	// Each line arrives once, including lines with equal timestamps, for any page size and whichever node serves the
	// next page.
	for limit := 1; limit <= 9; limit++ {
		var lines []api.LogLine
		f := client.LogFilter{Limit: limit}
		for turn := range 30 {
			part, err := g.client(t, adminSecret, turn%2).ProjectLogs(ctx, "app", f)
			if err != nil {
				t.Fatal(err)
			}
			lines = append(lines, part.Lines...)
			if f.Cursor = part.Cursor; !part.More {
				break
			}
		}
		if texts(lines) != inOrder {
			t.Errorf("in parts of %d: %s", limit, texts(lines))
		}
	}
	l.write("n2", "a", "8", 1001, "late")
	rest, err := g.client(t, adminSecret, 1).ProjectLogs(ctx, "app", client.LogFilter{Cursor: all.Cursor})
	if err != nil || texts(rest.Lines) != "late" {
		t.Errorf("what was written later with an old time: %s, %v", texts(rest.Lines), err)
	}
	of, err := g.client(t, adminSecret, 1).ProjectLogs(ctx, "app", client.LogFilter{Since: "1970-01-02T00:00:00Z"})
	if errs.CodeOf(err) != errs.Invalid {
		t.Errorf("a time before any: %+v, %v", of, err)
	}
	l.write("n1", "c", "9", fsm.Now(), "now")
	recent, err := g.client(t, adminSecret, 1).ProjectLogs(ctx, "app", client.LogFilter{Since: "5m"})
	if err != nil || texts(recent.Lines) != "now" {
		t.Errorf("of the last five minutes: %s, %v", texts(recent.Lines), err)
	}
	if recent, err = g.client(t, adminSecret, 1).ProjectLogs(ctx, "app", client.LogFilter{Since: "2001-01-01T00:00:00Z"}); err != nil || texts(recent.Lines) != "now" {
		t.Errorf("since a time: %s, %v", texts(recent.Lines), err)
	}
	_, err = g.client(t, adminSecret, 0).ProjectLogs(ctx, "nobody", client.LogFilter{})
	wantCode(t, err, errs.NotFound)
	_, err = g.client(t, adminSecret, 0).ProjectLogs(ctx, "app", client.LogFilter{Deployment: fsm.NewID()})
	wantCode(t, err, errs.NotFound)
}

// An unreachable node is reported. Its lines arrive later and are not lost.
func TestUnresponsiveNodesAreNotOmitted(t *testing.T) {
	g, l := logged(t, 2)
	c := g.client(t, adminSecret, 0)
	l.deaf = map[string]bool{"n2": true}
	part, err := c.ProjectLogs(t.Context(), "app", client.LogFilter{})
	if err != nil || texts(part.Lines) != "n1a0 n1a2 n1b3 n1a4 n1b7" || !strings.Contains(part.Silent["n2"], "does not answer") {
		t.Fatalf("%s, %v, %v", texts(part.Lines), part.Silent, err)
	}
	l.deaf = nil
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeAway, Reason: "test"})
	if part, err = c.ProjectLogs(t.Context(), "app", client.LogFilter{Cursor: part.Cursor}); err != nil || len(part.Lines) > 0 || !strings.Contains(part.Silent["n2"], "away") {
		t.Errorf("a node that is away: %s, %v, %v", texts(part.Lines), part.Silent, err)
	}
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady, Reason: "test"})
	if part, err = c.ProjectLogs(t.Context(), "app", client.LogFilter{Cursor: part.Cursor}); err != nil || texts(part.Lines) != "n2a1 n2a5 n2b6" || len(part.Silent) > 0 {
		t.Errorf("when it is back: %s, %v, %v", texts(part.Lines), part.Silent, err)
	}
}

// cutter is a handler that aborts streams after a number of bytes.
type cutter struct {
	http.Handler
	after int
}

func (k cutter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	k.Handler.ServeHTTP(&cut{ResponseWriter: w, left: k.after}, r)
}

type cut struct {
	http.ResponseWriter
	left int
}

func (w *cut) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p[:min(len(p), w.left)])
	if w.left -= n; w.left == 0 {
		_ = http.NewResponseController(w.ResponseWriter).Flush()
		panic(http.ErrAbortHandler)
	}
	return n, err
}

func (w *cut) Flush() { _ = http.NewResponseController(w.ResponseWriter).Flush() }

func (w *cut) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Wherever a stream breaks, it resumes through another node. Each line arrives once, in order.
func TestFollowedLogsSurviveBrokenConnections(t *testing.T) {
	for _, after := range []int{400, 401, 555, 1000, 1800} {
		g, l := logged(t, 2)
		for _, r := range g.replicas {
			r.http.Config.Handler = cutter{r.http.Config.Handler, after}
		}
		c := g.client(t, adminSecret, 0, 1)
		var told []string
		done := errors.New("done")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		err := c.FollowProjectLogs(ctx, "app", client.LogFilter{}, client.LogSink{Line: func(line api.LogLine) error {
			switch told = append(told, line.Line); len(told) {
			case 8:
				l.write("n2", "b", "8", 1002, "later8")
			case 9:
				l.write("n1", "z", "9", 1001, "later9")
			case 10:
				return done
			}
			return nil
		}})
		cancel()
		if want := inOrder + " later8 later9"; !errors.Is(err, done) || strings.Join(told, " ") != want {
			t.Errorf("cut after %d bytes: told %q, %v", after, told, err)
		}
	}
}

func TestFollowedLogsReportUnreachableNodesAndTheEnd(t *testing.T) {
	g, l := logged(t, 1)
	l.deaf = map[string]bool{"n2": true}
	c := g.client(t, adminSecret, 0)
	var silent []map[string]string
	var told []string
	d, err := c.DeploySource(t.Context(), "app", api.Deploy{Image: &fsm.Image{Reference: "nginx"}})
	if err != nil {
		t.Fatal(err)
	}
	l.write("n1", d.ID, "x", 5000, "of it")
	err = c.FollowProjectLogs(t.Context(), "app", client.LogFilter{Deployment: d.ID}, client.LogSink{
		Line: func(line api.LogLine) error {
			told = append(told, line.Line)
			_, err := c.Cancel(t.Context(), d.ID)
			return err
		},
		Silent: func(nodes map[string]string) error { silent = append(silent, nodes); return nil }})
	if err != nil || !cmp.Equal(told, []string{"of it"}) || len(silent) != 1 || silent[0]["n2"] == "" {
		t.Errorf("told %v, silent %v, %v", told, silent, err)
	}
}

// Each line's ID resumes the stream at the next line, also as a query parameter and through another node.
func TestIDsOfFollowedLines(t *testing.T) {
	g, _ := logged(t, 2)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, "GET", g.replicas[0].url+"/api/projects/app/logs?follow=true&build=false", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+adminSecret)
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	if kind := res.Header.Get("Content-Type"); kind != api.ContentTypeEvent {
		t.Fatalf("%s %s", res.Status, kind)
	}
	want := strings.Fields(inOrder)
	var ids []string
	for in := bufio.NewScanner(res.Body); len(ids) < len(want) && in.Scan(); {
		if id, ok := strings.CutPrefix(in.Text(), "id: "); ok {
			ids = append(ids, id)
		}
	}
	for i, id := range ids {
		part, err := g.client(t, adminSecret, 1).ProjectLogs(ctx, "app", client.LogFilter{Cursor: id})
		if err != nil || texts(part.Lines) != strings.Join(want[i+1:], " ") {
			t.Errorf("after line %d: %s, %v", i, texts(part.Lines), err)
		}
	}
}

func TestStreamsOfLogsAreCounted(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) { d.MaxStreams = 1 })
	g.must(t, fsm.ProjectCreate{Name: "app"})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	l := &g.replicas[0].written
	l.write("n1", "a", "1", 1, "one")
	began := make(chan struct{})
	go func() {
		ended <- g.client(t, adminSecret, 0).FollowProjectLogs(ctx, "app", client.LogFilter{}, client.LogSink{Line: func(api.LogLine) error { close(began); return nil }})
	}()
	<-began
	if e := refusal(t, g.ask(t, "GET", "/api/projects/app/logs?follow=true", "")); e.Code != errs.TooMany {
		t.Errorf("%+v", e)
	}
	cancel()
	if err := <-ended; errs.CodeOf(err) != errs.Timeout {
		t.Error(err)
	}
}

// A superseded deployment's log stream ends after its last lines, once its container is removed.
func TestFollowedLogsOfAReplacedVersionEnd(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	one := g.image(t, c, api.Deploy{Label: "one"}, "n1")
	two := g.image(t, c, api.Deploy{Label: "two"}, "n1")
	l := &g.replicas[0].written
	l.write("n1", one.ID, "1", 5000, "while it drains")
	l.write("n1", two.ID, "1", 5000, "of another")
	retired := false
	retire := func() {
		for r := range g.replicas[0].State().PendingRepairs("n1") {
			if r.Kind == fsm.RepairRetire && r.Deployment == one.ID {
				retired = true
				l.write("n1", one.ID, "2", 5001, "its last words")
				g.must(t, fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
			}
		}
	}
	var told []string
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	err := c.FollowProjectLogs(ctx, "app", client.LogFilter{Deployment: one.ID}, client.LogSink{Line: func(line api.LogLine) error {
		if told = append(told, line.Line); len(told) == 1 {
			retire()
		}
		return nil
	}})
	if err != nil || !retired || !cmp.Equal(told, []string{"while it drains", "its last words"}) {
		t.Errorf("told %q, retired: %v, %v", told, retired, err)
	}

	done := errors.New("enough")
	err = c.FollowProjectLogs(ctx, "app", client.LogFilter{Deployment: two.ID}, client.LogSink{Line: func(line api.LogLine) error {
		if line.Line == "later" {
			return done
		}
		l.write("n1", two.ID, "2", 5002, "later")
		return nil
	}})
	if !errors.Is(err, done) {
		t.Errorf("those of what is active: %v", err)
	}
}
