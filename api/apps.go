package api

import (
	"slices"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Project is the response to GET /api/projects/{project}.
type Project struct {
	fsm.Project
	// Rollback is the rollback in progress, if any. Nothing that it needs is garbage-collected.
	Rollback *RollbackAtWork `json:"rollback,omitempty"`
}

// RollbackAtWork is a queued or running rollback.
type RollbackAtWork struct {
	Deployment string     `json:"deployment"` // ID of the new deployment
	Target     string     `json:"target"`     // ID of the deployment whose artifact and spec it reuses
	Status     fsm.Status `json:"status"`     // queued or running
	Automatic  bool       `json:"automatic,omitempty"`
}

// EnvNames is the response to GET and PATCH /api/projects/{project}/env. It never contains values.
type EnvNames struct {
	Items []EnvName `json:"items"` // sorted by name
	// Removed lists recently removed variables.
	Removed []EnvName `json:"removed,omitempty"`
	// Deployment lists the variables that only the live deployment has, such as those from its project file.
	Deployment []EnvName `json:"deployment,omitempty"`
	// Warnings point out likely mistakes in an uploaded variables file.
	Warnings []string `json:"warnings,omitempty"`
}

// Pending reports whether any change is not live yet.
func (e EnvNames) Pending() bool {
	pending := func(v EnvName) bool { return v.Pending }
	return slices.ContainsFunc(e.Items, pending) || slices.ContainsFunc(e.Removed, pending)
}

// EnvName is a variable of a project's environment.
type EnvName struct {
	Name string `json:"name"`
	Key  string `json:"key"` // ID of the key that encrypts the value; "" if the variable was removed
	// By and At record who last changed the variable, and when. They are omitted for changes made before the
	// cluster tracked this.
	By string   `json:"by,omitempty"`
	At fsm.Time `json:"at,omitzero"`
	// Pending is true if the live deployment does not have the change yet.
	Pending bool `json:"pending,omitempty"`
}

// Hook is the response to GET /api/projects/{project}/hook. It omits the secret.
type Hook struct {
	Path     string   `json:"path"` // path of the URL to enter on the git server
	Git      fsm.Git  `json:"git"`
	Branches []string `json:"branches,omitempty"`
	Key      string   `json:"key"` // ID of the key that encrypts the secret

	Environment string `json:"environment,omitempty"` // the project file environment that push deployments use
}

// HookAnswer is the response to POST /hooks/{project}. With status 202 it names the deployment, and Ignored is set if
// the deployment already existed. With status 200, Ignored explains why nothing was deployed.
type HookAnswer struct {
	Deployment string `json:"deployment,omitempty"`
	Ignored    string `json:"ignored,omitempty"`
}

// SecretsRotated is the response to POST /api/secrets/rotate.
type SecretsRotated struct {
	Key      string `json:"key"`      // ID of the new key
	Resealed int    `json:"resealed"` // number of values that were re-encrypted
}

// Garbage is the response to GET and POST /api/gc. Items lists the deployments that would be, or were, collected. The
// other fields list what the leader removes automatically, and are set only by GET.
type Garbage struct {
	Items []Collected  `json:"items"`           // sorted by project, then newest first
	Blobs []UnusedBlob `json:"blobs,omitempty"` // sorted by digest
	// Zombies counts orphaned resources by node and kind, from each node's last report.
	Zombies map[string]map[inventory.ZombieKind]int `json:"strays,omitempty"`
	// Unknown is the reason why Zombies is unavailable, or "".
	Unknown string `json:"unknown,omitempty"`

	// Strays is the same map as Zombies in decoded values. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays map[string]map[inventory.ZombieKind]int `json:"-"`
}

// UnusedBlob is a blob that is not needed by any deployment that can still be served.
type UnusedBlob struct {
	Digest string   `json:"digest"`
	Size   int64    `json:"size"`
	Nodes  []string `json:"nodes"` // nodes that store the blob
}

// Collected is a deployment whose artifact is removed by retention.
type Collected struct {
	Deployment string           `json:"deployment"`
	Project    string           `json:"project"`
	Number     uint64           `json:"number"`
	Status     fsm.Status       `json:"status"`
	Kind       fsm.ArtifactKind `json:"kind,omitempty"`
	Bytes      int64            `json:"bytes"`           // size of the release or image on each node
	Nodes      []string         `json:"nodes,omitempty"` // nodes that have the artifact
	Reason     string           `json:"reason"`
}

// ProjectLogs is the response to GET /api/projects/{project}/logs.
type ProjectLogs struct {
	Project string    `json:"project"`
	Lines   []LogLine `json:"lines"`
	// Cursor resumes after these lines. Each line is delivered exactly once, in its node's order, even if timestamps
	// are equal. A line can be skipped only if its node's clock is set back by ten minutes or more.
	Cursor string `json:"cursor"`
	// More is true if more lines are available now.
	More bool `json:"more,omitempty"`
	// Silent maps unreachable nodes to the reason. The cursor does not advance for them, so their lines arrive later.
	Silent map[string]string `json:"silent,omitempty"`
}

// EventLog is the event type of a line in a log stream. The event's id is the cursor after that line.
const EventLog EventType = "log"

// EventSilent is the event type that reports unreachable nodes. Its data maps each node to the reason.
const EventSilent EventType = "silent"
