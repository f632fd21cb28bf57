package api

import "kontiki/fsm"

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

// ProjectLogs is the response to GET /api/projects/{project}/logs.
type ProjectLogs struct {
	Project string    `json:"project"`
	Lines   []LogLine `json:"lines"`
	// Cursor is the position after these lines, from which the next request can resume. Each line is delivered exactly once,
	// in the order in which its node wrote it, even if timestamps are equal. A line can be skipped only if its node's clock
	// is set back by ten minutes or more.
	Cursor string `json:"cursor"`
	// More is true if more lines are available now.
	More bool `json:"more,omitempty"`
	// Silent holds the error for each unreachable node, by node ID. The cursor does not advance for those nodes, so their
	// lines are returned by a later request.
	Silent map[string]string `json:"silent,omitempty"`
}

// EventLog is the event type of a line in a log stream. The event's id is the cursor after that line.
const EventLog EventType = "log"

// EventSilent is the event type that reports unreachable nodes. Its data holds the error for each node, by node ID.
const EventSilent EventType = "silent"
