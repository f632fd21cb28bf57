package monitor

import (
	"context"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// IngressStats counts the requests of users since the start of the process.
type IngressStats struct {
	Requests uint64 // taken
	Unknown  uint64 // of them, for a host that leads nowhere
	Retries  uint64 // times a request was sent to a further instance
	Failures uint64 // requests that no instance answered
	Relayed  uint64 // requests served for other nodes
}

// RaftStats is a node's place in the log.
type RaftStats struct {
	Term, Commit, Applied uint64
	Stalled               bool // a write to the log does not end
	Changes               int  // of the leader in the last ten minutes, as this node has seen
}

// Sources is where the metrics of a node come from.
type Sources struct {
	ID, Version string
	State       func() *fsm.State
	// Ready and Leader are the node's own, see httpapi.Node.
	Ready  func() error
	Leader func() (id string, ago time.Duration)
	// Account asks the leader for its account of its work; nil when it cannot be had.
	Account func(ctx context.Context) *api.LeaderStatus
	Ingress func() IngressStats // nil leaves its metrics out
	Raft    func() RaftStats    // nil leaves its metrics out
	Usage   func() api.Usage    // of this node; nil leaves its metrics out
}
