package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// Garbage is the response to GET and POST /api/gc. Items lists the deployments that would be garbage-collected (GET) or
// were garbage-collected (POST). The other fields are set only by GET, and list what the leader removes automatically.
type Garbage struct {
	Items []Collected  `json:"items"`           // sorted by project, then newest first
	Blobs []UnusedBlob `json:"blobs,omitempty"` // sorted by digest
	// Zombies counts orphaned resources by node and kind, from each node's last report.
	Zombies map[string]map[inventory.ZombieKind]int `json:"strays,omitempty"`
	// Unknown is the reason why Zombies is unavailable, or "".
	Unknown string `json:"unknown,omitempty"`

	// Strays is set to Zombies when a response is decoded. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays map[string]map[inventory.ZombieKind]int `json:"-"`
}

// UnusedBlob is a blob that is not needed by any deployment that can still be served.
type UnusedBlob struct {
	Digest string   `json:"digest"`
	Size   int64    `json:"size"`
	Nodes  []string `json:"nodes"` // nodes that store the blob
}

// Collected is a deployment whose artifact is removed by retention.
type Collected struct {
	Deployment string           `json:"deployment"`
	Project    string           `json:"project"`
	Number     uint64           `json:"number"`
	Status     fsm.Status       `json:"status"`
	Kind       fsm.ArtifactKind `json:"kind,omitempty"`
	Bytes      int64            `json:"bytes"`           // size of the release or image on each node
	Nodes      []string         `json:"nodes,omitempty"` // nodes that have the artifact
	Reason     string           `json:"reason"`
}
