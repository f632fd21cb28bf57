package reconcile

import (
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Observation is what the leader has seen for itself, in durations on its own monotonic clock.
type Observation struct {
	// Now is the leader's wall clock. The log's time lags behind it while the cluster is idle.
	Now fsm.Time
	// Silent is for how long each node has been without contact, 0 for one in contact. A node that is missing has
	// never been in contact.
	Silent map[string]time.Duration
	// Voters is the members that vote.
	Voters []string
	// Idle is for how long each running deployment has shown neither progress nor heartbeat.
	Idle map[string]time.Duration
	// SinceRequest has the time since the last request for each release on demand.
	SinceRequest map[string]time.Duration
	// Draining is for how long nodes that are draining have been.
	Draining map[string]time.Duration
	// Leaving is for how long nodes that are being removed have been.
	Leaving map[string]time.Duration
	// InStep is for how long each step has been in its present attempt and state.
	InStep map[StepID]time.Duration
	// Outages has what steps have lost to engines that were away, by deployment, phase and node.
	Outages map[StepID]Outage
	// Scope is the projects whose placement is to be planned; nil is for all of them, with retention and blobs.
	Scope map[string]bool
	// Inventories is what nodes have said since the last pass, by node. One that was not asked, or did not answer, is missing, and
	// nothing is decided about it.
	Inventories map[string]inventory.Report
	// InWindow has the deployments whose rollback windows are open, except those whose rollback was refused for a while.
	InWindow map[string]bool
	// Failing has the deployments that failed in their rollback windows, with the reason.
	Failing map[string]string
	// EngineHint is that of the Config.
	EngineHint string
	Known
}

// Known is what the leader remembers of what the nodes have said, and of what it has ordered.
type Known struct {
	// Failures has the recent failures of instances by part (see fsm.RepairOrder). Parts without any are missing.
	Failures map[InstanceID]map[string]Failures
	// Restarts has the restart counts of the instances that have a container.
	Restarts map[InstanceID]Restarts
	// Unanswered has the nodes that have failed to report for as long as it takes a node to be lost.
	Unanswered map[string]bool
	// Whole is the instances that were all right when their nodes were asked last, by node and deployment.
	Whole map[string]map[string]bool
	// Zombies is by node what nothing has been ordered for yet, Hosts how the nodes themselves are.
	Zombies map[string][]inventory.Zombie
	Hosts   map[string]Host
}

// InstanceID names a deployment on a node.
type InstanceID struct{ Node, Deployment string }

// Failures counts the recent failures of a part of an instance.
type Failures struct {
	Count int           // repairs and restarts by the engine, without ten healthy minutes in between
	Row   int           // those in a row, so soon after each other that the next repair has to wait
	Since time.Duration // since the last repair was ordered
}

// Host is how a node is.
type Host struct {
	Disk   inventory.Disk
	Engine string        // why its engine cannot be used
	Down   time.Duration // for how long that was so by its last answer, counted anew when it has been out of contact
	Tight  bool          // it was full when it was asked before
	since  time.Time     // what Down is counted from
	back   time.Time     // when its engine answered again
	asked  time.Time     // what it said last is of then
}

// StepID names one attempt of a step in one state.
type StepID struct {
	Deployment string
	Phase      fsm.Phase
	Node       string
	Attempt    int
	State      fsm.StepState
}
