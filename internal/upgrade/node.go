package upgrade

import (
	"context"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// NodeStatus is the status of a node on this machine, and of its cluster as far as it is known.
type NodeStatus struct {
	Cluster, Node string
	Process       string        // identifies the running process; "" if the node is unreachable
	Version       string        // version of that process; "" if it does not report one
	MaxLevel      fsm.Level     // highest level that the process supports
	Ready         time.Duration // how long the node has continuously been able to serve traffic
	Unready       string        // why the node rejects writes; "" if it accepts them
	Level         fsm.Level     // the cluster's level; 0 if unknown
	// ClusterStatus has no peers if the cluster's status is unknown. Mirror is nil in that case, and also if the leader is
	// unreachable.
	ClusterStatus api.ClusterStatus
	Mirror        *api.MirrorStatus
}

// LocalNode gives access to a node on this machine through its data directory.
type LocalNode struct {
	// Query returns the status of a running node. It fails with errs.Unavailable if the node is unreachable.
	Query func(ctx context.Context, dataDir string) (NodeStatus, error)
	// Inspect is like Query, but reads the Raft log if the node is stopped.
	Inspect func(ctx context.Context, dataDir string) (NodeStatus, error)
	// HasIdentity reports whether a node was created in the directory.
	HasIdentity func(dataDir string) bool
	// DataDir returns the data directory that a kontiki server process uses.
	DataDir func(Process) (string, error)
}
