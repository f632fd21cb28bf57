package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// PassInfo describes the leader's last full reconciliation pass.
type PassInfo struct {
	At       fsm.Time   `json:"at,omitzero"`
	Took     fsm.Millis `json:"took"`
	Deep     fsm.Time   `json:"deep_at,omitzero"`
	Passes   uint64     `json:"passes"` // number of passes that the current leader has run
	Commands uint64     `json:"commands"`
	Errors   []string   `json:"errors,omitempty"` // nodes that were unreachable in the last pass
}

// Pass is the response to POST /api/monitoring/reconcile/trigger: the findings of a full pass, and the commands that it
// proposed or would propose.
type Pass struct {
	DryRun   bool                        `json:"dry_run"`
	Took     fsm.Millis                  `json:"took"`
	Commands []PlannedCommand            `json:"commands"`
	Held     []HeldRemoval               `json:"held,omitempty"`   // removals that need an operator's confirmation
	Reports  map[string]inventory.Report `json:"reports"`          // keyed by node ID
	Silent   map[string]string           `json:"silent,omitempty"` // unreachable nodes, with the reason
}

// PlannedCommand describes one command in readable form.
type PlannedCommand struct {
	Kind   fsm.Kind `json:"kind"`
	What   string   `json:"what"`
	Reason string   `json:"reason,omitempty"`
}

// HeldRemoval is an orphaned resource on a node. It is kept until an operator confirms its removal.
type HeldRemoval struct {
	Node       string `json:"node"`
	Object     string `json:"object"`               // the digest of a blob, or <kind>:<ID>, where kind is container, server, release or image
	Bytes      int64  `json:"bytes,omitempty"`      // size of a blob in bytes
	Project    string `json:"project,omitempty"`    // from the resource's labels; "" for a blob
	Deployment string `json:"deployment,omitempty"` // from the resource's labels; "" for a blob
}
