package inventory

import (
	"time"

	"kontiki/fsm"
)

// ContainerState describes a Kontiki container on a node's Docker engine: an application container, or a project's
// static file server, which has no deployment. It is used only locally and is not sent to other nodes.
type ContainerState struct {
	Project    string
	Deployment string
	Container  string // container ID
	Name       string
	State      string // as the engine reports it: created, running, paused, restarting, removing, exited or dead
	Running    bool   // running, and neither paused nor restarting
	Unhealthy  bool   // the engine's health check is failing
	Starting   bool   // the engine's health check has not passed yet
	Copied     bool   // the container is briefly paused while its volumes are copied
	CutOff     bool   // running but disconnected from its network, so its port is not published, or without its MAC address
	Finished   bool   // exited, and must not be restarted; see fsm.Compose.MayFinish
	Restarts   int    // the engine's restart count
	Started    time.Time
	Image      string // image ID
	Config     string // digest of the configuration that the container was created with
	Reason     string // why the container is not running
	LastExit   string // how the container last exited, even if it is running again; "" if no exit is known
	Endpoint   string // URL at which this node reaches the container; "" if it publishes no port or is disconnected
}

// ContainerOrder is the desired state of a container. It has only the properties that can be verified by inspecting the
// container. Empty fields are unknown.
type ContainerOrder struct {
	Name   string
	Config string // configuration digest; see ContainerState.Config
	Image  string // image ID; "" for a static file server, whose configuration names the image
	// Listens reports whether the application has a port for incoming requests.
	Listens bool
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

	// Finished is set if the container has exited and must not be restarted. Health is then healthy.
	Finished bool `json:"finished,omitempty"`

	// Busy is set for an unhealthy database that may be recovering or importing data, which a restart would interrupt.
	Busy bool `json:"busy,omitempty"`

	// Retrying is set for an unhealthy container whose health check has not yet failed for all of its retries.
	Retrying bool `json:"retrying,omitempty"`

	// Judged is a copy of Health in decoded values. It is never encoded.
	//
	// Deprecated: Use Health.
	Judged fsm.HealthStatus `json:"-"`
}
