package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

const (
	// maxBehind is how many log entries a node may lag and still be sent requests.
	maxBehind = 100
	// leaderless is how long a starting node waits for a leader before it serves traffic from its last committed state.
	// recallAfter is how long it waits before it replays its local log to get that state.
	leaderless  = 10 * time.Second
	recallAfter = time.Second
)

// Ready returns nil if the node knows a leader and has caught up, and otherwise the reason why it should not receive
// writes.
func (n *Node) Ready() error {
	if n.stopping.Load() {
		return errs.New(errs.Unavailable, "node %q is stopping", n.ID())
	}
	if leader, _, _ := n.cluster.Leader(); leader == "" {
		return errs.New(errs.NoLeader, "node %q does not know a leader", n.ID()).WithHint("check that a majority of the nodes is running")
	}
	if !n.isCaughtUp() {
		return errs.New(errs.Unavailable, "node %q has started and is catching up", n.ID())
	}
	if err := n.leaving(); err != nil {
		return err
	}
	return n.lag()
}

// Serves returns nil if the node can serve user traffic, and otherwise the reason why it cannot. Serving needs no
// leader: without one nothing changes, so this node is as current as any other. Lag counts only while there is a
// working leader.
func (n *Node) Serves() error {
	if n.stopping.Load() {
		return errs.New(errs.Unavailable, "node %q is stopping", n.ID())
	}
	if !n.letIn.Load() && n.isCaughtUp() {
		return errs.New(errs.Unavailable, "node %q is starting its projects", n.ID()).WithHint("see the progress: kontiki repairs")
	}
	if !n.letIn.Load() {
		return errs.New(errs.Unavailable, "node %q has started and is catching up", n.ID()).
			WithHint("without a leader it serves its last committed state after %s", leaderless)
	}
	if n.plain.addr() == "" {
		return errs.New(errs.Unavailable, "another process is using %s, where node %q should serve traffic", n.plain.want, n.ID()).WithHint("for details, run: kontiki status")
	}
	if err := n.leaving(); err != nil {
		return err
	}
	if !n.pace.led() {
		return nil
	}
	return n.lag()
}

func (n *Node) isCaughtUp() bool {
	select {
	case <-n.caughtUp:
		return true
	default:
		return false
	}
}

// leaving returns an error if the node is being removed or has diverged.
func (n *Node) leaving() error {
	if self := n.fsm.State().Node(n.ID()); self != nil && self.State == fsm.NodeLeaving {
		return errs.New(errs.Unavailable, "node %q is being removed", n.ID())
	}
	return n.checkDiverged()
}

// lag returns an error if the node is not keeping up with the committed log.
func (n *Node) lag() error {
	stats := n.cluster.Stats()
	if stats.DiskStalled {
		return errs.New(errs.Unavailable, "node %q is waiting for its disk: a write to its log has stalled", n.ID()).WithHint("check the disk that holds %s", n.cfg.DataDir)
	}
	if n.pace.behind.Load() != nil || stats.CommitIndex > stats.AppliedIndex+maxBehind || n.fsm.State().Node(n.ID()) == nil {
		return errs.New(errs.Unavailable, "node %q is %d log entries behind", n.ID(), n.committed()-min(stats.AppliedIndex, n.committed()))
	}
	return nil
}

// awaitState waits until there is a state to serve traffic from: an up-to-date one or, if no leader confirms the commit
// index for some time, the last committed one. confirm is cluster.ReadIndex. Merely knowing a leader is not enough,
// because its disk may hang or it may be about to be replaced. awaitState returns false if ctx is cancelled first.
func (n *Node) awaitState(ctx context.Context, confirm func(context.Context) (uint64, error)) bool {
	var wg sync.WaitGroup
	defer wg.Wait()
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	var confirmed atomic.Pointer[time.Time]
	began := time.Now()
	confirmed.Store(&began)
	wg.Go(func() { keepAsking(asking, confirm, &confirmed) })
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	recalled, applied, moved := false, n.fsm.Applied(), began
	for {
		select {
		case <-n.caughtUp:
			n.cfg.Logger.Info("caught up: the node now accepts user traffic", "index", n.fsm.Applied())
			return true
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
		if !recalled && time.Since(*confirmed.Load()) >= recallAfter {
			recalled = true
			if err := n.cluster.Recall(ctx); err != nil {
				n.cfg.Logger.Warn("the node's state may be out of date", "index", n.fsm.Applied(), "error", err)
			}
		}
		if now := n.fsm.Applied(); now != applied {
			applied, moved = now, time.Now()
		}
		if time.Since(*confirmed.Load()) < leaderless || n.fsm.State().Node(n.ID()) == nil {
			continue
		}
		// A leader that is replaying a long log confirms nothing, and its state is stale until it finishes.
		if stats := n.cluster.Stats(); stats.CommitIndex > stats.AppliedIndex+maxBehind && time.Since(moved) < late {
			continue
		}
		n.cfg.Logger.Warn("no leader answers: the node accepts user traffic and serves it from its last committed state",
			"index", n.fsm.Applied(), "of", n.fsm.State().LogTime)
		return true
	}
}

// keepAsking records when a leader last confirmed the commit index, until ctx is cancelled.
func keepAsking(ctx context.Context, confirm func(context.Context) (uint64, error), confirmed *atomic.Pointer[time.Time]) {
	for ctx.Err() == nil {
		if _, err := confirm(ctx); err == nil {
			now := time.Now()
			confirmed.Store(&now)
		}
		select {
		case <-time.After(recallAfter / 4):
		case <-ctx.Done():
		}
	}
}
