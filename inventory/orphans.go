package inventory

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
	ID         string     `json:"id"` // container ID, image ID or, for a release, its deployment ID
	Project    string     `json:"project,omitempty"`
	Deployment string     `json:"deployment,omitempty"`
	Also       []string   `json:"also,omitempty"` // other names under which the state may refer to an image; see fsm.ImageRef
}
