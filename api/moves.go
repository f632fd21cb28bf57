package api

import "kontiki/fsm"

// MoveVolumes is a request to move volumes of a project, and the services that mount them, to another node.
type MoveVolumes struct {
	To   string `json:"to,omitempty"`   // chosen automatically if empty
	From string `json:"from,omitempty"` // required if the selected volumes are on several other nodes
	// Service or Volume selects the volumes; the default is all of them. Volumes that share a service move together.
	Service string `json:"service,omitempty"`
	Volume  string `json:"volume,omitempty"`
}

// MoveStarting is the phase of a move whose volumes are on the target, and whose services are not running there yet.
const MoveStarting fsm.RestorePhase = "starting"

// VolumeMove is a move of volumes to another node, or the plan for one.
type VolumeMove struct {
	ID      string   `json:"id,omitempty"`
	From    string   `json:"from"`
	To      string   `json:"to"`
	Volumes []string `json:"volumes"`
	// Services are stopped during the final copy. The only service of a project that is not a Compose application is "".
	Services []string `json:"services,omitempty"`
	// Phase is copying, verifying, syncing, stopping, writing, starting, complete or failed. It is empty in a plan.
	Phase fsm.RestorePhase `json:"phase,omitempty"`
	Round int              `json:"round,omitempty"` // copying and verifying are repeated if they take long
	Done  int64            `json:"done,omitempty"`  // bytes copied in this phase
	Total int64            `json:"total,omitempty"` // bytes of data in the volumes; 0 if unknown
	// Warning is set in a plan if the data may need attention on the other node.
	Warning string `json:"warning,omitempty"`
	// Error is why the move failed or, while it is starting, why the last attempt to start a service failed.
	Error     string   `json:"error,omitempty"`
	CreatedAt fsm.Time `json:"created_at,omitzero"`
}

// Active reports whether the move is in progress. m may be nil.
func (m *VolumeMove) Active() bool {
	return m != nil && m.Phase != fsm.RestoreComplete && m.Phase != fsm.RestoreFailed
}
