package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// StateRemoved is the state of a node that is no longer a member.
const StateRemoved fsm.NodeState = "removed"

// PeerRemoval is the response to GET /api/cluster/peers/{id}/removal: a node's containers and volumes. A removed node
// deletes its containers and keeps its volumes.
type PeerRemoval struct {
	Node       string                `json:"node"`
	State      fsm.NodeState         `json:"state"`
	Engine     string                `json:"engine,omitempty"` // address of the node's Docker engine; "" if it has none
	Containers []inventory.Belonging `json:"containers"`
	Volumes    []inventory.Belonging `json:"volumes"`
	// Kept lists backup data that is staged on the node and not yet restored to volumes. Removing the node discards this data.
	Kept []fsm.KeptData `json:"kept,omitempty"`
	// Unknown is the reason why the node is unreachable. The node's resources are then unknown, and stay in place until the
	// node is reachable again. Cleanup is the command that removes those resources on the node's machine, or "" if no
	// cleanup is needed.
	Unknown string `json:"unknown,omitempty"`
	Cleanup string `json:"cleanup,omitempty"`
}
