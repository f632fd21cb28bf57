package cluster

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"
)

func TestRaftIsTheVersionWhosePrivateFieldsWereReviewed(t *testing.T) {
	const reviewed = "github.com/hashicorp/raft v1.8.0"
	mod, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(mod), reviewed+"\n") {
		t.Errorf("go.mod no longer requires %s: check raft_private.go against the new version, use its public API where possible, and update this test", reviewed)
	}
}

func TestRaftStillHasThePrivateFields(t *testing.T) {
	simulate(t, func(t *testing.T, g *group) {
		n := g.leader()
		n.tierState.mu.Lock()
		err := setLeaderLease(n.raft, DefaultLease)
		n.tierState.mu.Unlock()
		if err != nil {
			t.Error(err)
		}
		for _, f := range []raft.Future{n.raft.VerifyLeader(), n.raft.Barrier(0), n.raft.Apply(note("a").Data, 0), n.raft.LeadershipTransfer()} {
			field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh")
			if !field.CanSet() || field.Type() != reflect.TypeFor[chan struct{}]() {
				t.Errorf("%T has no settable field ShutdownCh", f)
			}
		}
	})
}

// Raft has no way to change the lease while it runs, so its own field is changed. This fails when a version of Raft keeps it
// elsewhere, or does not look at it anew.
func TestTheLeaseChangesWhileRaftRuns(t *testing.T) {
	simulate(t, func(t *testing.T, g *group) {
		pause := func(step int) (before, after uint64) {
			for _, n := range g.nodes {
				n.SetStep(step)
			}
			leader := g.leader()
			g.propose(leader, fmt.Sprint("step ", step))
			before = leader.raft.CurrentTerm()
			g.memory.Pause(leader.id)
			time.Sleep(timeoutTiers[0].Heartbeat * 4) // its clock and that of the others go on
			g.memory.Continue(leader.id)
			time.Sleep(time.Second)
			return before, g.leader().raft.CurrentTerm()
		}
		if before, after := pause(2); before != after {
			t.Errorf("the longer lease does not hold: term %d, then %d", before, after)
		}
		if before, after := pause(0); before == after {
			t.Errorf("the shorter lease does not hold: nobody else has led since term %d", before)
		}
	})
}

// What stands in one of Raft's channels when its loops end is never answered: nobody waits for it beyond the end.
func TestNothingWaitsForARaftThatHasEnded(t *testing.T) {
	before := goleak.IgnoreCurrent()
	g := newGroup(t, true, func(c *Config) { c.Timing.Try = 10 * time.Millisecond })
	g.form(1)
	n := g.leader()
	g.must(n.stopRaft().Error())
	gone, cancel := context.WithCancel(context.Background())
	cancel()       // the caller leaves at once, its wait on Raft stays
	for range 32 { // Raft chooses by chance between the channel that nobody reads any more and the one that was closed
		for _, f := range []raft.Future{n.raft.VerifyLeader(), n.raft.LeadershipTransfer()} {
			if err := n.await(gone, f); err == nil {
				t.Error("it was answered")
			}
		}
	}
	g.stop()
	goleak.VerifyNone(t, before)
}
