package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// MonitoringHealth answers GET /api/monitoring/health: one word for an alerting system, and why it is that.
type MonitoringHealth struct {
	Status string    `json:"status"` // ok, degraded or critical: as the worst alert
	Alerts []Alert   `json:"alerts"` // the worst first
	Leader string    `json:"leader,omitempty"`
	Nodes  []Peer    `json:"nodes"`
	Pass   *PassInfo `json:"pass"` // null when the leader cannot be asked
	// Backup says how the backups are that the cluster makes by itself; it is left out before there are any, or a schedule for them.
	Backup *BackupSummary `json:"backup,omitempty"`
	// Unknown is why the leader could not be asked: what only it knows is not in the alerts then.
	Unknown string `json:"unknown,omitempty"`
}

// The words of MonitoringHealth.Status.
const (
	HealthOK       = "ok"
	HealthDegraded = "degraded"
	HealthCritical = "critical"
)

// The severities of alerts. What is for information only leaves the status ok.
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
	Project  string `json:"project,omitempty"` // that it is about; "" for the cluster
	Message  string `json:"message"`
	Hint     string `json:"hint,omitempty"`
	// BeganAt is when it became an alert of the state; 0 for one that has just begun, and below level 6.
	BeganAt fsm.Time `json:"began_at,omitzero"`
	// Silenced is until when nobody is told of it; 0 when it is not silenced.
	Silenced fsm.Time `json:"silenced_until,omitzero"`
}

// PassInfo is how the leader's last full pass went.
type PassInfo struct {
	At       fsm.Time   `json:"at,omitzero"`
	Took     fsm.Millis `json:"took"`
	Deep     fsm.Time   `json:"deep_at,omitzero"`
	Passes   uint64     `json:"passes"` // by this leader
	Commands uint64     `json:"commands"`
	Errors   []string   `json:"errors,omitempty"` // of the last one: nodes that could not be asked
}

// LeaderStatus is the leader's own account of its work. It goes from node to node and is no answer to users.
type LeaderStatus struct {
	Leader   string                 `json:"leader"`
	Term     uint64                 `json:"term"`
	Since    fsm.Time               `json:"since,omitzero"` // when it began to lead; missing from an earlier version
	Pass     PassInfo               `json:"pass"`
	Stuck    int                    `json:"stuck"`              // deployments that are now
	Nodes    map[string]NodeSummary `json:"nodes"`              // of the newest report of each node on all its projects
	Draining map[string]fsm.Millis  `json:"draining,omitempty"` // for how long nodes have been, as the leader saw it
	Silent   map[string]string      `json:"silent,omitempty"`   // nodes without such a report, or with an old one, and why
	Mirror   *MirrorStatus          `json:"mirror,omitempty"`   // nil when it is not configured with one
	States   *StateCheck            `json:"states,omitempty"`   // nil from an earlier version
	Clocks   map[string]fsm.Millis  `json:"clocks,omitempty"`   // by how much those of the other nodes are ahead of the leader's
	Former   []FormerNode           `json:"former,omitempty"`   // nodes that a recovery removed
}

// StateCheck is what came of the leader's last comparison of the nodes' states.
type StateCheck struct {
	Index uint64 `json:"index"` // of the log; 0 before the first one
	// Differ are nodes whose state is not that of a majority of the voters, with what is done about it, and Split says that no
	// majority has the same.
	Differ map[string]string `json:"differ,omitempty"`
	Split  bool              `json:"split,omitempty"`
	// Missing are the nodes that did not take part.
	Missing []string `json:"missing,omitempty"`
	// Replaced are nodes that were given the others' state by this leader, and when.
	Replaced map[string]fsm.Time `json:"replaced,omitempty"`
}

// What is done about a node whose state differs.
const (
	StateFound     = "found"     // nothing yet, or nothing at all below Level2
	StateReplacing = "replacing" // it is given the others' state
	StateAgain     = "again"     // that was done not long ago: it has no vote and takes no users
)

// NodeSummary is the sum of a node's report on all its projects.
type NodeSummary struct {
	Containers ContainerStats               `json:"containers"`
	Zombies    map[inventory.ZombieKind]int `json:"strays,omitempty"`
	Disk       inventory.Disk               `json:"disk"`
	Engine     string                       `json:"engine,omitempty"`      // why the Docker engine cannot be used
	EngineDown fsm.Millis                   `json:"engine_down,omitempty"` // for how long, as the leader has seen it
	Damaged    int                          `json:"damaged,omitempty"`     // blobs that are not what their digests say
	Unserved   []inventory.Unserved         `json:"unserved,omitempty"`    // addresses for users that another process has
	VerifiedAt fsm.Time                     `json:"verified_at,omitzero"`  // when it last verified all its blobs for this leader

	// Strays is the same map as Zombies in decoded values. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays map[inventory.ZombieKind]int `json:"-"`
}

// Summarise counts what a report has.
func Summarise(r inventory.Report) NodeSummary {
	r = withoutDeprecated(r)
	out := NodeSummary{Zombies: map[inventory.ZombieKind]int{}, Disk: r.Disk, Engine: r.Engine, Damaged: len(r.Damaged), Unserved: r.Unserved}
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

// Stats answers GET /api/monitoring/stats. What nobody could be asked for is null, never 0.
type Stats struct {
	Leader      string                   `json:"leader"`
	Term        uint64                   `json:"term"`
	Lag         map[string]uint64        `json:"lag"`        // entries, by node; one that does not answer is missing
	Containers  *ContainerStats          `json:"containers"` // null when the leader cannot be asked
	Zombies     map[string]int           `json:"zombies"`    // by kind, as the nodes said last; null when the leader cannot be asked
	Projects    map[fsm.HealthStatus]int `json:"projects"`   // that serve, by health
	Deployments DeploymentStats          `json:"deployments"`
	Repairs     map[fsm.RepairKind]int   `json:"repairs"` // done, of those the state remembers
	Pass        *PassInfo                `json:"pass"`    // null when the leader cannot be asked
	Mirror      *MirrorStatus            `json:"mirror"`  // null when there is none or the leader cannot be asked
	// Silent are the nodes whose containers and zombies are not counted, and why.
	Silent map[string]string `json:"silent,omitempty"`
	// Unknown is why the leader could not be asked.
	Unknown string `json:"unknown,omitempty"`
}

// ContainerStats counts containers, project servers among them. One that is starting, or has no health status yet, is in the
// total only.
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

// Add adds what others count.
func (c *ContainerStats) Add(o ContainerStats) {
	c.Total += o.Total
	c.Healthy += o.Healthy
	c.Unhealthy += o.Unhealthy
	c.Stopped += o.Stopped
	c.Restarts += o.Restarts
}

// DeploymentStats counts deployments.
type DeploymentStats struct {
	Stuck    *int               `json:"stuck"` // now; null when the leader cannot be asked
	ByPhase  map[fsm.Phase]int  `json:"by_phase"`
	ByStatus map[fsm.Status]int `json:"by_status"`
	LastHour OutcomeStats       `json:"last_hour"`
	LastDay  OutcomeStats       `json:"last_day"`
}

// OutcomeStats is how deployments ended in a span of time, by the log's own time. Cancelled ones are neither successes
// nor failures; those that the state has forgotten are not in it.
type OutcomeStats struct {
	Succeeded    int        `json:"succeeded"`
	Failed       int        `json:"failed"`
	SuccessRate  float64    `json:"success_rate"`  // 0 to 1; 1 when none ended
	MeanDuration fsm.Millis `json:"mean_duration"` // from start to active, of those that succeeded
}

// StuckDeployment is an item of GET /api/monitoring/deployments/stuck.
type StuckDeployment struct {
	Deployment string     `json:"deployment"`
	Project    string     `json:"project"`
	Phase      fsm.Phase  `json:"phase"`
	Attempt    int        `json:"attempt"`
	Nodes      []string   `json:"nodes"` // whose steps are open
	Idle       fsm.Millis `json:"idle"`  // without progress or heartbeat, as the leader saw it
	Limit      fsm.Millis `json:"limit"`
	Times      int        `json:"times"` // how often it was found stuck
}

// Pass answers POST /api/monitoring/reconcile/trigger: what a full pass found and what it ordered, or would order.
type Pass struct {
	DryRun   bool                        `json:"dry_run"`
	Took     fsm.Millis                  `json:"took"`
	Commands []PlannedCommand            `json:"commands"`
	Held     []HeldRemoval               `json:"held,omitempty"`   // what waits for an operator's word
	Reports  map[string]inventory.Report `json:"reports"`          // by node
	Silent   map[string]string           `json:"silent,omitempty"` // nodes that could not be asked, and why
}

// PlannedCommand is one decision, for people.
type PlannedCommand struct {
	Kind   fsm.Kind `json:"kind"`
	What   string   `json:"what"`
	Reason string   `json:"reason,omitempty"`
}

// HeldRemoval is something on a node that the state has no reason for. It stays until an operator confirms its removal.
type HeldRemoval struct {
	Node       string `json:"node"`
	Object     string `json:"object"`               // digest of a blob, or container:, server:, release: or image: with its ID
	Bytes      int64  `json:"bytes,omitempty"`      // of a blob
	Project    string `json:"project,omitempty"`    // that it says it is of; "" for a blob
	Deployment string `json:"deployment,omitempty"` // the same
}

// LogLevel is the body of PUT /api/nodes/{id}/log-level and its answer.
type LogLevel struct {
	Level string     `json:"level"`         // debug, info, warn or error
	For   fsm.Millis `json:"for,omitempty"` // then it goes back; 0 for until the node is started again
}

// StuckDeployments answers GET /api/monitoring/deployments/stuck.
type StuckDeployments struct {
	Items []StuckDeployment `json:"items"` // the longest idle first
}
