package api

import (
	"slices"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Project answers GET /api/projects/{project}.
type Project struct {
	fsm.Project
	// Rollback is the rollback at work; while it is, nothing that it needs is collected.
	Rollback *RollbackAtWork `json:"rollback,omitempty"`
}

// RollbackAtWork is a rollback that has not come to its end.
type RollbackAtWork struct {
	Deployment string     `json:"deployment"` // ID of the new deployment
	Target     string     `json:"target"`     // ID of the one whose artifact and spec it has
	Status     fsm.Status `json:"status"`     // queued or running
	Automatic  bool       `json:"automatic,omitempty"`
}

// EnvNames answers GET and PATCH /api/projects/{project}/env: values are never answered.
type EnvNames struct {
	Items []EnvName `json:"items"` // by name
	// Removed are those that were removed lately.
	Removed []EnvName `json:"removed,omitempty"`
	// Deployment are the variables that the live deployment has and the project has not, such as those of its project file.
	Deployment []EnvName `json:"deployment,omitempty"`
	// Warnings say what a file of variables probably means otherwise.
	Warnings []string `json:"warnings,omitempty"`
}

// Pending reports whether the version that serves lacks a change.
func (e EnvNames) Pending() bool {
	pending := func(v EnvName) bool { return v.Pending }
	return slices.ContainsFunc(e.Items, pending) || slices.ContainsFunc(e.Removed, pending)
}

// EnvName is a variable of a project's environment.
type EnvName struct {
	Name string `json:"name"`
	Key  string `json:"key"` // ID of the key that its value is sealed with; "" for one that was removed
	// By and At say who changed it last, and when; they are missing for what was changed before the cluster kept that.
	By string   `json:"by,omitempty"`
	At fsm.Time `json:"at,omitzero"`
	// Pending says that the version that serves does not have the change yet.
	Pending bool `json:"pending,omitempty"`
}

// Hook answers GET /api/projects/{project}/hook, without the secret.
type Hook struct {
	Path     string   `json:"path"` // of the URL to enter at the git server
	Git      fsm.Git  `json:"git"`
	Branches []string `json:"branches,omitempty"`
	Key      string   `json:"key"` // ID of the key that the secret is sealed with

	Environment string `json:"environment,omitempty"` // overlay of the project file that pushes use
}

// HookAnswer answers POST /hooks/{project}: with status 202 the deployment of what was pushed, with 200 why there is none. When it
// was there before, Ignored says so.
type HookAnswer struct {
	Deployment string `json:"deployment,omitempty"`
	Ignored    string `json:"ignored,omitempty"`
}

// SecretsRotated answers POST /api/secrets/rotate.
type SecretsRotated struct {
	Key      string `json:"key"`      // ID of the new key
	Resealed int    `json:"resealed"` // values that were sealed anew
}

// Garbage answers GET and POST /api/gc: what retention would collect now, and what it was made to collect. The rest is what
// the leader removes by itself anyway, and only GET tells.
type Garbage struct {
	Items []Collected  `json:"items"`           // by project, then newest first
	Blobs []UnusedBlob `json:"blobs,omitempty"` // by digest
	// Zombies counts by node and kind, as each node last told the leader.
	Zombies map[string]map[inventory.ZombieKind]int `json:"strays,omitempty"`
	// Unknown says why nothing is known of zombies; "" when it is.
	Unknown string `json:"unknown,omitempty"`

	// Strays is the same map as Zombies in decoded values. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays map[string]map[inventory.ZombieKind]int `json:"-"`
}

// UnusedBlob is content that no deployment refers to which may still come to serve.
type UnusedBlob struct {
	Digest string   `json:"digest"`
	Size   int64    `json:"size"`
	Nodes  []string `json:"nodes"` // that hold it
}

// Collected is a deployment whose artifact retention takes.
type Collected struct {
	Deployment string           `json:"deployment"`
	Project    string           `json:"project"`
	Number     uint64           `json:"number"`
	Status     fsm.Status       `json:"status"`
	Kind       fsm.ArtifactKind `json:"kind,omitempty"`
	Bytes      int64            `json:"bytes"`           // of the release or the image, on each of the nodes
	Nodes      []string         `json:"nodes,omitempty"` // that have it
	Reason     string           `json:"reason"`
}

// ProjectLogs answers GET /api/projects/{project}/logs.
type ProjectLogs struct {
	Project string    `json:"project"`
	Lines   []LogLine `json:"lines"`
	// Cursor asks for what follows. Every line of every node is told once, in the order its node has it: a cursor has the
	// places of the streams that have written lately, so lines of the same instant are neither lost nor told twice. Only
	// what a node stamps ten minutes earlier than a line before, because its clock was set back, may be passed over.
	Cursor string `json:"cursor"`
	// More says that there are more lines already.
	More bool `json:"more,omitempty"`
	// Silent are the nodes that could not be asked, and why; the cursor stays before their lines, which come late then.
	Silent map[string]string `json:"silent,omitempty"`
}

// EventLog is the event name of a line in a stream of logs; the event's id is the cursor behind the line.
const EventLog EventType = "log"

// EventSilent is the event name of a note that nodes cannot be asked at the moment; the data is an object of node and
// reason.
const EventSilent EventType = "silent"
