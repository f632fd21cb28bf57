package node

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// askPace is how often a node asks for the commit index, and late is how long it may take to reach it.
	askPace = time.Second
	late    = 3 * time.Second
)

// pace tracks the node's replication lag. Its own log cannot show this: the node may still hear from the leader while
// entries do not arrive, or cannot be stored because its disk hangs.
type pace struct {
	committed atomic.Uint64             // commit index last reported by the leader
	behind    atomic.Pointer[time.Time] // when the node was last up to date; nil if it is not lagging
	leader    atomic.Pointer[time.Time] // when a working leader was last seen; nil if never
}

// led reports whether a working leader was seen recently, in which case other nodes may be ahead of this one.
func (p *pace) led() bool {
	at := p.leader.Load()
	return at != nil && time.Since(*at) < late
}

// goal is the commit index at a given time. The node must reach it within late.
type goal struct {
	index uint64
	since time.Time
}

// trackLag measures replication lag until ctx is cancelled. An unreachable leader alone does not mark this node as
// lagging.
func (n *Node) trackLag(ctx context.Context) {
	tick := time.NewTicker(askPace)
	defer tick.Stop()
	whole, next := time.Now(), (*goal)(nil)
	for {
		asked := time.Now()
		index, err := n.leaderCommitIndex(ctx)
		switch {
		case err == nil:
			n.pace.committed.Store(index)
			if next == nil {
				next = &goal{index, asked}
			}
			if n.reaches(ctx, next.index) {
				whole, next = next.since, nil
				n.pace.behind.Store(nil)
			} else if time.Since(next.since) >= late {
				since := whole
				n.pace.behind.Store(&since)
				next = &goal{index, asked}
			}
		case n.cluster.Stats().DiskStalled: // a leader whose disk hangs may have a successor
			since := whole
			n.pace.behind.Store(&since)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// leaderCommitIndex asks the leader for the commit index. If that fails, it checks whether another node leads: neither a leader
// with a hung disk nor a partitioned follower learns of a new leader.
func (n *Node) leaderCommitIndex(ctx context.Context) (uint64, error) {
	patience := late
	if n.cluster.Stats().DiskStalled {
		patience = askPace
	}
	try, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	index, err := n.cluster.ReadIndex(try)
	if err == nil || n.anotherLeads(ctx) {
		now := time.Now()
		n.pace.leader.Store(&now)
	}
	return index, err
}

func (n *Node) anotherLeads(ctx context.Context) bool {
	for id, s := range n.cluster.Statuses(ctx, n.cluster.Members()) {
		if id != n.ID() && s != nil && s.Leader == id && !s.Stalled {
			return true
		}
	}
	return false
}

// reaches reports whether the entry at index is applied within askPace.
func (n *Node) reaches(ctx context.Context, index uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, askPace)
	defer cancel()
	return n.fsm.Wait(ctx, index) == nil
}

// committed returns the highest index that this node knows to be committed.
func (n *Node) committed() uint64 { return max(n.cluster.Stats().CommitIndex, n.pace.committed.Load()) }
