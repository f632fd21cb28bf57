package api

import "kontiki/fsm"

// ClusterStatus is the response to GET /api/cluster.
type ClusterStatus struct {
	ID     string `json:"id"`
	Node   string `json:"node"` // ID of the responding node
	Leader string `json:"leader,omitempty"`
	Term   uint64 `json:"term"`
	// LeaderSince is when the leader was elected. It is omitted if the leader is unreachable.
	LeaderSince fsm.Time `json:"leader_since,omitzero"`
	Applied     uint64   `json:"applied_index"` // log index that the responding node has applied
	Commit      uint64   `json:"commit_index"`
	// Stale is the maximum age of the responding node's copy of the state. It is omitted while the node is in contact
	// with a leader.
	Stale fsm.Millis `json:"stale,omitempty"`
	Peers []Peer     `json:"peers"` // sorted by ID
	// Upgrade reports the nodes' versions. Nodes of version 0.1.0 omit this field.
	Upgrade Upgrade `json:"upgrade,omitzero"`
	// Fence is set if the responding node is fenced, which means that it rejects writes because its cluster was recovered on
	// another node.
	Fence *Fence `json:"fence,omitempty"`
	// FormerBases are earlier base domains whose hosts still redirect to the current one, newest first.
	FormerBases []fsm.FormerBase `json:"former_bases,omitempty"`
}

// Hashes is the response to GET /api/cluster/hashes: each node's state hash at one log index.
type Hashes struct {
	Index  uint64            `json:"index"`
	Equal  bool              `json:"equal"`            // all nodes responded with the same hash
	Hashes map[string]string `json:"hashes"`           // hex-encoded, by node ID
	Errors map[string]string `json:"errors,omitempty"` // why a node has no hash, by node ID
}
