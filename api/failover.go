package api

import "kontiki/fsm"

// FailoverPlans describes how the services with volumes would fail over from a node.
type FailoverPlans struct {
	Items []fsm.FailoverPlan `json:"items"` // sorted by project
	// Reachable is set while the node is in contact with the leader. A manual failover is then refused.
	Reachable bool `json:"reachable,omitempty"`
	// Wait is how long the node may still hold a lease for one of the projects. A manual failover is refused until then.
	Wait fsm.Millis `json:"wait,omitempty"`
}

// FailoverQuery narrows a failover plan. To and Snapshot require Project.
type FailoverQuery struct {
	Project  string
	To       string
	Snapshot uint64
}

// StartFailover is the request to start a project's services on another node, from a snapshot.
type StartFailover struct {
	From     string `json:"from"`               // the node that is lost
	To       string `json:"to,omitempty"`       // chosen automatically if empty
	Snapshot uint64 `json:"snapshot,omitempty"` // default: the newest usable one
	Confirm  string `json:"confirm"`            // must equal From, to confirm that the node is off
	// PlanDigest, if set, is the digest of the plan that the caller reviewed. The request fails with errs.Conflict if the default plan
	// now has another snapshot or other volumes.
	PlanDigest string `json:"plan_digest,omitempty"`
}
