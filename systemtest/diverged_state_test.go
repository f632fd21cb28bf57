package systemtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
)

// awaitAlert waits for an alert of a kind about an object.
func (c *cluster) awaitAlert(t *testing.T, severity, kind, object string) {
	t.Helper()
	await(t, kind+" of "+object, 40*time.Second, func() error { return c.alerts(t, severity, kind, object) })
}

// alerts returns an error unless there is an alert of the given kind for the object.
func (c *cluster) alerts(t *testing.T, severity, kind, object string) error {
	h, err := c.client(t).MonitoringHealth(t.Context())
	if err != nil {
		return err
	}
	for _, a := range h.Alerts {
		if a.Severity == severity && a.Kind == kind && a.Object == object {
			return nil
		}
	}
	return fmt.Errorf("the alerts are %+v", h.Alerts)
}

// The leader compares node states and raises a critical alert for a node that missed an entry. That node resyncs from
// the others and becomes a voter again. Its old data is kept, and no write is lost.
func TestSystemDivergedNodeResyncs(t *testing.T) {
	t.Parallel()
	const point = "cluster.apply.before"
	c := startCluster(t, 3, options{settings: map[string]any{"full_pass": "1s"},
		env: func(n *node) []string { return n.faultEnv(t, map[string]string{point: "error"}) }})
	n := c.others(c.leader(t))[0]
	before, err := c.client(t).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	n.arm(t, point)
	writers := c.write(t, 1, c.others(n)...)
	n.awaitFired(t, point)
	c.awaitAlert(t, api.SeverityCritical, "state_differs", n.name)
	await(t, "the node begins anew and keeps what it had", 2*time.Minute, func() error {
		if kept, err := filepath.Glob(n.data("raft", "aside", "*", "raft.db")); err != nil || len(kept) == 0 {
			return fmt.Errorf("it keeps %q: %v", kept, err)
		}
		return nil
	})
	writers.stop()
	c.awaitReady(t, n)
	c.awaitMembers(t)
	writers.check(t, c)
	c.awaitEqual(t)
	await(t, "word of it, which only the leader that saw to it has", 40*time.Second, func() error {
		err := c.alerts(t, api.SeverityInfo, "state_replaced", n.name)
		if now, failed := c.client(t).Status(t.Context()); failed == nil && now.Term != before.Term {
			return nil
		}
		return err
	})
}

// A node's data is replaced by an older copy while another node is down. Those two form a quorum that lacks the latest
// acknowledged writes. They must not elect a leader until the third node, which has the writes, is back.
func TestSystemStaleDataDirectoryLosesNoWrite(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, options{})
	leader := c.leader(t)
	older, away := c.others(leader)[0], c.others(leader)[1]
	older.stop(t)
	copied := filepath.Join(older.dir, "copy")
	shell(t, "cp", "-a", older.data(), copied)
	older.start(t)
	c.awaitReady(t, older)
	away.stop(t)
	var names []string
	for i := range 10 {
		names = append(names, fmt.Sprintf("kept-%d", i))
		if _, err := c.client(t).CreateProject(t.Context(), api.ProjectCreate{Name: names[i]}); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range []*node{leader, older} {
		n.kill(t)
	}
	if err := os.RemoveAll(older.data()); err != nil {
		t.Fatal(err)
	}
	shell(t, "cp", "-a", copied, older.data())
	older.start(t)
	away.start(t)
	await(t, "it waits for the others' word", 20*time.Second, func() error {
		if log := older.lastLines(200); !strings.Contains(log, "was moved or copied since the last run") {
			return fmt.Errorf("it says:\n%s", log)
		}
		return nil
	})
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); { // a busy machine polls less often, which is harmless
		if s, err := c.client(t, away).Status(t.Context()); err == nil && s.Leader != "" {
			t.Fatalf("%s leads without the writes", s.Leader)
		}
		time.Sleep(50 * time.Millisecond) // poll interval
	}
	leader.start(t)
	c.awaitReady(t, c.nodes...)
	c.awaitMembers(t)
	for _, n := range c.nodes {
		one := c.client(t, n)
		one.Observe(c.latest(t)) // a follower may still be applying the log
		for _, name := range names {
			if _, err := one.Project(t.Context(), name); err != nil {
				t.Errorf("%s lost the acknowledged project %s: %v", n.name, name, err)
			}
		}
	}
	c.awaitEqual(t)

	// A cluster whose nodes were all moved to other disks starts as usual.
	for _, n := range c.nodes {
		n.kill(t)
		n.moveData(t)
	}
	for _, n := range c.nodes {
		n.start(t)
	}
	c.awaitReady(t, c.nodes...)
	c.awaitEqual(t)
}

func shell(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
}
