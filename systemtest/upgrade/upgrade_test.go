package upgrade

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	raftlog "kontiki/cluster"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// rollout is a cluster of a released version that is upgraded under load.
type rollout struct {
	*filled
	from     released.Version
	old      string   // its binary
	secrets  []string // a session and a limited token, if the version supports them
	balancer *harness.Balancer
	users    []*harness.Prober // the first one probes MainProject
	scripts  []*script
	versions int       // number of MainProject deployments
	stopped  time.Time // when a node last stopped gracefully
}

// newRollout starts three nodes of the released version behind a balancer, with every kind of object. Users and scripts
// send requests continuously.
func newRollout(t *testing.T, from released.Version, o harness.Options) *rollout {
	t.Helper()
	r := &rollout{from: from, old: from.Binary(t)}
	if _, err := harness.Binary(); err != nil { // build now, so that no node waits for it later
		t.Fatal(err)
	}
	o.Binary = r.old
	o.Env = func(*harness.Node) []string { // for a busy machine
		return []string{"KONTIKI_RAFT_HEARTBEAT=500ms", "KONTIKI_RAFT_ELECTION=500ms", "KONTIKI_RAFT_LEASE=400ms"}
	}
	o.Settings = map[string]any{"sources": map[string]any{"local": true}, "max_attempts": 2}
	c := harness.StartCluster(t, 3, o)
	r.filled = fill(t, c)
	if fsm.Level(from.Level) >= fsm.Level6 {
		r.secrets = r.addUsers(t)
	}
	r.deploy(t, harness.MainProject, "version-0", api.Deploy{}, fsm.StatusActive)
	b := harness.Balance(t, c)
	r.balancer = b
	front := &harness.Cluster{Nodes: []*harness.Node{b.Users}}
	for _, site := range [][2]string{{harness.MainProject, "version-0"}, {"shop", "shop one"}, {"web", "web two"}} {
		users := harness.Probe(t, front, site[0], 2, 40*time.Millisecond)
		users.SetAttempts(1)
		users.Allow(site[1])
		r.users = append(r.users, users)
	}
	r.scripts = runScripts(t, c, b, 2)
	return r
}

// replace restarts a node with another binary, or with the one under test for "". If between is not nil, it is called
// while the node is stopped.
func (r *rollout) replace(t *testing.T, n *harness.Node, binary string, between func()) {
	t.Helper()
	// The manual asks for this interval while nodes of that version remain; see "Older versions" in upgrade.md.
	if r.from == released.Second && slices.ContainsFunc(r.Others(n), func(other *harness.Node) bool { return other.Binary == r.old }) {
		time.Sleep(time.Until(r.stopped.Add(10 * time.Second)))
	}
	began := time.Now()
	n.Stop(t)
	r.stopped = time.Now()
	if between != nil {
		between()
	}
	n.Binary = binary
	again := time.Now()
	n.Start(t)
	r.AwaitReady(t, n)
	t.Logf("node %s stops within %s and is ready after %s", n.Name, r.stopped.Sub(began).Round(time.Millisecond), time.Since(again).Round(time.Millisecond))
}

// works deploys through one node and rolls back through another. It fails the test if an object has changed or a request failed.
func (r *rollout) works(t *testing.T, when string) {
	t.Helper()
	r.versions++
	version, through := fmt.Sprintf("version-%d", r.versions), r.Nodes[r.versions%3]
	r.users[0].AlsoAllow(version)
	r.deploy(t, harness.MainProject, version, api.Deploy{}, fsm.StatusActive, through)
	r.rollback(t, harness.MainProject, "", r.Others(through)...)
	r.AwaitEqual(t)
	harness.Await(t, "the objects are as they were", 20*time.Second, r.unchanged)
	wantAccepted(t, r.Cluster, r.secrets)
	asked, called := 0, 0
	for _, u := range r.users {
		asked += u.Check(t)
	}
	for _, s := range r.scripts {
		called += s.check(t)
	}
	t.Logf("%s: %s leads; meanwhile there were %d requests of users and %d of scripts", when, r.Leader(t).Name, asked, called)
	if broken := r.balancer.Log(); t.Failed() {
		t.Fatalf("broken connections: %s", strings.Join(broken, "\n"))
	}
}

// A cluster of each released version gets a rolling upgrade while users and scripts use it. Nodes of each version lead
// a mixed cluster, and one node is downgraded and upgraded again. No object is lost or changed. Both versions compute
// the same state from the log until `kontiki upgrade --finish`, after which the old version refuses to start.
func TestSystemRollingUpgradeUnderLoad(t *testing.T) {
	t.Parallel()
	for _, from := range released.All {
		t.Run(from.Name, func(t *testing.T) {
			t.Parallel()
			newRollout(t, from, harness.Options{}).upgrade(t)
		})
	}
}

func (r *rollout) upgrade(t *testing.T) {
	r.works(t, "all are old")
	leader := r.Leader(t)
	order := append(r.Others(leader), leader)
	for i, n := range order {
		r.replace(t, n, "", nil)
		r.works(t, fmt.Sprintf("%d are new", i+1))
	}
	back := r.Others(r.Leader(t))[0]
	r.replace(t, back, r.old, nil)
	r.works(t, "one went back")
	applied := r.applied(t, back)
	r.replace(t, back, "", func() { r.sameLog(t, back, applied) })
	r.finish(t)
	r.works(t, "the update is finished")
	r.refusesTheOld(t, back)
}

// applied returns the index of the last entry that a node has applied.
func (r *rollout) applied(t *testing.T, n *harness.Node) uint64 {
	t.Helper()
	s, err := r.Client(t, n).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s.Applied
}

// finish raises the cluster's level.
func (r *rollout) finish(t *testing.T) {
	t.Helper()
	r.Nodes[1].Run(t, "upgrade", "--finish", "--server", "http://"+r.Nodes[1].APIAddr, "--token", r.Token)
	wantLevel(t, r.Cluster, fsm.LevelNewest)
	r.AwaitEqual(t)
}

// refusesTheOld checks that the released version refuses to start a node when the update is finished. It then starts the node with
// the tested version.
func (r *rollout) refusesTheOld(t *testing.T, n *harness.Node) {
	t.Helper()
	n.Stop(t)
	n.Binary = r.old
	harness.WantText(t, n.Refused(t, 1, n.ServerArgs()...), "update this node's kontiki")
	n.Binary = ""
	n.Start(t)
	r.AwaitReady(t, n)
	r.works(t, "a node was started with the old version meanwhile")
}

// bothVersions applies a log to state machines of this version and of the released one, and compares them.
type bothVersions struct {
	*fsm.FSM
	t       *testing.T
	version string
	old     *released.Machine
	entries int
}

// sameLog fails the test unless both versions have the same state after each entry in the log of a stopped node.
func (r *rollout) sameLog(t *testing.T, n *harness.Node, upTo uint64) {
	t.Helper()
	b := &bothVersions{FSM: fsm.New(), t: t, version: r.from.Name, old: r.from.Replay(t)}
	if err := raftlog.Replay(n.Data("raft"), upTo, b, nil); err != nil {
		t.Fatal(err)
	}
	if b.entries == 0 {
		t.Errorf("the log of node %s has no entry", n.Name)
	}
	t.Logf("%d entries up to %d mean the same to both versions", b.entries, upTo)
}

// Apply implements cluster.StateMachine.
func (b *bothVersions) Apply(index, term uint64, entry []byte) []fsm.Result {
	results := b.FSM.Apply(index, term, entry)
	b.entries++
	if now, old := b.old.OutcomeOf(b.FSM, fsm.EncodeResults(results)), b.old.Apply(index, term, entry); now != old {
		b.t.Fatalf("after entry %d this version has\n%+v\nand version %s\n%+v\nThe entry is %q", index, now, b.version, old, entry)
	}
	return results
}

// Restore implements cluster.StateMachine.
func (b *bothVersions) Restore(r io.Reader) error {
	all, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if err := b.FSM.Restore(bytes.NewReader(all)); err != nil {
		return err
	}
	if now, old := b.old.OutcomeOf(b.FSM, fsm.EncodeResults(nil)), b.old.Restore(all); now != old {
		b.t.Fatalf("after a snapshot this version has\n%+v\nand version %s\n%+v", now, b.version, old)
	}
	return nil
}
