package cluster

import (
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
	g.form(3)
	for _, n := range g.nodes {
		n.SetStep(len(timeoutTiers) - 1)
	}
	old, target := g.lead("n1"), g.nodes["n3"]
	term := old.raft.CurrentTerm()
	g.until("n3 is in the leader's term", func() bool { return target.LeaderID() == "n1" })
	gate.armed.Store(true)
	old.HandOver(soon(t), "n3")
	g.until("a heartbeat arrives", func() bool { id, _ := target.raft.LeaderWithID(); return gate.waiting.Load() && id != "" })
	g.kill("n1")
	g.kill("n2")
	close(gate.open)
	g.until("n3 campaigns", func() bool { return target.raft.CurrentTerm() > term })
	if id := target.LeaderID(); id != "" {
		t.Errorf("n3 is a %s in a later term, and reports %s as the leader", target.raft.State(), id)
	}
}
