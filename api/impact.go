package api

import "kontiki/fsm"

// NodeImpact is the response to GET /api/cluster/peers/{id}/impact: what would happen if the node failed now. Nodes that are
// already unreachable are assumed to stay unreachable.
type NodeImpact struct {
	Node   string       `json:"node"`
	Quorum QuorumImpact `json:"quorum"`
	// Services lists the affected services, the most severe outcome first.
	Services []ServiceImpact `json:"services"`
	// FailedDeployments lists the queued and running deployments that would fail.
	FailedDeployments []DeploymentImpact `json:"failed_deployments"`
	// Volumes lists the volumes on the node. All data written after a volume's ReplicatedSnapshot is at risk, unless it has
	// Standbys, or WALArchived is set.
	Volumes []Volume `json:"volumes"`
	// Warnings lists the newer snapshots that a failover would skip, and the migrations that it would undo.
	Warnings []string `json:"warnings,omitempty"`
}

// QuorumImpact reports whether the cluster keeps its quorum. Without a quorum, nothing is rescheduled.
type QuorumImpact struct {
	Holds     bool `json:"holds"`
	Voters    int  `json:"voters"`
	Remaining int  `json:"remaining"` // reachable voters other than the node
	Required  int  `json:"required"`
	Leader    bool `json:"leader,omitempty"` // the node is the leader, so an election follows
}

// Outcome describes the effect of a node failure on a service.
type Outcome string

// The outcomes, from most to least severe.
const (
	OutcomeDown        Outcome = "down"        // no replica runs until the node returns or an operator acts
	OutcomeFailover    Outcome = "failover"    // the service automatically restarts on another node from a snapshot
	OutcomePromotion   Outcome = "promotion"   // a standby becomes the database's primary, with every acknowledged commit
	OutcomeDegraded    Outcome = "degraded"    // the service runs with fewer replicas
	OutcomeRescheduled Outcome = "rescheduled" // every replica on the node is replaced
)

// ServiceImpact is the effect of a node's failure on a service, or on a project without named services.
type ServiceImpact struct {
	Project string  `json:"project"`
	Service string  `json:"service,omitempty"`
	Preview uint64  `json:"preview,omitempty"` // the deployment's number if it is a preview or runs on demand
	Outcome Outcome `json:"outcome"`
	// Remaining lists the nodes whose replicas keep running. If it is empty, the service is unavailable until a replacement
	// has started.
	Remaining []string `json:"remaining,omitempty"`
	To        []string `json:"to,omitempty"` // the nodes that start replacements
	// After is the time from the failure until the first replacement is ordered. It excludes elections and start-up time.
	After  fsm.Millis `json:"after,omitempty"`
	Reason string     `json:"reason,omitempty"` // why a replica is not replaced, or what happens to a replicated database
}

// DeploymentImpact is a deployment that would fail.
type DeploymentImpact struct {
	Project    string `json:"project"`
	Deployment string `json:"deployment"`
	Number     uint64 `json:"number"`
	Reason     string `json:"reason"`
}
