package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// Version answers GET /api/version.
type Version struct {
	Version string `json:"version"`
	Node    string `json:"node"` // ID of the node that answers
	Cluster string `json:"cluster"`
	Go      string `json:"go"`
}

// Health answers GET /healthz and GET /readyz.
type Health struct {
	Status string `json:"status"` // ok
	Node   string `json:"node"`
	// For is what the node is ready for: ForUsers or ForWrites. GET /healthz does not say.
	For string `json:"for,omitempty"`
	// Stale is how old the node's state may be, and Notice why; missing while a leader confirms it.
	Stale  fsm.Millis `json:"stale,omitempty"`
	Notice string     `json:"notice,omitempty"`
}

// What a node can be ready for.
const (
	ForUsers  = "users"  // it serves what is deployed
	ForWrites = "writes" // it knows a leader and has caught up
)

// The roles of a node in the Raft group.
const (
	RoleLeader   = "leader"
	RoleFollower = "follower" // votes
	RoleLearner  = "learner"  // gets the log, does not vote (yet)
)

// Peer is a node and how it stands in the Raft group.
type Peer struct {
	fsm.Node
	Role       string `json:"role"`
	MatchIndex uint64 `json:"match_index"` // the last log index it is known to have
	Lag        uint64 `json:"lag"`         // entries behind the leader
	Reachable  bool   `json:"reachable"`   // from the node that answers
	// LogWrite is what a write to the node's log takes, typically, and LogStalled says that one does not end.
	LogWrite   fsm.Millis `json:"log_write"`
	LogStalled bool       `json:"log_stalled,omitempty"`
	NoVote     *NoVote    `json:"no_vote,omitempty"` // missing for a node that votes as ever
	PeerHealth
}

// NoVote says why a node stands for no election and votes at most for some.
type NoVote struct {
	Waits []string `json:"waits,omitempty"` // nodes that have not said yet what they know of it, where its files were moved or copied
	Ends  uint64   `json:"ends,omitempty"`  // index at which its log ends, where that went on before
	Went  uint64   `json:"went,omitempty"`  // and to where it went
}

// PeerHealth is how a node is.
type PeerHealth struct {
	Health fsm.Condition `json:"health,omitzero"`
	Serves int           `json:"serves"` // active deployments, previews and releases on demand
	// Containers and Disk are what the node told the leader last; missing when that is not known.
	Containers *ContainerStats `json:"containers,omitempty"`
	Disk       *inventory.Disk `json:"disk,omitempty"`
}

// ClusterStatus answers GET /api/cluster.
type ClusterStatus struct {
	ID     string `json:"id"`
	Node   string `json:"node"` // ID of the node that answers
	Leader string `json:"leader,omitempty"`
	Term   uint64 `json:"term"`
	// LeaderSince is when the leader began to lead; missing when it cannot be asked.
	LeaderSince fsm.Time `json:"leader_since,omitzero"`
	Applied     uint64   `json:"applied_index"` // on the node that answers
	Commit      uint64   `json:"commit_index"`
	// Stale is how old that node's state may be; missing while a leader confirms it.
	Stale fsm.Millis `json:"stale,omitempty"`
	Peers []Peer     `json:"peers"` // sorted by ID
	// Upgrade says which versions the nodes run; an answer of commit 112726b has none.
	Upgrade Upgrade `json:"upgrade,omitzero"`
	// Fence is set if the responding node is fenced.
	Fence *Fence `json:"fence,omitempty"`
	// FormerBases are base domains of before whose hosts still lead to those of the present one, the newest first.
	FormerBases []fsm.FormerBase `json:"former_bases,omitempty"`
}

// Hashes answers GET /api/cluster/hashes: what each node's state was at one log index.
type Hashes struct {
	Index  uint64            `json:"index"`
	Equal  bool              `json:"equal"`            // all nodes answered, and with the same hash
	Hashes map[string]string `json:"hashes"`           // node ID to hex
	Errors map[string]string `json:"errors,omitempty"` // node ID to why it has no hash
}

// Plan answers GET and POST /api/projects/{project}/plan: what a deployment would do if it were made now.
type Plan struct {
	Project       string           `json:"project"`
	CreateProject bool             `json:"create_project"`
	Number        uint64           `json:"number"`
	Replicas      fsm.Replicas     `json:"replicas"`
	Nodes         []string         `json:"nodes"` // that it is certain to run on, sorted
	Host          string           `json:"host"`  // under which ingress serves the project
	Replaces      *PlanDeployment  `json:"replaces,omitempty"`
	Waits         []PlanDeployment `json:"waits,omitempty"`   // runs now: the new one waits for it
	Cancels       []PlanDeployment `json:"cancels,omitempty"` // queued ones the new one would replace
	Domains       []string         `json:"domains,omitempty"` // that the project answers to now
	// Restricted says that the active version has rules of access. They end with it.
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
	Kind   fsm.ArtifactKind `json:"kind,omitempty"` // "" when only the tree can tell
	// Preview says that the project goes on being served by what serves it now.
	Preview bool `json:"preview,omitempty"`
	// Stops are the containers that the new version puts out of service: after the switch, once they have drained.
	Stops []PlanContainer `json:"stops,omitempty"`
	// StopFirst says that those on the new version's nodes are stopped before it is started, because of the volumes they
	// share.
	StopFirst bool `json:"stop_first,omitempty"`
	// Supposed says that StopFirst is as it would be for the version that serves: the new one's project file, which may name
	// other volumes or none, is read by the node that builds.
	Supposed bool `json:"supposed,omitempty"`
	// ImageData are the paths in which the image of the version that serves keeps data. When the new one's does too, both have them:
	// that is why the old container is stopped first, which takes StopGrace at most, unless the project says that they may overlap.
	ImageData []string   `json:"image_data,omitempty"`
	StopGrace fsm.Millis `json:"stop_grace,omitempty"`
	// SharesImageData says that the new image is known to declare the paths in ImageData.
	SharesImageData bool `json:"shares_image_data,omitempty"`
	// Unread says that the project file, if there is one, is read during the build and may change more.
	Unread bool `json:"unread,omitempty"`
	// LeavesData are such paths whose data the new version does not get: they stay on their node until the project goes.
	LeavesData []string `json:"leaves_data,omitempty"`
	// DownAtMost is for how long the project may not be served because of that; 0 when containers elsewhere go on.
	DownAtMost fsm.Millis `json:"down_at_most,omitempty"`
}

// RollbackPlan says what a rollback would go back to, and what it would do if it were ordered now.
type RollbackPlan struct {
	Plan
	Target fsm.Deployment `json:"target"`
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

// LogLine is one line of a step's log, or one that a container wrote.
type LogLine struct {
	At      fsm.Time  `json:"at"`
	Node    string    `json:"node"`
	Phase   fsm.Phase `json:"phase,omitempty"`   // of a step
	Attempt int       `json:"attempt,omitempty"` // of a step
	Line    string    `json:"line"`
	// Deployment and Stream are in a project's logs only.
	Deployment string    `json:"deployment,omitempty"`
	Stream     LogStream `json:"stream,omitempty"`
}

// LogStream is where a line of a project's logs comes from.
type LogStream string

// The streams.
const (
	StreamBuild  LogStream = "build" // a deployment's steps
	StreamStdout LogStream = "stdout"
	StreamStderr LogStream = "stderr"
)

// Logs answers GET /api/deployments/{id}/logs, oldest line first.
type Logs struct {
	Deployment string    `json:"deployment"`
	Lines      []LogLine `json:"lines"`
}

// EventType is the kind of a streamed message; it is the event name in the stream.
type EventType string

// The messages of a stream.
const (
	EventLine     EventType = "event"    // a new line of the timeline, in Event
	EventProgress EventType = "progress" // phase or progress have changed
	EventEnd      EventType = "end"      // the deployment has come to its end; its own stream closes after it
)

// Event is one message of a stream of events. Its place in the log, where a stream resumes, is Index.
type Event struct {
	Type       EventType `json:"type"`
	Index      uint64    `json:"index"`
	Project    string    `json:"project"`
	Deployment string    `json:"deployment"`
	Number     uint64    `json:"number"`
	EventState
	Event   *fsm.Event   `json:"event,omitempty"`   // of an EventLine
	Failure *fsm.Failure `json:"failure,omitempty"` // of an EventEnd
}

// EventState is where the deployment is: phase, progress and attempt of a line are those of the line, all else is as
// of when the message was sent.
type EventState struct {
	Status        fsm.Status        `json:"status,omitempty"` // empty in the end of a deployment that was deleted
	Phase         fsm.Phase         `json:"phase,omitempty"`
	PhaseProgress int               `json:"phase_progress"` // per cent, 0 to 100
	PhaseMetadata map[string]string `json:"phase_metadata,omitempty"`
	Attempt       int               `json:"attempt,omitempty"`
}
