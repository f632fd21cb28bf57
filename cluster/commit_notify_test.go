package cluster

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"kontiki/internal/base/fault"
)

// Followers learn of a commit promptly even if no further entry follows, without the idle leader sending requests every
// few milliseconds.
func TestFollowersLearnOfTheLastCommit(t *testing.T) {
	g := newGroup(t, true, func(c *Config) { c.Timing.Commit = 2 * patience })
	g.form(3)
	g.propose(g.leader(), "a")
	for _, n := range g.nodes {
		g.until("it is applied everywhere", func() bool { return n.machine.has("a") })
	}
}

// The leader is deposed while it prepares a commit notification. One follower is still in its term and holds an uncommitted entry,
// at the index that the next leader commits.
func TestADeposedLeaderDoesNotSendItsSuccessorsCommitIndex(t *testing.T) {
	const point = "cluster.notice.between"
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, true, nil)
		g.form(5)
		old, stale := g.leader(), g.follower()
		g.propose(old, "before")
		g.agree([]string{"before"})
		time.Sleep(time.Second) // virtual time: no notification is pending afterwards

		marks := t.TempDir()
		g.must(fault.Arm(point+"=hold", marks))
		release := func() { g.must(os.WriteFile(filepath.Join(marks, point+".release"), nil, 0o600)) }
		defer func() { release(); g.must(fault.Arm("", "")) }()
		for id := range g.nodes {
			if id != old.id && id != stale.id {
				g.memory.Isolate(id)
			}
		}
		old.raft.Apply(note("uncommitted").Data, 0)
		g.until("the fault has fired", func() bool { _, err := os.Stat(filepath.Join(marks, point+".fired")); return err == nil })
		index := stale.raft.LastIndex()

		// Healing all links first would let waiting messages reach the stale follower.
		connect := func(a, b string) {
			g.memory.update(func() { delete(g.memory.cut, [2]string{a, b}); delete(g.memory.cut, [2]string{b, a}) })
		}
		others := slices.DeleteFunc(slices.Collect(maps.Keys(g.nodes)), func(id string) bool { return id == old.id || id == stale.id })
		g.memory.Isolate(stale.id)
		for i, id := range others {
			connect(id, others[(i+1)%len(others)])
		}
		g.until("another node leads", func() bool { return g.leader() != old })
		for _, id := range others {
			connect(id, old.id)
		}
		g.until("the old leader has its successor's commit index", func() bool { return old.raft.CommitIndex() >= index })
		if old.raft.LastIndex() != index || stale.raft.CurrentTerm() >= old.raft.CurrentTerm() {
			t.Fatalf("the race is not set up: %+v and %+v", old.Stats(), stale.Stats())
		}
		connect(old.id, stale.id)
		release()
		time.Sleep(time.Second)
		if stale.machine.has("uncommitted") {
			t.Error("the follower applied an entry that was never committed")
		}
	})
}

func TestNotices(t *testing.T) {
	at := func(prev, commit uint64) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: prev, PrevLogTerm: 3, LeaderCommitIndex: commit}
	}
	with := func(first, commit uint64) *raft.AppendEntriesRequest {
		r := at(first-1, commit)
		r.Entries = []*raft.Log{{Index: first, Term: 3}}
		return r
	}
	for name, c := range map[string]struct {
		taken              *raft.AppendEntriesRequest
		term, last, commit uint64
		want               *raft.AppendEntriesRequest
		wait               bool
	}{
		"it is committed":               {with(8, 7), 3, 8, 8, at(8, 8), false},
		"it is not committed yet":       {with(8, 7), 3, 8, 7, nil, true},
		"a further entry will tell":     {with(8, 7), 3, 9, 8, nil, false},
		"it knows":                      {at(8, 8), 3, 8, 8, nil, false},
		"a part is committed":           {with(8, 5), 3, 8, 7, at(8, 7), true},
		"this node leads in a new term": {with(8, 7), 4, 8, 8, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newCommitNotifier()
			n.recordAccepted("n2", "n2@x", c.taken)
			due, wait := n.due(c.term, c.last, c.commit)
			var got *raft.AppendEntriesRequest
			if len(due) == 1 && due[0].to == "n2" && due[0].target == "n2@x" {
				got = due[0].args
			}
			if diff := cmp.Diff(c.want, got); diff != "" || wait != c.wait || len(due) > 1 {
				t.Errorf("wait %t: %s", wait, diff)
			}
		})
	}
}

func TestFailedCommitNotificationIsRetried(t *testing.T) {
	n := newCommitNotifier()
	n.recordAccepted("n2", "n2@x", &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1}}})
	for _, result := range []error{errors.New("lost"), nil} {
		due, _ := n.due(1, 1, 1)
		if len(due) != 1 {
			t.Fatalf("%d notices", len(due))
		}
		if again, wait := n.due(1, 1, 1); len(again) > 0 || !wait {
			t.Error("a second one beside the first")
		}
		n.sent(due[0], result)
	}
	if due, wait := n.due(1, 1, 1); len(due) > 0 || wait {
		t.Error("it is told what it knows")
	}
}

// The leader sends heartbeats to all followers at the same time, instead of on a separate schedule for each.
func TestHeartbeatsAreSynchronized(t *testing.T) {
	simulate(t, func(t *testing.T, g *group) {
		leader := g.leader()
		time.Sleep(time.Second) // until the heartbeats are aligned
		moments := map[time.Time]bool{}
		for range 1000 {
			synctest.Sleep(time.Millisecond)
			leader.view.mu.Lock()
			for _, last := range leader.view.heartbeats {
				moments[last.sent] = true
			}
			leader.view.mu.Unlock()
		}
		if most := 2 * int(time.Second/(DefaultLease/heartbeatsPerTimeout)); len(moments) > most { // Raft adds some of its own
			t.Errorf("heartbeats at %d moments of a second, at most %d are expected", len(moments), most)
		}
	})
}
