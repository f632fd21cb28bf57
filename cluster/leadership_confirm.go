package cluster

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"
)

// heartbeatAcks records the newest heartbeat that each follower has acknowledged. Heartbeats are numbered as they are sent, so
// a reader can tell which heartbeats were sent after its read began. The zero value is ready to use.
type heartbeatAcks struct {
	mu      sync.Mutex
	sent    uint64
	latest  map[raft.ServerID]heartbeatAck
	changed chan struct{} // closed at the next acknowledgement; nil while nobody waits
}

type heartbeatAck struct{ term, number uint64 }

// next returns a number above that of every heartbeat sent so far.
func (a *heartbeatAcks) next() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sent++
	return a.sent
}

func (a *heartbeatAcks) record(follower raft.ServerID, ack heartbeatAck) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ack.term < a.latest[follower].term { // a late response from an earlier term
		return
	}
	if a.latest == nil {
		a.latest = map[raft.ServerID]heartbeatAck{}
	}
	a.latest[follower] = ack
	if a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// quorum reports whether a majority of the voters, counting the leader, has acknowledged a recent heartbeat of the
// given term. A heartbeat is recent if its number is greater than after. If there is no majority yet, quorum also
// returns a channel that is closed at the next acknowledgement.
func (a *heartbeatAcks) quorum(servers []raft.Server, leader raft.ServerID, term, after uint64) (bool, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	voters, confirmed := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if ack := a.latest[s.ID]; s.ID == leader || ack.term == term && ack.number > after {
			confirmed++
		}
	}
	if confirmed > voters/2 {
		return true, nil
	}
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return false, a.changed
}

// confirmLeadership returns nil once a quorum of voters has accepted this node as the leader of the term after the call began.
//
// Raft's VerifyLeader is used only to trigger the heartbeats. Its result is not enough: it counts non-voters, and responses to
// heartbeats that were sent before the call. A lazy caller waits for the regular ones, unless custom timeouts make them rare.
func (c *Cluster) confirmLeadership(ctx context.Context, term uint64, lazy bool) error {
	began := c.transport.acks.next()
	if !lazy || !c.cfg.Timing.tiered() {
		if err := c.await(ctx, c.raft.VerifyLeader()); err != nil {
			return err
		}
	}
	for {
		confirmed, acked := c.transport.acks.quorum(c.configuration().Servers, raft.ServerID(c.cfg.NodeID), term, began)
		switch {
		case !c.IsLeader() || c.raft.CurrentTerm() != term:
			return notLeader(c.cfg.NodeID, "")
		case confirmed:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case c.life.ctx.Err() != nil:
			return errStopping
		}
		c.pause(ctx, acked, retryIn)
	}
}
