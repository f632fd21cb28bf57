package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// MonitoringHealth is the response to GET /api/monitoring/health: an overall status for monitoring systems, and the
// alerts behind it.
type MonitoringHealth struct {
	Status string    `json:"status"` // ok, degraded or critical, from the most severe alert
	Alerts []Alert   `json:"alerts"` // most severe first
	Leader string    `json:"leader,omitempty"`
	Nodes  []Peer    `json:"nodes"`
	Pass   *PassInfo `json:"pass"` // null if the leader is unreachable
	// Backup is the status of the scheduled backups. It is omitted if no destination is configured.
	Backup *BackupSummary `json:"backup,omitempty"`
	// SharedBridge lists the projects whose live containers are on the engine's shared bridge, where they can reach each other.
	SharedBridge []string `json:"shared_bridge,omitempty"`
	// Unknown is the reason why the leader is unreachable. Alerts that depend on the leader are then missing.
	Unknown string `json:"unknown,omitempty"`
}

// Values of MonitoringHealth.Status.
const (
	HealthOK       = "ok"
	HealthDegraded = "degraded"
	HealthCritical = "critical"
)

// Alert severities. SeverityInfo does not affect the status.
const (
	SeverityInfo     = "info"
	SeverityWarning  = "warning"
	SeverityCritical = "critical"
)

// Alert is something an operator should look at.
type Alert struct {
	Severity string `json:"severity"`          // info, warning or critical
	Kind     string `json:"kind"`              // such as node_lost, disk_low, engine_down, project_unhealthy, stuck, removals_held
	Object   string `json:"object,omitempty"`  // name of the node or project, or ID of the deployment or repair
	Project  string `json:"project,omitempty"` // the affected project; "" for the cluster
	Message  string `json:"message"`
	Hint     string `json:"hint,omitempty"`
	// BeganAt is when the alert was recorded. It is 0 for a new alert, and below level 6.
	BeganAt fsm.Time `json:"began_at,omitzero"`
	// Silenced is when the alert's silence expires, or 0 if it is not silenced.
	Silenced fsm.Time `json:"silenced_until,omitzero"`
}

// PassInfo describes the leader's last full reconciliation pass.
type PassInfo struct {
	At       fsm.Time   `json:"at,omitzero"`
	Took     fsm.Millis `json:"took"`
	Deep     fsm.Time   `json:"deep_at,omitzero"`
	Passes   uint64     `json:"passes"` // number of passes that the current leader has run
	Commands uint64     `json:"commands"`
	Errors   []string   `json:"errors,omitempty"` // nodes that were unreachable in the last pass
}

// LeaderStatus is the status that only the leader knows. It is exchanged between nodes and is not part of the public
// API.
type LeaderStatus struct {
	Leader   string                 `json:"leader"`
	Term     uint64                 `json:"term"`
	Since    fsm.Time               `json:"since,omitzero"` // when the leader was elected; omitted by earlier versions
	Pass     PassInfo               `json:"pass"`
	Stuck    int                    `json:"stuck"`              // number of stuck deployments
	Nodes    map[string]NodeSummary `json:"nodes"`              // summary of each node's latest full report
	Draining map[string]fsm.Millis  `json:"draining,omitempty"` // how long each node has been draining, as seen by the leader
	Silent   map[string]string      `json:"silent,omitempty"`   // nodes without a recent report, with the reason
	Mirror   *MirrorStatus          `json:"mirror,omitempty"`   // nil if no mirror is configured
	States   *StateCheck            `json:"states,omitempty"`   // nil if the leader runs an earlier version
	Clocks   map[string]fsm.Millis  `json:"clocks,omitempty"`   // how far each node's clock is ahead of the leader's
	Former   []FormerNode           `json:"former,omitempty"`   // nodes that a recovery removed
}

// StateCheck is the result of the leader's last comparison of state hashes.
type StateCheck struct {
	Index uint64 `json:"index"` // log index; 0 before the first comparison
	// Differ maps each node that has diverged from the majority of the voters to the action taken. Split is true if no
	// majority agrees.
	Differ map[string]string `json:"differ,omitempty"`
	Split  bool              `json:"split,omitempty"`
	// Missing are the nodes that did not take part.
	Missing []string `json:"missing,omitempty"`
	// Replaced maps the nodes that this leader has resynced to the time of the resync.
	Replaced map[string]fsm.Time `json:"replaced,omitempty"`
}

// Values of StateCheck.Differ.
const (
	StateFound     = "found"     // no action has been taken yet; below Level2 none is ever taken
	StateReplacing = "replacing" // the node is resyncing from the leader
	StateAgain     = "again"     // the node diverged again soon after a resync; it neither votes nor serves traffic
)

// NodeSummary summarises a node's full inventory report.
type NodeSummary struct {
	Containers ContainerStats               `json:"containers"`
	Zombies    map[inventory.ZombieKind]int `json:"strays,omitempty"`
	Disk       inventory.Disk               `json:"disk"`
	Engine     string                       `json:"engine,omitempty"`      // why the Docker engine cannot be used
	EngineDown fsm.Millis                   `json:"engine_down,omitempty"` // how long the engine has been unusable, as observed by the leader
	Damaged    int                          `json:"damaged,omitempty"`     // blobs that do not match their digest
	Unserved   []inventory.Unserved         `json:"unserved,omitempty"`    // ingress addresses that another process holds
	Network    *inventory.Network           `json:"network,omitempty"`     // nil while no project uses the project network
	VerifiedAt fsm.Time                     `json:"verified_at,omitzero"`  // when the node last verified all its blobs for the current leader

	// Strays is the same map as Zombies in decoded values. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays map[inventory.ZombieKind]int `json:"-"`
}

// Summarise returns the summary of a report.
func Summarise(r inventory.Report) NodeSummary {
	r = withoutDeprecated(r)
	out := NodeSummary{Zombies: map[inventory.ZombieKind]int{}, Disk: r.Disk, Engine: r.Engine, Damaged: len(r.Damaged), Unserved: r.Unserved, Network: r.Network}
	for _, h := range r.Holdings {
		if h.Container != nil {
			out.Containers.count(h.Container)
		}
	}
	for _, s := range r.Zombies {
		out.Zombies[s.Kind]++
	}
	out.Strays = out.Zombies
	return out
}

// Stats is the response to GET /api/monitoring/stats. A value that could not be obtained is null, never 0.
type Stats struct {
	Leader      string                   `json:"leader"`
	Term        uint64                   `json:"term"`
	Lag         map[string]uint64        `json:"lag"`        // log entries behind, by node; unreachable nodes are omitted
	Containers  *ContainerStats          `json:"containers"` // null if the leader is unreachable
	Zombies     map[string]int           `json:"zombies"`    // orphaned resources by kind; null if the leader is unreachable
	Projects    map[fsm.HealthStatus]int `json:"projects"`   // live projects, by health
	Deployments DeploymentStats          `json:"deployments"`
	Repairs     map[fsm.RepairKind]int   `json:"repairs"` // completed repairs that are still in the state
	Pass        *PassInfo                `json:"pass"`    // null if the leader is unreachable
	Mirror      *MirrorStatus            `json:"mirror"`  // null if there is no mirror or the leader is unreachable
	// Silent maps the nodes whose containers and orphans are not counted to the reason.
	Silent map[string]string `json:"silent,omitempty"`
	// Unknown is the reason why the leader is unreachable.
	Unknown string `json:"unknown,omitempty"`
}

// ContainerStats counts containers, including the projects' static file servers. A container that is starting, or has no
// health status yet, is counted only in the total.
type ContainerStats struct {
	Total     int `json:"total"`
	Healthy   int `json:"healthy"`
	Unhealthy int `json:"unhealthy"`
	Stopped   int `json:"stopped"`
	Restarts  int `json:"restarts"`
}

func (c *ContainerStats) count(one *inventory.Container) {
	c.Total++
	c.Restarts += one.Restarts
	switch {
	case one.State != "running" && one.State != "restarting":
		c.Stopped++
	case one.Health == fsm.HealthHealthy:
		c.Healthy++
	case one.Health == fsm.HealthUnhealthy:
		c.Unhealthy++
	}
}

// Add adds the counts of o to c.
func (c *ContainerStats) Add(o ContainerStats) {
	c.Total += o.Total
	c.Healthy += o.Healthy
	c.Unhealthy += o.Unhealthy
	c.Stopped += o.Stopped
	c.Restarts += o.Restarts
}

// DeploymentStats counts deployments.
type DeploymentStats struct {
	Stuck    *int               `json:"stuck"` // null if the leader is unreachable
	ByPhase  map[fsm.Phase]int  `json:"by_phase"`
	ByStatus map[fsm.Status]int `json:"by_status"`
	LastHour OutcomeStats       `json:"last_hour"`
	LastDay  OutcomeStats       `json:"last_day"`
}

// OutcomeStats counts the deployments that finished in a period, by log time. It excludes cancelled deployments and
// those no longer in the state.
type OutcomeStats struct {
	Succeeded    int        `json:"succeeded"`
	Failed       int        `json:"failed"`
	SuccessRate  float64    `json:"success_rate"`  // from 0 to 1; 1 if no deployment finished
	MeanDuration fsm.Millis `json:"mean_duration"` // average time from start to live, for successful deployments
}

// StuckDeployment is an item of GET /api/monitoring/deployments/stuck.
type StuckDeployment struct {
	Deployment string     `json:"deployment"`
	Project    string     `json:"project"`
	Phase      fsm.Phase  `json:"phase"`
	Attempt    int        `json:"attempt"`
	Nodes      []string   `json:"nodes"` // nodes with pending steps
	Idle       fsm.Millis `json:"idle"`  // time without progress or a heartbeat, as observed by the leader
	Limit      fsm.Millis `json:"limit"`
	Times      int        `json:"times"` // number of times the deployment has been stuck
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
	Object     string `json:"object"`               // digest of a blob, or container:, server:, release: or image: with its ID
	Bytes      int64  `json:"bytes,omitempty"`      // size of a blob in bytes
	Project    string `json:"project,omitempty"`    // from the resource's labels; "" for a blob
	Deployment string `json:"deployment,omitempty"` // from the resource's labels; "" for a blob
}

// LogLevel is the body of, and the response to, PUT /api/nodes/{id}/log-level.
type LogLevel struct {
	Level string     `json:"level"`         // debug, info, warn or error
	For   fsm.Millis `json:"for,omitempty"` // time until the level reverts; 0 keeps it until the node restarts
}

// StuckDeployments is the response to GET /api/monitoring/deployments/stuck.
type StuckDeployments struct {
	Items []StuckDeployment `json:"items"` // sorted by idle time, longest first
}
