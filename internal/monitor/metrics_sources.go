package monitor

import (
	"context"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// IngressStats counts ingress requests since the process started.
type IngressStats struct {
	Requests uint64 // requests received
	Unknown  uint64 // requests for an unknown host
	Retries  uint64 // retries on another replica
	Failures uint64 // requests that no replica responded to
	Relayed  uint64 // requests served for other nodes
}

// RaftStats is a node's position in the Raft log.
type RaftStats struct {
	Term, Commit, Applied uint64
	Stalled               bool // a log write is not completing
	Changes               int  // leader changes seen in the last ten minutes
}

// Sources provides the data for a node's metrics.
type Sources struct {
	ID, Version string
	State       func() *fsm.State
	// Ready and Leader are the node's methods of the same names; see httpapi.Node.
	Ready  func() error
	Leader func() (id string, ago time.Duration)
	// Account returns the leader's status, or nil if it is unavailable.
	Account func(ctx context.Context) *api.LeaderStatus
	Ingress func() IngressStats // if nil, the ingress metrics are omitted
	Raft    func() RaftStats    // if nil, the Raft metrics are omitted
	Usage   func() api.Usage    // returns this node's usage; if nil, the usage metrics are omitted
}
