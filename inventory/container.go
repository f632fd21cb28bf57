package inventory

import "time"

// ContainerState is a container of ours as a node's engine has it: of an application, or of a project's server, which has
// no deployment. It is what the node goes by, and does not leave it.
type ContainerState struct {
	Project    string
	Deployment string
	Container  string // ID
	Name       string
	State      string // the engine's: created, running, paused, restarting, removing, exited or dead
	Running    bool   // neither paused nor about to be started again
	Unhealthy  bool   // by the engine's own health check
	Starting   bool   // by the same: it has not passed yet
	Copied     bool   // it is paused for a moment, while its volumes are copied
	CutOff     bool   // it runs and should publish a port, and has none: it was taken from its network
	Restarts   int    // by the engine
	Started    time.Time
	Image      string // ID
	Config     string // digest of what it was made from
	Reason     string // why it does not run
	LastExit   string // how it last exited, also when it runs again; "" when no exit is known
	Endpoint   string // URL for this node, "" when it publishes no port or was cut off from its network
}

// ContainerOrder is what a container was ordered to be, as far as it can be told by looking at one; what is empty is not
// known.
type ContainerOrder struct {
	Name   string
	Config string // as in ContainerState
	Image  string // ID; "" for a server, whose configuration names it
	// Listens says that an application has a port for its users.
	Listens bool
}
