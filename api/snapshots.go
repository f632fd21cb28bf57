package api

import "kontiki/fsm"

// Snapshots lists volume snapshots of a project.
type Snapshots struct {
	Items []fsm.VolumeSnapshot `json:"items"` // oldest first
	// Restore is the project's current or most recent restore from a snapshot.
	Restore *fsm.Restore `json:"restore,omitempty"`
}

// CreateSnapshot is the request to snapshot a project's volumes.
type CreateSnapshot struct {
	// MaxPause is how long containers may be paused. The default is the project's setting, or 10s.
	MaxPause fsm.Millis `json:"max_pause,omitempty"`
}

// RestoreSnapshot is the request to restore volumes from a snapshot.
type RestoreSnapshot struct {
	Volume  string `json:"volume,omitempty"` // default: all volumes in the snapshot
	To      string `json:"to,omitempty"`     // node to restore to if a volume's node was removed; chosen automatically if empty
	Confirm string `json:"confirm"`          // must be the project's name
}
