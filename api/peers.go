package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// The roles of a node in the Raft group.
const (
	RoleLeader   = "leader"
	RoleFollower = "follower" // a voting member that is not the leader
	RoleLearner  = "learner"  // receives the log but does not vote
)

// Peer is a node with its Raft status and health.
type Peer struct {
	fsm.Node
	Role       string `json:"role"`
	MatchIndex uint64 `json:"match_index"` // the last log index that the node is known to have
	Lag        uint64 `json:"lag"`         // entries behind the leader
	Reachable  bool   `json:"reachable"`   // whether the responding node can reach this node
	// LogWrite is the typical latency of a write to the node's log. LogStalled is true if a write is hanging.
	LogWrite   fsm.Millis `json:"log_write"`
	LogStalled bool       `json:"log_stalled,omitempty"`
	NoVote     *NoVote    `json:"no_vote,omitempty"` // omitted if the node votes normally
	PeerHealth
}

// NoVote explains why a node does not stand for election and restricts its votes.
type NoVote struct {
	Waits []string `json:"waits,omitempty"` // peers that must still confirm that the node's log is current; set after the node's data was moved or copied
	Ends  uint64   `json:"ends,omitempty"`  // last index of the node's log, if it has lost entries
	Went  uint64   `json:"went,omitempty"`  // last index of the node's log before it lost entries
}

// PeerHealth is the health of a node.
type PeerHealth struct {
	Health fsm.Condition `json:"health,omitzero"`
	Serves int           `json:"serves"` // number of live, preview and on-demand deployments
	// Containers and Disk come from the node's last report to the leader. They are omitted if unknown.
	Containers *ContainerStats `json:"containers,omitempty"`
	Disk       *inventory.Disk `json:"disk,omitempty"`
}

// RemovalsConfirm is the body of, and the response to, POST /api/cluster/peers/{id}/removals. Count must equal the
// number of removals on hold for the node ("removals.held").
type RemovalsConfirm struct {
	Count int `json:"count"`
}
