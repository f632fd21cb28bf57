package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// Version is the response to GET /api/version.
type Version struct {
	Version string `json:"version"`
	Node    string `json:"node"` // ID of the responding node
	Cluster string `json:"cluster"`
	Go      string `json:"go"`
}

// Health is the response to GET /healthz and GET /readyz.
type Health struct {
	Status string `json:"status"` // always "ok"
	Node   string `json:"node"`
	// For is what the node is ready for: ForUsers or ForWrites. GET /healthz omits it.
	For string `json:"for,omitempty"`
	// Stale is how outdated the node's state may be, and Notice gives the reason. Both are omitted while the node is in
	// contact with a leader.
	Stale  fsm.Millis `json:"stale,omitempty"`
	Notice string     `json:"notice,omitempty"`
}

// The values of Health.For.
const (
	ForUsers  = "users"  // the node can serve traffic to projects
	ForWrites = "writes" // the node knows a leader and has caught up
)

// The roles of a node in the Raft group.
const (
	RoleLeader   = "leader"
	RoleFollower = "follower" // a voting member that is not the leader
	RoleLearner  = "learner"  // receives the log but does not vote
)

// Peer is a node with its Raft status and health.
type Peer struct {
	fsm.Node
	Role       string `json:"role"`
	MatchIndex uint64 `json:"match_index"` // the last log index that the node is known to have
	Lag        uint64 `json:"lag"`         // entries behind the leader
	Reachable  bool   `json:"reachable"`   // whether the responding node can reach this node
	// LogWrite is the typical latency of a write to the node's log. LogStalled is true if a write is hanging.
	LogWrite   fsm.Millis `json:"log_write"`
	LogStalled bool       `json:"log_stalled,omitempty"`
	NoVote     *NoVote    `json:"no_vote,omitempty"` // omitted if the node votes normally
	PeerHealth
}

// NoVote explains why a node does not stand for election and restricts its votes.
type NoVote struct {
	Waits []string `json:"waits,omitempty"` // nodes that have yet to confirm its history, after its data was moved or copied
	Ends  uint64   `json:"ends,omitempty"`  // last index of the node's log, if it has lost entries
	Went  uint64   `json:"went,omitempty"`  // last index of the node's log before it lost entries
}

// PeerHealth is the health of a node.
type PeerHealth struct {
	Health fsm.Condition `json:"health,omitzero"`
	Serves int           `json:"serves"` // number of live, preview and on-demand deployments
	// Containers and Disk come from the node's last report to the leader. They are omitted if unknown.
	Containers *ContainerStats `json:"containers,omitempty"`
	Disk       *inventory.Disk `json:"disk,omitempty"`
}

// ClusterStatus is the response to GET /api/cluster.
type ClusterStatus struct {
	ID     string `json:"id"`
	Node   string `json:"node"` // ID of the responding node
	Leader string `json:"leader,omitempty"`
	Term   uint64 `json:"term"`
	// LeaderSince is when the leader was elected. It is omitted if the leader is unreachable.
	LeaderSince fsm.Time `json:"leader_since,omitzero"`
	Applied     uint64   `json:"applied_index"` // log index that the responding node has applied
	Commit      uint64   `json:"commit_index"`
	// Stale is how outdated the responding node's state may be. It is omitted while the node is in contact with a
	// leader.
	Stale fsm.Millis `json:"stale,omitempty"`
	Peers []Peer     `json:"peers"` // sorted by ID
	// Upgrade reports the nodes' versions. Release 112726b omits it.
	Upgrade Upgrade `json:"upgrade,omitzero"`
	// Fence is set if the responding node is fenced.
	Fence *Fence `json:"fence,omitempty"`
	// FormerBases are earlier base domains whose hosts still redirect to the current one, newest first.
	FormerBases []fsm.FormerBase `json:"former_bases,omitempty"`
}

// Hashes is the response to GET /api/cluster/hashes: each node's state hash at one log index.
type Hashes struct {
	Index  uint64            `json:"index"`
	Equal  bool              `json:"equal"`            // all nodes responded with the same hash
	Hashes map[string]string `json:"hashes"`           // hex-encoded, by node ID
	Errors map[string]string `json:"errors,omitempty"` // why a node has no hash, by node ID
}

// Plan is the response to GET and POST /api/projects/{project}/plan: what a deployment would do if it were created now.
type Plan struct {
	Project       string           `json:"project"`
	CreateProject bool             `json:"create_project"`
	Number        uint64           `json:"number"`
	Replicas      fsm.Replicas     `json:"replicas"`
	Nodes         []string         `json:"nodes"` // nodes that the deployment is certain to run on, sorted
	Host          string           `json:"host"`  // the project's hostname
	Replaces      *PlanDeployment  `json:"replaces,omitempty"`
	Waits         []PlanDeployment `json:"waits,omitempty"`   // deployments that the new one waits for
	Cancels       []PlanDeployment `json:"cancels,omitempty"` // queued deployments that the new one would replace
	Domains       []string         `json:"domains,omitempty"` // the project's current domains
	// Restricted is true if the live deployment has access rules, which apply only to that deployment.
	Restricted bool `json:"restricted,omitempty"`
	// NodesPending says that Nodes may be incomplete, because the choice depends on the build or on an earlier deployment.
	NodesPending bool `json:"nodes_pending,omitempty"`
	// Compared says that Changes lists the differences from the live deployment. It is false in the response to
	// GET /api/projects/{project}/plan and in those of earlier versions.
	Compared bool         `json:"compared,omitempty"`
	Changes  []PlanChange `json:"changes,omitempty"`
	PlanSource
}

// PlanSource is the part of a Plan that depends on what is deployed.
type PlanSource struct {
	Source fsm.SourceType   `json:"source"`
	Kind   fsm.ArtifactKind `json:"kind,omitempty"` // "" if it depends on the source's files
	// Preview is true if the live deployment keeps serving the project.
	Preview bool `json:"preview,omitempty"`
	// Stops lists the containers that the new deployment replaces. They stop after the switch, once they have drained.
	Stops []PlanContainer `json:"stops,omitempty"`
	// StopFirst is true if the containers on the new deployment's nodes must stop before it starts, because they share
	// volumes.
	StopFirst bool `json:"stop_first,omitempty"`
	// Supposed is true if StopFirst is based on the live deployment's volumes. The new project file may list other
	// volumes, but it is read only during the build.
	Supposed bool `json:"supposed,omitempty"`
	// ImageData lists the VOLUME paths of the live image. If the new image declares them too, both share that data, so
	// the old container is stopped first (within StopGrace) unless the project allows overlap.
	ImageData []string   `json:"image_data,omitempty"`
	StopGrace fsm.Millis `json:"stop_grace,omitempty"`
	// SharesImageData says that the new image is known to declare the paths in ImageData.
	SharesImageData bool `json:"shares_image_data,omitempty"`
	// Unread is true if the project file, if there is one, is read only during the build and may cause
	// further changes.
	Unread bool `json:"unread,omitempty"`
	// LeavesData lists the VOLUME paths whose data the new deployment does not get. The data stays on its node until
	// the project is deleted.
	LeavesData []string `json:"leaves_data,omitempty"`
	// Release lists the release commands that run before the new containers start.
	Release []fsm.ReleaseCommand `json:"release,omitempty"`
	// DownAtMost is the maximum downtime caused by StopFirst. It is 0 if containers on other nodes keep serving.
	DownAtMost fsm.Millis `json:"down_at_most,omitempty"`
}

// RollbackPlan is the target and the plan of a rollback.
type RollbackPlan struct {
	Plan
	Target fsm.Deployment `json:"target"`
	// Stateful lists the services with exclusive volumes whose image would change. That requires Rollback.ConfirmStateful.
	Stateful []string `json:"stateful,omitempty"`
}

// PlanContainer is a deployment's container on a node.
type PlanContainer struct {
	Node       string `json:"node"`
	Deployment string `json:"deployment"`
	Number     uint64 `json:"number"`
}

// PlanDeployment names a deployment in a plan.
type PlanDeployment struct {
	ID     string     `json:"id"`
	Number uint64     `json:"number"`
	Label  string     `json:"label,omitempty"`
	Status fsm.Status `json:"status"`
	Nodes  []string   `json:"nodes,omitempty"`
}

// LogLine is one line of output from a deployment step or a container.
type LogLine struct {
	At      fsm.Time  `json:"at"`
	Node    string    `json:"node"`
	Phase   fsm.Phase `json:"phase,omitempty"`   // set only for the output of a deployment step
	Attempt int       `json:"attempt,omitempty"` // set only for the output of a deployment step
	Line    string    `json:"line"`
	Service string    `json:"service,omitempty"`
	// Deployment and Stream are set only in a project's logs.
	Deployment string    `json:"deployment,omitempty"`
	Stream     LogStream `json:"stream,omitempty"`
}

// LogStream is where a line of a project's logs comes from.
type LogStream string

// The values of LogStream.
const (
	StreamBuild  LogStream = "build" // output of a deployment's steps
	StreamStdout LogStream = "stdout"
	StreamStderr LogStream = "stderr"
)

// Logs is the response to GET /api/deployments/{id}/logs, oldest line first.
type Logs struct {
	Deployment string    `json:"deployment"`
	Lines      []LogLine `json:"lines"`
}

// EventType is the kind of a streamed message; it is the event name in the stream.
type EventType string

// Event types.
const (
	EventLine     EventType = "event"    // a new timeline entry, in Event
	EventProgress EventType = "progress" // the phase or progress changed
	EventEnd      EventType = "end"      // the deployment finished; a stream for this deployment closes afterwards
)

// Event is one message of an event stream. Index is its log index, from which a stream can be resumed.
type Event struct {
	Type       EventType `json:"type"`
	Index      uint64    `json:"index"`
	Project    string    `json:"project"`
	Deployment string    `json:"deployment"`
	Number     uint64    `json:"number"`
	EventState
	Event   *fsm.Event   `json:"event,omitempty"`   // set for EventLine
	Failure *fsm.Failure `json:"failure,omitempty"` // set for EventEnd
}

// EventState is the state of the deployment when the message was sent. For an EventLine, the phase, progress and
// attempt are those of the timeline entry.
type EventState struct {
	Status        fsm.Status        `json:"status,omitempty"` // empty in the EventEnd of a deleted deployment
	Phase         fsm.Phase         `json:"phase,omitempty"`
	PhaseProgress int               `json:"phase_progress"` // per cent, 0 to 100
	PhaseMetadata map[string]string `json:"phase_metadata,omitempty"`
	Attempt       int               `json:"attempt,omitempty"`
}
