package api

import (
	"kontiki/errs"
	"kontiki/fsm"
)

// Values of MirrorStatus.State. The writer also reports idle, connecting and catching_up.
const (
	MirrorOff       = "off"       // the leader is not configured with a database
	MirrorStreaming = "streaming" // up to date, or nearly so
	MirrorStopped   = "stopped"   // writing has stopped until an operator fixes the problem; it is rechecked periodically
)

// MirrorStatus is the response to GET /api/mirror: the status of the PostgreSQL mirror, as reported by the leader.
type MirrorStatus struct {
	State string `json:"state"`
	Node  string `json:"node,omitempty"` // ID of the leader
	// Life identifies the generation of the mirror. It changes when the mirror is recreated or rolled back. Applied never
	// decreases within a generation.
	Life        string `json:"life,omitempty"`
	Applied     uint64 `json:"applied_index"` // everything up to this log index is in the mirror
	HistoryFrom uint64 `json:"history_from"`  // history before this log index may be incomplete
	MirrorNumbers
	// LastError is the most recent error, even if the mirror has recovered since.
	LastError *MirrorError    `json:"last_error,omitempty"`
	Verified  *MirrorVerified `json:"verified,omitempty"`
	// Reported is the mirror's position as recorded in the cluster state. The cluster retains all history after that
	// position. It is null if no mirror is registered.
	Reported *fsm.Mirrored `json:"reported"`
	// Unknown is the reason why the leader is unreachable. The fields that come from the leader are then zero.
	Unknown string `json:"unknown,omitempty"`
}

// MirrorNumbers holds the writer's statistics since the current leader was elected.
type MirrorNumbers struct {
	LagEntries    uint64  `json:"lag_entries"` // log entries that are committed but not mirrored yet
	LagSeconds    float64 `json:"lag_seconds"` // age of the oldest entry that is not mirrored yet
	Rows          uint64  `json:"rows"`
	RowsPerSecond float64 `json:"rows_per_second"` // rate over the last few seconds
	Transactions  uint64  `json:"transactions"`
	Failures      uint64  `json:"failures"`
}

// MirrorError is a failure of the mirror's writer.
type MirrorError struct {
	errs.Error
	At fsm.Time `json:"at"`
}

// MirrorVerified holds the results of verifying the mirror against the state since the current leader was elected.
// Verification runs continuously in small batches.
type MirrorVerified struct {
	Passes uint64     `json:"passes"`            // number of completed passes
	At     fsm.Time   `json:"at,omitzero"`       // when the last pass finished
	Took   fsm.Millis `json:"took"`              // duration of the last pass
	Rows   uint64     `json:"rows"`              // number of rows that the last pass compared
	Found  fsm.Time   `json:"found_at,omitzero"` // when a difference was last repaired
	MirrorVerification
}

// MirrorVerification is the response to POST /api/mirror/verify: the differences found. All differences except those
// counted in Altered were repaired.
type MirrorVerification struct {
	Missing   uint64 `json:"missing"`   // rows that were missing
	Differing uint64 `json:"differing"` // rows that differed from the state
	Foreign   uint64 `json:"foreign"`   // rows with no counterpart in the state
	// Altered counts history rows that were modified after they were written. Their original content is unknown.
	Altered uint64 `json:"altered"`
}

// Mended returns the number of repaired rows.
func (v MirrorVerification) Mended() uint64 { return v.Missing + v.Differing + v.Foreign }

// MirrorRebuilt is the response to POST /api/mirror/rebuild.
type MirrorRebuilt struct {
	Applied uint64     `json:"applied_index"` // log index that the mirror is at now
	Rows    int        `json:"rows"`          // number of rows that represent the current state, including rows that were already correct
	Took    fsm.Millis `json:"took"`
}

// The values of HeaderHistory.
const (
	HistoryMirror      = "mirror"      // part or all of the response comes from the mirror
	HistoryUnavailable = "unavailable" // older items may exist, but the mirror is unavailable
)

// History describes the part of a list that is no longer in the cluster state.
type History struct {
	Available bool `json:"available"`
	// Reason explains why older history is missing from the response.
	Reason string `json:"reason,omitempty"`
	// Items lists the IDs of the items that come from the mirror.
	Items []string `json:"items,omitempty"`
}

// PastDeployment is a deployment that may come from the mirror. History is omitted if the deployment comes from the cluster
// state.
type PastDeployment struct {
	fsm.Deployment
	History History `json:"history,omitzero"`
}
