package member

import (
	"context"
	"time"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

// levelStatusTimeout is how long the leader waits for a node's status before it raises the level.
const levelStatusTimeout = 3 * time.Second

// upgradeProgress returns the progress of a rolling upgrade. statuses holds each peer's status, or nil if the peer did
// not respond. Such a peer blocks the upgrade, because its version is unknown. A status without a level comes from a
// node of version 0.1.0. The level is due to be raised when Next is non-zero and In is zero.
func upgradeProgress(level fsm.Level, peers []api.Peer, statuses []*cluster.Status, steady time.Duration) api.Upgrade {
	out := api.Upgrade{Level: level, Newest: level, Nodes: make([]api.UpgradingNode, len(peers))}
	lowest, shortest := fsm.LevelNewest, steady
	for i, p := range peers {
		node := api.UpgradingNode{ID: p.ID, Version: p.Version}
		if s := statuses[i]; s != nil {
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

// RaiseLevel runs on the leader. It raises the cluster's level once all nodes support a higher level and have been
// ready for long enough.
func (g *Group) RaiseLevel(ctx context.Context, term uint64) {
	for range loop.Every(ctx, max(g.Steady/60, 10*time.Millisecond)) {
		if g.Replica.Level() >= fsm.LevelNewest { // the highest level that this binary supports
			return
		}
		if err := g.raiseOnce(ctx, term); err != nil && ctx.Err() == nil {
			g.Logger.Warn("failed to raise the cluster's feature level", "term", term, "error", err)
		}
	}
}

func (g *Group) raiseOnce(ctx context.Context, term uint64) error {
	up := g.StatusWithin(ctx, levelStatusTimeout).Upgrade
	if up.Next == 0 || up.In > 0 {
		return nil
	}
	cmd := fsm.NewCommand(fsm.ClusterLevel{Level: up.Next}, fsm.NodeActor(g.Node))
	cmd.Term = term
	_, err := g.Raft.Propose(ctx, cmd)
	if err == nil || errs.CodeOf(err) == errs.Conflict { // a conflict means that the level was already raised
		g.Logger.Info("all nodes are upgraded: raised the cluster's feature level", "feature_level", up.Next, "term", term)
		return nil
	}
	return err
}
