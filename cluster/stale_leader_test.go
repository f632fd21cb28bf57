package cluster

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

// gatedTerm is a stable store whose writes block once it is armed.
type gatedTerm struct {
	raft.StableStore
	armed, waiting atomic.Bool
	open           chan struct{}
}

func (s *gatedTerm) Set(key, value []byte) error {
	if s.armed.Load() {
		s.waiting.Store(true)
		<-s.open
	}
	return s.StableStore.Set(key, value)
}

// The target of a leadership transfer receives a heartbeat while it stores its new term, and then cannot win the election.
func TestACandidateReportsNoLeader(t *testing.T) {
	gate := &gatedTerm{open: make(chan struct{})}
	g := newGroup(t, true, func(c *Config) {
		if c.NodeID == "n3" {
			c.wrap = func(s stores) stores { gate.StableStore, s.stable = s.stable, gate; return s }
		}
	})
	release := sync.OnceFunc(func() { close(gate.open) })
	t.Cleanup(release)
	g.form(3)
	for _, n := range g.nodes {
		n.SetStep(len(timeoutTiers) - 1)
	}
	old, target := g.lead("n1"), g.nodes["n3"]
	term := old.raft.CurrentTerm()
	deposed := func() bool { return !old.IsLeader() || old.raft.CurrentTerm() != term } // the result must hold after such a stall too
	g.until("n3 is in the leader's term", func() bool { return target.LeaderID() == "n1" || deposed() })
	gate.armed.Store(true)
	g.until("a heartbeat arrives", func() bool {
		if !gate.waiting.Load() {
			_ = old.HandOver(soon(t), "n3") // it times out at the gate
		}
		id, _ := target.raft.LeaderWithID()
		return gate.waiting.Load() && id != "" || deposed()
	})
	g.kill("n1")
	g.kill("n2")
	release()
	g.until("n3 reports no leader", func() bool { return target.LeaderID() == "" })
}
