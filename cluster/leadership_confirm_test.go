package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestNonVotersDoNotConfirmARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, true, nil)
		g.form(maxVoters + 2)
		leader := g.leader()
		g.manage(func() bool { return len(leader.Members()) == maxVoters+2 })
		minority := []string{leader.id}
		for _, m := range leader.Members() {
			if !m.Voter {
				minority = append(minority, m.ID)
			}
		}
		if len(minority) != 3 {
			t.Fatalf("the leader and the non-voters are %v, want 3 nodes", minority)
		}
		g.propose(leader, "before")
		for _, id := range minority {
			g.until(id+" has caught up", func() bool { return g.nodes[id].machine.has("before") })
			_, err := g.nodes[id].ReadIndex(soon(t))
			g.must(err)
		}
		synctest.Wait()
		g.memory.Partition(minority...)
		for _, id := range minority {
			ctx, cancel := context.WithTimeout(t.Context(), DefaultLease/4)
			if index, err := g.nodes[id].ReadIndex(ctx); err == nil {
				t.Errorf("%s got read index %d without a quorum of voters", id, index)
			}
			cancel()
		}
		if !leader.IsLeader() {
			t.Error("the leader stepped down before the reads ended, so they prove nothing")
		}
	})
}

func TestAReadNeedsNoMoreThanAQuorum(t *testing.T) {
	simulate(t, func(t *testing.T, g *group) {
		leader := g.leader()
		g.memory.Isolate(g.follower().id)
		began := time.Now()
		for range 10 {
			_, err := leader.ReadIndex(soon(t))
			g.must(err)
		}
		if waited := time.Since(began); waited > 0 { // virtual time advances only while waiting for a timer
			t.Errorf("the reads waited %s for a timer", waited)
		}
	})
}

func TestHeartbeatQuorum(t *testing.T) {
	servers := []raft.Server{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}, {ID: "n4", Suffrage: raft.Nonvoter}}
	const term, began = 3, 10
	for name, c := range map[string]struct {
		leader, follower raft.ServerID
		acks             []heartbeatAck
		want             bool
	}{
		"a voter":                            {"n1", "n2", []heartbeatAck{{term, began + 1}}, true},
		"a non-voter":                        {"n1", "n4", []heartbeatAck{{term, began + 1}}, false},
		"a removed node":                     {"n1", "n9", []heartbeatAck{{term, began + 1}}, false},
		"a heartbeat sent before the read":   {"n1", "n2", []heartbeatAck{{term, began - 1}}, false},
		"a heartbeat of another term":        {"n1", "n2", []heartbeatAck{{term + 1, began + 1}}, false},
		"a late response of an older term":   {"n1", "n2", []heartbeatAck{{term, began + 1}, {term - 1, 1}}, true},
		"a leader that is no longer a voter": {"n4", "n2", []heartbeatAck{{term, began + 1}}, false},
	} {
		var acks heartbeatAcks
		for _, ack := range c.acks {
			acks.record(c.follower, ack)
		}
		if got, _ := acks.quorum(servers, c.leader, term, began); got != c.want {
			t.Errorf("%s: quorum is %t, want %t", name, got, c.want)
		}
	}
}
