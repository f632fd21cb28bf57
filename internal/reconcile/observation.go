package reconcile

import (
	"time"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// Observation holds the leader's own observations. Durations are measured on its monotonic clock.
type Observation struct {
	// Now is the leader's wall clock. The log's time lags behind it while the cluster is idle.
	Now fsm.Time
	// Silent is how long each node has been unreachable, 0 for a reachable one. A node without an entry has never been
	// in contact with this leader.
	Silent map[string]time.Duration
	// Voters lists the voting nodes.
	Voters []string
	// Idle is how long each running deployment has had no progress or heartbeat.
	Idle map[string]time.Duration
	// SinceRequest is the time since the last request to each on-demand deployment.
	SinceRequest map[string]time.Duration
	// Draining is how long each draining node has been draining.
	Draining map[string]time.Duration
	// Leaving is how long ago the removal of each leaving node began.
	Leaving map[string]time.Duration
	// LeaseSilent is for how long this leader has seen no renewal from each node that holds a lease.
	LeaseSilent map[string]time.Duration
	// InStep is how long each step has been in its current attempt and state.
	InStep map[StepID]time.Duration
	// Outages records the attempts lost to engine outages, by deployment, phase and node.
	Outages map[StepID]Outage
	// Rejected records the rejected placements of the deployments that await one.
	Rejected map[string]Rejections
	// Scope lists the projects whose placement is planned. If it is nil, the pass plans all projects, and also
	// retention and blob replication.
	Scope map[string]bool
	// Inventories holds the reports received since the last pass, by node. Nothing is decided about a node that was not
	// polled or did not respond.
	Inventories map[string]inventory.Report
	// InWindow holds the deployments with an open rollback window, except those whose rollback was rejected repeatedly.
	InWindow map[string]bool
	// Failing holds the deployments that failed within their rollback window, with the reason.
	Failing map[string]string
	// Fenced is the result of Config.Fenced.
	Fenced bool
	// EngineHint is Config.EngineHint.
	EngineHint string
	Known
}

// Known holds the leader's record of earlier reports and repairs.
type Known struct {
	// Failures holds the recent failures of each instance, keyed by the part that failed, such as the container or the
	// release (see fsm.RepairOrder). Parts without failures have no entry.
	Failures map[InstanceID]map[string]Failures
	// Restarts holds the restart counts of the instances that have a container.
	Restarts map[InstanceID]Restarts
	// Unanswered holds the nodes whose inventory requests have been failing for the node-lost timeout.
	Unanswered map[string]bool
	// Complete holds the instances that were healthy at the last poll, by node and deployment.
	Complete map[string]map[string]bool
	// Interrupted holds the instances that had no running container at the last poll, while a deployment was replacing them.
	Interrupted map[InstanceID]bool
	// Zombies holds each node's orphans whose removal has not been ordered yet. Hosts holds each node's disk and engine
	// status.
	Zombies map[string][]inventory.Zombie
	Hosts   map[string]placement.Host
}

// InstanceID identifies a deployment on a node.
type InstanceID struct{ Node, Deployment string }

// Failures counts the recent failures of a part of an instance.
type Failures struct {
	Count       int           // repairs and engine restarts since the part was last healthy for ten minutes
	Consecutive int           // consecutive failures, which determine the repair backoff
	Since       time.Duration // time since the last repair was ordered
	// InStartPeriod is set until the health check's start period has passed since the last restart finished.
	InStartPeriod bool
}

// StepID identifies one attempt of a step in one state.
type StepID struct {
	Deployment string
	Phase      fsm.Phase
	Node       string
	Attempt    int
	State      fsm.StepState
}

// Rejections counts how often Apply has rejected the placement of a deployment. Reason is the last error.
type Rejections struct {
	Count  int
	Reason string
}
