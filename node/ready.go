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
	// leaderless is how long a node that has started goes without a leader that confirms what is committed before it serves users
	// from its last committed state, and recallAfter how long before it gets that out of its log.
	leaderless  = 10 * time.Second
	recallAfter = time.Second
)

// Ready says why the node should get no writes, nil when it knows a leader and has caught up.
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

// Serves says why users should go to other nodes, nil when this one serves what is deployed. That takes no leader: without one
// nothing changes, and what this node has is as good as what the others have. Only while a leader is at work, here or elsewhere,
// is a node that does not keep up worse than the rest.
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
		return errs.New(errs.Unavailable, "another process has %s, where node %q should serve users", n.plain.want, n.ID()).WithHint("see what to do: kontiki status")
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

// leaving says why the node is not to be used whatever it has, nil when it may be.
func (n *Node) leaving() error {
	if self := n.fsm.State().Node(n.ID()); self != nil && self.State == fsm.NodeLeaving {
		return errs.New(errs.Unavailable, "node %q is being removed", n.ID())
	}
	return n.isAstray()
}

// lag says why the node has not what is committed, nil when it keeps up.
func (n *Node) lag() error {
	stats := n.cluster.Stats()
	if stats.DiskStalled {
		return errs.New(errs.Unavailable, "node %q waits for its disk: a write to its log does not finish", n.ID()).WithHint("check the disk with %s", n.cfg.DataDir)
	}
	if n.pace.behind.Load() != nil || stats.CommitIndex > stats.AppliedIndex+maxBehind || n.fsm.State().Node(n.ID()) == nil {
		return errs.New(errs.Unavailable, "node %q is %d log entries behind", n.ID(), n.committed()-min(stats.AppliedIndex, n.committed()))
	}
	return nil
}

// awaitState waits until there is a state to serve users from: one that has caught up or, when no leader confirms for some time
// what is committed, the last one that is known to be. confirm asks for that (cluster.ReadIndex): that a leader is known says
// little, for its disk may hang, or the next one may lead a moment later. It reports false when the node ends before.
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
		// A leader that replays a long log confirms nothing until that is done, and its state is an old one as long.
		if stats := n.cluster.Stats(); stats.CommitIndex > stats.AppliedIndex+maxBehind && time.Since(moved) < late {
			continue
		}
		n.cfg.Logger.Warn("no leader answers: the node accepts user traffic and serves it from its last committed state",
			"index", n.fsm.Applied(), "of", n.fsm.State().LogTime)
		return true
	}
}

// keepAsking notes when a leader last confirmed what is committed, until ctx is done.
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
