package node

import (
	"context"
	"math/bits"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/loop"
)

// register commits the node's current addresses, engine and version, and records in the identity that the node has Raft
// state. A rejection is fatal, because it means that the cluster does not recognise this node.
func (n *Node) register(ctx context.Context, fatal context.CancelCauseFunc) {
	cmd := fsm.NewCommand(n.registration(), fsm.NodeActor(n.ID()))
	for try := uint(1); ctx.Err() == nil; try++ {
		r, err := n.cluster.Propose(ctx, cmd)
		if r.Err != nil {
			fatal(r.Err) // a rejection by the state machine is final
			return
		}
		if err == nil {
			n.recordStarted(fatal)
			return
		}
		if bits.OnesCount(try) == 1 { // back off exponentially; the announcer also detects a removal
			if err := n.announcer.CheckRemoved(ctx); err != nil {
				fatal(err)
				return
			}
		}
		_ = backoff.For(ctx, time.Second) // the loop checks ctx
	}
}

// registration returns the node's current addresses, engine and version.
func (n *Node) registration() fsm.NodeUpdate {
	return fsm.NodeUpdate{ID: n.ID(), APIAddr: n.cfg.advertised(n.cfg.APIAddr), IngressAddr: n.cfg.advertised(n.cfg.IngressAddr),
		Engine: n.engine, Version: Version, Incarnation: n.identity.Incarnation}
}

func (n *Node) recordStarted(fatal context.CancelCauseFunc) {
	if err := n.updateIdentity(func(id *Identity) { id.Started = true }); err != nil {
		fatal(err)
	}
}

// registerPlatform commits the platform and the capacity of this node's Docker engine, and the node's labels, once the
// engine responds and the cluster's level supports them.
func (n *Node) registerPlatform(ctx context.Context) {
	if n.containers == nil {
		return
	}
	for _, try := range []func(context.Context) bool{n.tryRegisterPlatform, n.tryDescribe} {
		for range loop.Every(ctx, 2*time.Second) {
			if try(ctx) {
				break
			}
		}
	}
}

func (n *Node) tryDescribe(ctx context.Context) bool {
	s := n.fsm.State()
	own := s.Node(n.ID())
	if !s.Has(feature.NodeCapacity) || own == nil {
		return false
	}
	memory, milliCPU, err := n.containers.Capacity(ctx)
	if err != nil {
		return false // an unreachable engine is reported elsewhere
	}
	info := fsm.NodeInfo{Labels: n.cfg.Labels, Memory: memory, MilliCPU: milliCPU}
	if info.Equal(own.Info) {
		return true
	}
	r, err := n.cluster.Propose(ctx, fsm.NewCommand(fsm.NodeDescribe{ID: n.ID(), Info: info}, fsm.NodeActor(n.ID())))
	return err == nil && r.Err == nil
}

func (n *Node) tryRegisterPlatform(ctx context.Context) bool {
	s := n.fsm.State()
	own := s.Node(n.ID())
	if !s.Has(feature.ImageIdentity) || own == nil || own.Engine == "" { // the node must register itself first
		return false
	}
	platform, err := n.containers.Platform(ctx)
	if err != nil {
		return false // an unreachable engine is reported elsewhere
	}
	if own.Platform == platform {
		return true
	}
	body := n.registration()
	body.Platform = platform
	r, err := n.cluster.Propose(ctx, fsm.NewCommand(body, fsm.NodeActor(n.ID())))
	return err == nil && r.Err == nil
}
