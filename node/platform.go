package node

import (
	"context"
	"time"

	"kontiki/fsm"
)

// tellPlatform commits the platform of this node's Docker engine, once the engine responds and the cluster's level
// supports it.
func (n *Node) tellPlatform(ctx context.Context) {
	if n.containers == nil {
		return
	}
	tick := time.NewTicker(2 * time.Second)
	defer tick.Stop()
	for !n.platformTold(ctx) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) platformTold(ctx context.Context) bool {
	s := n.fsm.State()
	own := s.Node(n.ID())
	if s.Level() < fsm.Level4 || own == nil || own.Engine == "" { // the node must register itself first
		return false
	}
	platform, err := n.containers.Platform(ctx)
	if err != nil {
		return false // an unreachable engine is reported elsewhere
	}
	if own.Platform == platform {
		return true
	}
	body := n.account()
	body.Platform = platform
	r, err := n.cluster.Propose(ctx, fsm.NewCommand(body, fsm.NodeActor(n.ID())))
	return err == nil && r.Err == nil
}
