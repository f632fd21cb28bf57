package consensus

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// writer creates one project after the other through one node, without retries.
type writer struct {
	through  *harness.Node
	accepted []string        // projects whose creation returned 201
	unknown  []string        // projects whose creation had an unknown outcome
	refused  map[string]bool // projects that must not exist
	slowest  time.Duration
}

// writers keep writing until they are stopped.
type writers struct {
	all  []*writer
	quit chan struct{}
	done sync.WaitGroup
}

// startWriter starts the given number of writers for each node.
func startWriter(t *testing.T, c *harness.Cluster, each int, nodes ...*harness.Node) *writers {
	t.Helper()
	ws := &writers{quit: make(chan struct{})}
	for i := range each * len(nodes) {
		w := &writer{through: nodes[i%len(nodes)], refused: map[string]bool{}}
		ws.all = append(ws.all, w)
		ws.done.Go(func() {
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for k := 0; ; k++ {
				select {
				case <-ws.quit:
					return
				case <-tick.C:
					w.create(c, fmt.Sprintf("w%d-%d", i, k))
				}
			}
		})
	}
	t.Cleanup(ws.stop)
	return ws
}

func (ws *writers) stop() {
	select {
	case <-ws.quit:
	default:
		close(ws.quit)
	}
	ws.done.Wait()
}

func (w *writer) create(c *harness.Cluster, name string) {
	began := time.Now()
	a, err := c.RequestOnce(w.through, http.MethodPost, "/api/projects", "key-"+name, fmt.Sprintf(`{"name":%q}`, name))
	w.slowest = max(w.slowest, time.Since(began))
	switch {
	case err == nil && a.Status == http.StatusCreated:
		w.accepted = append(w.accepted, name)
	case err == nil && a.Status < 500:
		w.refused[name] = true
	default:
		w.unknown = append(w.unknown, name)
	}
}

// sum returns the number of writes by outcome, and the duration of the slowest.
func (ws *writers) sum() (accepted, unknown, refused int, slowest time.Duration) {
	for _, w := range ws.all {
		accepted, unknown, refused = accepted+len(w.accepted), unknown+len(w.unknown), refused+len(w.refused)
		slowest = max(slowest, w.slowest)
	}
	return accepted, unknown, refused, slowest
}

// check fails the test unless every node has all accepted projects and no refused one, and each was created once.
func (ws *writers) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		one := c.Client(t, n)
		one.Observe(latestWrite(t, c))
		there := map[string]bool{}
		for p, err := range client.All(func(l client.List) (api.Page[fsm.Project], error) { return one.Projects(t.Context(), l) }) {
			if err != nil {
				t.Fatal(err)
			}
			there[p.Name] = true
		}
		for _, w := range ws.all {
			for _, name := range w.accepted {
				if !there[name] {
					t.Errorf("project %s was acknowledged by node %s and is not there on node %s", name, w.through.Name, n.Name)
				}
			}
			for name := range w.refused {
				if there[name] {
					t.Errorf("project %s was refused by node %s and is there on node %s", name, w.through.Name, n.Name)
				}
			}
		}
	}
	done := map[string]int{}
	all := c.Client(t)
	for a, err := range client.All(func(l client.List) (api.Page[fsm.Audit], error) {
		return all.Audit(t.Context(), client.AuditFilter{List: l})
	}) {
		if err != nil {
			t.Fatal(err)
		}
		if a.Action == (fsm.ProjectCreate{}).Kind() && a.Refused == "" {
			done[a.Object]++
		}
	}
	for name, times := range done {
		if times != 1 {
			t.Errorf("project %s was made %d times", name, times)
		}
	}
}

// latestWrite returns a log index that includes every acknowledged write.
func latestWrite(t *testing.T, c *harness.Cluster) uint64 {
	t.Helper()
	h, err := c.Client(t).Hashes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return h.Index
}

// awaitProgress waits until the given number of additional log entries are committed.
func awaitProgress(t *testing.T, c *harness.Cluster, more uint64) {
	t.Helper()
	all := c.Client(t)
	var start uint64
	harness.Await(t, "writes go on", 20*time.Second, func() error {
		s, err := all.Status(t.Context())
		if err != nil {
			return err
		}
		if start == 0 {
			start = s.Commit
		}
		if s.Commit < start+more {
			return fmt.Errorf("the commit index is %d, was %d", s.Commit, start)
		}
		return nil
	})
}

func TestStoppedLeaderTransfersLeadership(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	leader := c.Leader(t)
	ws := startWriter(t, c, 2, c.Others(leader)...)
	awaitProgress(t, c, 50)
	leader.Stop(t)
	next := c.Leader(t)
	awaitProgress(t, c, 50)
	ws.stop()
	leader.Start(t)
	c.AwaitMembers(t)
	accepted, unknown, refused, slowest := ws.sum()
	t.Logf("from %s to %s: %d writes accepted, the slowest in %s", leader.Name, next.Name, accepted, slowest)
	if unknown+refused > 0 {
		t.Errorf("%d writes of unknown outcome and %d refused through the nodes that stayed", unknown, refused)
	}
	ws.check(t, c)
	c.AwaitEqual(t)
}

func TestAKilledLeaderLosesNoWrite(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	ws := startWriter(t, c, 2, c.Nodes...)
	for range 3 {
		awaitProgress(t, c, 50)
		leader := c.Leader(t)
		leader.Kill(t)
		awaitProgress(t, c, 50)
		leader.Start(t)
		c.AwaitReady(t, leader)
	}
	ws.stop()
	accepted, unknown, refused, slowest := ws.sum()
	t.Logf("%d writes accepted, %d of unknown outcome, the slowest in %s", accepted, unknown, slowest)
	if refused > 0 {
		t.Errorf("%d writes refused", refused)
	}
	ws.check(t, c)
	c.AwaitEqual(t)
}

// Another node takes over while the leader is paused. When the old leader resumes, none of its pending decisions take
// effect.
func TestSystemPausedLeaderDiscardsOldDecisions(t *testing.T) {
	t.Parallel()
	const point = "reconcile.commit.before"
	b := harness.NewTestbed(t, harness.Options{Env: func(n *harness.Node) []string {
		return append(n.FaultEnv(t, map[string]string{point: "hold"}), harness.StableLeader...)
	}})
	old := b.Leader(t)
	before, err := b.Client(t, old).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ws := startWriter(t, b.Cluster, 2, b.Nodes...)
	awaitProgress(t, b.Cluster, 50)

	// The old leader has decided to start the deployment and is paused just before it proposes that.
	version := b.Next()
	b.Users.Allow(b.Version, version)
	old.Arm(t, point)
	p := b.Deploy(t, b, b.Others(old)[0], version, harness.Change{})
	old.AwaitFired(t, point)
	old.Pause(t)
	d := p.End(t)
	b.Expect(t, d, fsm.StatusActive)
	b.Version = version
	b.AwaitState(t, old, fsm.NodeAway)
	awaitProgress(t, b.Cluster, 50)
	old.Touch(t, point, "release")
	old.Resume(t)
	b.AwaitMembers(t)
	ws.stop()

	for _, s := range d.Steps {
		if s.Term <= before.Term {
			t.Errorf("step %s on node %s is of term %d, which ended", s.Phase, s.Node, s.Term)
		}
	}
	again, err := b.Client(t).Deployment(t.Context(), d.ID)
	if err != nil {
		t.Fatal(err)
	}
	harness.CheckHistory(t, again)
	ws.check(t, b.Cluster)
	settledAmong(t, b, ws)
}

// settledAmong logs the outcomes of the writes, fails if any was refused, and calls check.
func settledAmong(t *testing.T, b *harness.Testbed, ws *writers) {
	t.Helper()
	accepted, unknown, refused, slowest := ws.sum()
	t.Logf("%d writes accepted, %d of unknown outcome, %d refused, the slowest in %s", accepted, unknown, refused, slowest)
	if refused > 0 {
		t.Errorf("%d writes refused", refused)
	}
	b.Check(t)
}

func TestSystemQuorumLossIsReported(t *testing.T) {
	t.Parallel()
	b := harness.NewTestbed(t, harness.Options{})
	alone, others := b.Nodes[0], b.Nodes[1:]
	for _, n := range others {
		n.Pause(t)
	}
	harness.Await(t, "the node that is alone says that it has no leader", 20*time.Second, func() error {
		a, err := b.RequestOnce(alone, http.MethodGet, "/readyz?for=writes", "", "")
		if err != nil {
			return err
		}
		if a.Status != http.StatusServiceUnavailable || a.Code != errs.NoLeader || a.Header.Get("Retry-After") == "" {
			return fmt.Errorf("%d %s, Retry-After %q", a.Status, a.Code, a.Header.Get("Retry-After"))
		}
		return nil
	})
	a, err := b.RequestOnce(alone, http.MethodPost, "/api/projects", "alone", `{"name":"alone"}`)
	if err != nil || a.Status != http.StatusServiceUnavailable || a.Code != errs.NoLeader || a.Header.Get("Retry-After") == "" {
		t.Errorf("a write is answered by %d %s, Retry-After %q, %v", a.Status, a.Code, a.Header.Get("Retry-After"), err)
	}
	if a, err = b.RequestOnce(alone, http.MethodGet, "/api/projects/"+harness.MainProject, "", ""); err != nil || a.Status != http.StatusOK || a.Header.Get(api.HeaderLeader) != "" {
		t.Errorf("a read is answered by %d, known leader %q, %v", a.Status, a.Header.Get(api.HeaderLeader), err)
	}
	if status, body, err := harness.Fetch(harness.NoKeepAlive, alone, harness.Host(harness.MainProject)); err != nil || status != http.StatusOK || body != b.Version {
		t.Errorf("a user is answered by %d %q, %v", status, body, err)
	}
	for _, n := range others {
		n.Resume(t)
	}
	b.AwaitReady(t, b.Nodes...)
	b.AwaitMembers(t)
	if a, err = b.RequestOnce(alone, http.MethodPost, "/api/projects", "alone", `{"name":"alone"}`); err != nil || a.Status != http.StatusCreated {
		t.Errorf("the same write, repeated with a majority, is answered by %d %s, %v", a.Status, a.Code, err)
	}
	b.Check(t)
}
