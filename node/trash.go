package node

import "kontiki/internal/volume/trash"

// trash returns this node's part of the volume trash. The engine must be open.
func (n *Node) trash() *trash.Trash {
	return &trash.Trash{Node: n.ID(), Replica: n.fsm, CatchUp: n.catchUp, Propose: n.proposeCommand, Peers: n.peers(), Engine: n.containers, Logger: n.cfg.Logger}
}
