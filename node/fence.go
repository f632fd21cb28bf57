package node

import "kontiki/internal/fence"

func (n *Node) openFence() (err error) {
	n.fence, err = fence.Open(fence.Config{DataDir: n.cfg.DataDir, Node: n.ID(), Incarnation: n.identity.Incarnation, State: n.fsm.State,
		Bundle: n.bundle, CallPeer: n.callPeer, Logger: n.cfg.Logger, HasLeader: func() bool {
			leader, _, _ := n.cluster.Leader()
			return leader != ""
		}})
	return err
}

// fenced reports whether a recovered cluster has replaced this one.
func (n *Node) fenced() bool { return n.fence.Fence() != nil }
