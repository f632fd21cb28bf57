// Package inventory has the shapes of what a node says it really has, for the leader to compare with the committed state, and
// of what its engine has, for the node to say it from.
// It is an account, not state: nothing of it is replicated, and what it does not mention is not known.
//
// It holds plain data only: values may be shared as long as nobody changes them.
package inventory

import "kontiki/fsm"

// Query is what a node is asked for.
type Query struct {
	Projects []string `json:"projects,omitempty"` // none means all
	Deep     bool     `json:"deep,omitempty"`     // compare releases with their manifests byte by byte, and blobs with their digests
}

// Report is one node's account, of some projects or of all.
type Report struct {
	Projects []string  `json:"projects,omitempty"` // that were looked at; none means all
	Holdings []Holding `json:"holdings"`
	Zombies  []Zombie  `json:"strays,omitempty"`
	Disk     Disk      `json:"disk"`
	Engine   string    `json:"engine,omitempty"` // why the Docker engine cannot be used; "" when it can, or there is none
	Deep     bool      `json:"deep,omitempty"`   // releases were compared with their manifests byte by byte, and blobs with their digests
	Damaged  []string  `json:"damaged,omitempty"`
	// Unserved is where the node should serve users, and another process has the port.
	Unserved []Unserved `json:"unserved,omitempty"`

	// Strays is a copy of Zombies in decoded values. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays []Stray `json:"-"`
}

// Unserved is an address at which a node serves no users.
type Unserved struct {
	Scheme  string `json:"scheme"`  // http or https
	Address string `json:"address"` // host:port, as the node is configured
}

// Holding is what a node has of a project whose active deployment it is to serve. Of a container Release, Current and
// Webroot are true.
type Holding struct {
	Project    string     `json:"project"`
	Deployment string     `json:"deployment"` // the one that was active when the node looked
	Release    bool       `json:"release"`    // its directory is there, and as its manifest says
	Current    bool       `json:"current"`    // the project's current link names it
	Webroot    bool       `json:"webroot"`    // the project's webroot link is right
	Server     bool       `json:"server"`     // the project's server, or its container, is healthy or starting
	Container  *Container `json:"container,omitempty"`
}

// Container is the container of a Holding, of an application or of a project's server.
type Container struct {
	ID       string           `json:"id"`
	Name     string           `json:"name"`
	State    string           `json:"state"` // the engine's: created, running, paused, restarting, removing, exited or dead; missing
	Health   fsm.HealthStatus `json:"judged"`
	Restarts int              `json:"restarts"` // by the engine
	Image    string           `json:"image"`    // ID
	AsSpec   bool             `json:"as_spec"`  // image, configuration and name are those that were ordered
	Reason   string           `json:"reason,omitempty"`
	Ports    []string         `json:"ports,omitempty"`
	// StartedAt is its last start, by the engine's clock.
	StartedAt fsm.Time `json:"started_at,omitzero"`
	// LastExit describes how it last exited, also when it runs again.
	LastExit string `json:"last_exit,omitempty"`

	// Judged is a copy of Health in decoded values. It is never encoded.
	//
	// Deprecated: Use Health.
	Judged fsm.HealthStatus `json:"-"`
}

// ZombieKind is what a zombie is.
type ZombieKind string

// The kinds of zombies.
const (
	ZombieContainer ZombieKind = "container" // of an application that is not to run here, or that has another container
	ZombieServer    ZombieKind = "server"    // of a project the node serves nothing of
	ZombieRelease   ZombieKind = "release"   // directory of a deployment the state does not know here
	ZombieBuild     ZombieKind = "build"     // container or image a build has left
	ZombieImage     ZombieKind = "image"     // ours, of a deployment the state does not know any more
)

// Zombie is something with Kontiki's labels that has no place in the committed state.
type Zombie struct {
	Kind       ZombieKind `json:"kind"`
	ID         string     `json:"id"` // container or image ID, or the deployment of a release
	Project    string     `json:"project,omitempty"`
	Deployment string     `json:"deployment,omitempty"`
	Also       []string   `json:"also,omitempty"` // what else the cluster may know an image by; see fsm.ImageRef
}

// Disk is the room where the node's data is, in bytes.
type Disk struct {
	Free  int64 `json:"free"`
	Total int64 `json:"total"`
}

// Hint is a node's word to its leader that something changed there.
type Hint struct {
	Node    string `json:"node"`
	Project string `json:"project,omitempty"` // "" for the node as a whole
	What    string `json:"what"`              // for the log
}
