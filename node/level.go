package node

import (
	"context"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
)

// readiness holds the time since which the node has continuously been able to serve, sampled once a second, or nil.
// Losing the leader does not reset it, because a cluster with unstable leadership must still reach the level that
// stabilises it.
type readiness struct{ since atomic.Pointer[time.Time] }

// keepReady tracks the node's readiness until ctx is cancelled.
func (n *Node) keepReady(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		n.noteReady()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) noteReady() {
	switch since := n.ready.since.Load(); {
	case n.Serves() != nil:
		n.ready.since.Store(nil)
	case since == nil:
		now := time.Now()
		n.ready.since.Store(&now)
	}
}

// readyFor returns how long the node has continuously been ready, or 0 if it is not.
func (n *Node) readyFor() time.Duration {
	if since := n.ready.since.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// upgrading returns the progress of a rolling upgrade. said holds each peer's status, or nil if it did not respond; its
// version is then unknown, so it blocks the upgrade. A status without a level comes from release 112726b. The level is
// due to be raised when Next is non-zero and In is zero.
func upgrading(level fsm.Level, peers []api.Peer, said []*cluster.Status, steady time.Duration) api.Upgrade {
	out := api.Upgrade{Level: level, Newest: level, Nodes: make([]api.UpgradingNode, len(peers))}
	lowest, shortest := fsm.LevelNewest, steady
	for i, p := range peers {
		node := api.UpgradingNode{ID: p.ID, Version: p.Version}
		if s := said[i]; s != nil {
			node.Level, node.Ready = max(s.Level, fsm.Level1), fsm.Millis(s.Ready.Milliseconds())
			shortest = min(shortest, s.Ready)
		}
		lowest, out.Newest = min(lowest, node.Level), max(out.Newest, node.Level)
		out.Nodes[i] = node
	}
	if lowest > level {
		out.Next, out.In = lowest, fsm.Millis((steady - shortest).Milliseconds())
	}
	if !out.Pending() {
		return out
	}
	for i := range out.Nodes {
		switch node := &out.Nodes[i]; {
		case node.Level == 0:
			node.Lacks = api.LacksContact
		case node.Level < out.Newest:
			node.Lacks = api.LacksUpdate
		case node.Ready.Std() < steady:
			node.Lacks = api.LacksTime
		}
	}
	return out
}

// raiseLevel runs on the leader. It raises the cluster's level once all nodes support a higher one and have been ready
// for long enough.
func (n *Node) raiseLevel(ctx context.Context, term uint64) {
	tick := time.NewTicker(max(n.cfg.Steady/60, 10*time.Millisecond))
	defer tick.Stop()
	for n.fsm.Level() < fsm.LevelNewest { // a higher level needs a newer binary
		if err := n.raiseOnce(ctx, term); err != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("the cluster's level cannot be raised", "term", term, "error", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) raiseOnce(ctx context.Context, term uint64) error {
	up := n.clusterStatus(ctx, late).Upgrade
	if up.Next == 0 || up.In > 0 {
		return nil
	}
	cmd := fsm.NewCommand(fsm.ClusterLevel{Level: up.Next}, fsm.NodeActor(n.ID()))
	cmd.Term = term
	_, err := n.cluster.Propose(ctx, cmd)
	if err == nil || errs.CodeOf(err) == errs.Conflict { // a conflict means that it was already raised
		n.cfg.Logger.Info("every node is updated: the cluster is at a new level", "level", up.Next, "term", term)
		return nil
	}
	return err
}

// checkJoinLevel rejects a joining node whose version does not support the cluster's level, because it would halt at
// once.
func (n *Node) checkJoinLevel(ctx context.Context, joiner fsm.Level) error {
	if joiner >= fsm.LevelNewest { // it supports every level that this node does
		return nil
	}
	if err := n.catchUp(ctx); err != nil { // the level may have been raised a moment ago
		return err
	}
	level := n.fsm.Level()
	if joiner >= level {
		return nil
	}
	return errs.New(errs.Conflict, "the cluster is at level %d, and the kontiki of the joining node supports only levels up to %d", level, joiner).
		WithHint("install the version that node %s runs (kontiki %s), then join again with the same token", n.ID(), Version)
}
