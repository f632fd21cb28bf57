package fsm

import "strings"

// Instance is a replica: a deployment that is ready to serve on one node.
type Instance struct {
	Node     string `json:"node"`
	Endpoint string `json:"endpoint,omitempty"` // the address at which the node reaches this instance, for display
	// Container is the ID of the application's container, "" for a static site.
	Container string `json:"container,omitempty"`
	// PlacedAt is when the node began serving the deployment.
	PlacedAt Time `json:"placed_at,omitzero"`
	// PlacedIndex is the log index of that placement. It distinguishes repeated placements of a deployment on the same
	// node.
	PlacedIndex uint64 `json:"placed_index,omitempty"`
	Condition
	Restarts int `json:"restarts,omitempty"` // container restarts since placement, including re-creations
	// Run is the last container start that is counted in Restarts. A new leader continues counting from that start.
	Run ContainerRun `json:"-" cbor:"run,omitzero" level:"8"`
}

// ContainerRun identifies one start of a container. It changes whenever the container is restarted or re-created.
type ContainerRun struct {
	Container string `cbor:"container,omitempty"`  // container ID
	StartedAt Time   `cbor:"started_at,omitempty"` // start time by the engine's clock; 0 if the node does not report it
	Restarts  int    `cbor:"restarts,omitempty"`   // the engine's restart count, which it resets at every explicit start
}

// CrashLoop is the prefix of an instance's health reason when the instance fails repeatedly.
const CrashLoop = "crash loop: "

// InCrashLoop reports whether the leader has found that the instance fails repeatedly.
func (i Instance) InCrashLoop() bool {
	return strings.HasPrefix(i.Reason, CrashLoop) || strings.HasPrefix(i.Reason, "it keeps falling") // the wording used by earlier versions
}
