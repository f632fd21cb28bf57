// Package inventory defines the reports of what actually exists on a node, which the leader compares with the committed
// state, and the descriptions of Docker resources that a node builds them from. Reports are observations and are not
// replicated. Anything that a report does not mention is unknown.
//
// The types are plain data: values may be shared as long as they are not modified.
package inventory

import "kontiki/fsm"

// Query selects what a node reports on.
type Query struct {
	Projects []string `json:"projects,omitempty"` // empty selects all projects
	Deep     bool     `json:"deep,omitempty"`     // compare releases with their manifests byte by byte, and blobs with their digests
}

// Report is one node's inventory, for some projects or for all.
type Report struct {
	Projects []string  `json:"projects,omitempty"` // the projects inspected; empty means all
	Holdings []Holding `json:"holdings"`
	Zombies  []Zombie  `json:"strays,omitempty"`
	Disk     Disk      `json:"disk"`
	Engine   string    `json:"engine,omitempty"` // why the Docker engine is unusable; "" if it works or the node has none
	Deep     bool      `json:"deep,omitempty"`   // releases were compared with their manifests byte by byte, and blobs with their digests
	Damaged  []string  `json:"damaged,omitempty"`
	// Unserved lists the ingress addresses that the node cannot listen on because another process has the port.
	Unserved []Unserved `json:"unserved,omitempty"`
	Network  *Network   `json:"network,omitempty"` // nil while no project uses the project network

	// Strays is a copy of Zombies in decoded values. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays []Stray `json:"-"`
}

// Unserved is an ingress address that a node is not listening on.
type Unserved struct {
	Scheme  string `json:"scheme"`  // http or https
	Address string `json:"address"` // host:port, as configured
}

// Holding describes a project's files and container on a node that should serve its live deployment. For a
// container deployment, Release, Current and Webroot are always true.
type Holding struct {
	Project    string     `json:"project"`
	Deployment string     `json:"deployment"` // the live deployment at the time of the inspection
	Release    bool       `json:"release"`    // the release directory exists and matches its manifest
	Current    bool       `json:"current"`    // the project's current link points to the release
	Webroot    bool       `json:"webroot"`    // the project's webroot link is correct
	Server     bool       `json:"server"`     // the project's server, or its container, is healthy or starting
	Container  *Container `json:"container,omitempty"`
}

// Container is the container of a Holding: an application, or a project's static file server.
type Container struct {
	ID       string           `json:"id"`
	Name     string           `json:"name"`
	State    string           `json:"state"` // missing, or as the engine reports it: created, running, paused, restarting, removing, exited or dead
	Health   fsm.HealthStatus `json:"judged"`
	Restarts int              `json:"restarts"` // the engine's restart count
	Image    string           `json:"image"`    // image ID
	AsSpec   bool             `json:"as_spec"`  // image, configuration and name match the desired state
	Reason   string           `json:"reason,omitempty"`
	Ports    []string         `json:"ports,omitempty"`
	// StartedAt is when the container last started, by the engine's clock.
	StartedAt fsm.Time `json:"started_at,omitzero"`
	// LastExit describes how the container last exited, even if it is running again.
	LastExit string `json:"last_exit,omitempty"`

	// Judged is a copy of Health in decoded values. It is never encoded.
	//
	// Deprecated: Use Health.
	Judged fsm.HealthStatus `json:"-"`
}

// ZombieKind is the type of an orphaned resource.
type ZombieKind string

// The kinds of orphaned resources.
const (
	ZombieContainer ZombieKind = "container" // an application container that should not run here, or is a duplicate
	ZombieServer    ZombieKind = "server"    // the server of a project that the node does not serve
	ZombieRelease   ZombieKind = "release"   // the directory of a deployment that is not placed on this node
	ZombieBuild     ZombieKind = "build"     // a container or image left behind by a build
	ZombieImage     ZombieKind = "image"     // a Kontiki image whose deployment is no longer in the state
)

// Zombie is an orphan: a resource that Kontiki created but that the committed state does not account for.
type Zombie struct {
	Kind       ZombieKind `json:"kind"`
	ID         string     `json:"id"` // container or image ID, or the deployment of a release
	Project    string     `json:"project,omitempty"`
	Deployment string     `json:"deployment,omitempty"`
	Also       []string   `json:"also,omitempty"` // other names that the cluster may know an image by; see fsm.ImageRef
}

// Disk is the free and total space of the file system with the node's data, in bytes.
type Disk struct {
	Free  int64 `json:"free"`
	Total int64 `json:"total"`
}

// Hint notifies the leader that something changed on a node.
type Hint struct {
	Node    string `json:"node"`
	Project string `json:"project,omitempty"` // "" for the node as a whole
	What    string `json:"what"`              // a description, for logging
}
