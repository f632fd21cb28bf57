package inventory

import "kontiki/fsm"

// Network is the state of a node's part of the project networks.
type Network struct {
	Error string `json:"error,omitempty"` // why the network is not up to date
	// Tunnel is the WireGuard implementation in use, "kernel" or "userspace". It is "" if no tunnel to another node is
	// needed.
	Tunnel      string   `json:"tunnel,omitempty"`
	Unreachable []string `json:"unreachable,omitempty"` // IDs of the nodes whose routers do not respond
	// RestoredAt is when the node last found its isolation rules missing and wrote them again. It is set only if that
	// happened in the last ten minutes.
	RestoredAt fsm.Time `json:"restored_at,omitzero"`
	// Unpublished lists the published ports that the node cannot listen on.
	Unpublished []UnpublishedPort `json:"unpublished,omitempty"`
}

// UnpublishedPort is a project's published port that a node cannot listen on.
type UnpublishedPort struct {
	Project string            `json:"project"`
	Port    fsm.PublishedPort `json:"port"`
	Error   string            `json:"error"`
}
