package fsm

import (
	"cmp"
	"slices"
	"time"
)

// Spec describes how a deployment is run.
type Spec struct {
	Replicas Replicas          `json:"replicas"`
	Health   Health            `json:"health"`
	Env      map[string]Sealed `json:"env,omitempty"`
	// Domains are added to the project's custom domains when the deployment goes live, and replace the domains that the
	// previous deployment listed; see State.DomainsAfter. nil leaves the project's domains unchanged.
	Domains        []string  `json:"domains,omitempty"`
	Container      Container `json:"container,omitzero"`
	Build          Build     `json:"build,omitzero"`
	RollbackWindow Millis    `json:"rollback_window,omitempty"` // measured from going live; 0 disables automatic rollback
	// RollbackOnErrors also rolls back within RollbackWindow if the share of 5xx responses is clearly higher than before.
	RollbackOnErrors bool    `json:"rollback_on_errors,omitempty" level:"9"`
	Edge             Edge    `json:"edge,omitzero" level:"5"`
	Network          Network `json:"network,omitzero" level:"8"`
	// Snapshots schedules snapshots of the volumes of all services.
	Snapshots SnapshotPolicy `json:"snapshots,omitzero" level:"8"`
	// Failover restarts the services with volumes on another node if theirs is lost.
	Failover FailoverPolicy `json:"failover,omitzero" level:"8"`
	// Compose selects the application in the source. A service's own settings are in Container.Compose.
	Compose ComposeOptions `json:"compose,omitzero" level:"8"`
	Jobs    []JobSpec      `json:"jobs,omitempty" level:"8"`
	// Watch lists patterns in .gitignore syntax. A deployment from a webhook is skipped unless it changes a matching file.
	Watch []string `json:"watch,omitempty" level:"8"`
}

// Sealed is a value encrypted with the key named by Key, which every node holds. The value is omitted from JSON.
type Sealed struct {
	Key string `json:"key"`
	Box []byte `json:"-" cbor:"box"`
}

// Container configures an application's container. It is ignored for static sites.
type Container struct {
	Port      int       `json:"port,omitempty"`    // the application's TCP port; 0 for the port that the image exposes, if any
	Command   []string  `json:"command,omitempty"` // overrides the image's command
	Resources Resources `json:"resources,omitzero"`
	Volumes   []Volume  `json:"volumes,omitempty"` // sorted by path
	StopGrace Millis    `json:"stop_grace"`        // time between the stop signal and SIGKILL
	// Overlap lets the old and new containers run at the same time even though they share volumes.
	Overlap bool `json:"overlap,omitempty"`
	// Drain is how long a replaced container may take to finish its requests in flight; 0 for the default. It applies only
	// if the old and new containers may run at the same time.
	Drain Millis `json:"drain,omitempty" level:"3"`
	// ResponseTimeout is how long the application may take to start a response; 0 for the default.
	ResponseTimeout Millis  `json:"response_timeout,omitempty" level:"3"`
	Runtime         Runtime `json:"runtime,omitzero" level:"3"`
	// ImageVolumes is "" for the default behavior.
	ImageVolumes ImageVolumes `json:"image_volumes,omitempty" level:"4"`
	// Release lists the commands that run in order before the containers start. A rollback skips them.
	Release []ReleaseCommand `json:"release,omitempty" level:"8"`
	// Compose is set for a service of a compose file.
	Compose *Compose `json:"compose,omitempty" level:"8"`
	// Postgres is set if the container runs PostgreSQL under Kontiki's supervisor.
	Postgres PostgresMode `json:"postgres,omitempty" level:"9"`
	// DefaultLimits are the cluster's default limits at the time of the deployment. They apply where Resources sets none.
	DefaultLimits Resources `json:"default_limits,omitzero" level:"9"`
}

// Default timeouts for a container's requests.
const (
	usualDrain           = 5 * time.Minute
	usualResponseTimeout = 10 * time.Minute
)

// AnswersWithin returns how long the application may take to start a response.
func (c Container) AnswersWithin() time.Duration {
	return cmp.Or(c.ResponseTimeout.Std(), usualResponseTimeout)
}

// DrainsFor returns how long a replaced container may finish its requests in flight before it is stopped.
func (s Spec) DrainsFor() time.Duration {
	if s.Exclusive() {
		return 0
	}
	return cmp.Or(s.Container.Drain.Std(), usualDrain)
}

// Resources limit one container; 0 means the default.
type Resources struct {
	Memory   int64 `json:"memory,omitempty"`    // bytes
	MilliCPU int64 `json:"milli_cpu,omitempty"` // thousandths of a core
	Pids     int64 `json:"pids,omitempty"`
}

// Volume is a named volume of the project on the node, mounted into its containers.
type Volume struct {
	Name     string `json:"name"`
	Path     string `json:"path"` // absolute, in the container
	ReadOnly bool   `json:"read_only,omitempty"`
}

// Build configures how an image or a site is built from the source.
type Build struct {
	Dockerfile string            `json:"dockerfile,omitempty"` // path in the source tree; "" for the file named Dockerfile
	Target     string            `json:"target,omitempty"`     // stage to build
	Args       map[string]string `json:"args,omitempty"`
	NoCache    bool              `json:"no_cache,omitempty"`
	Credential string            `json:"credential,omitempty"` // name of the stored credential for the registry of base images
	Output     string            `json:"output,omitempty"`     // directory in the source tree that holds the static site
	// SSH is the name of a stored key that build steps may use with RUN --mount=type=ssh.
	SSH string `json:"ssh,omitempty" level:"3"`
	// Context is the folder of the tree that the image is built from. Dockerfile is still relative to the tree's root.
	Context string `json:"context,omitempty" level:"8"`

	// Auto generates a Dockerfile from the source's files, even if the source has a Dockerfile, an index.html or a compose file.
	Auto bool `json:"auto,omitempty" level:"8"`
	// The remaining fields override parts of a generated Dockerfile.
	Image        string   `json:"image,omitempty" level:"8"`         // base image of all stages
	RuntimeImage string   `json:"runtime_image,omitempty" level:"8"` // base image of the final stage
	Packages     []string `json:"packages,omitempty" level:"8"`      // additional system packages
	Command      string   `json:"command,omitempty" level:"8"`       // shell command that builds the application
	Start        string   `json:"start,omitempty" level:"8"`         // shell command that starts it
}

// HealthType is how the health of a container is checked.
type HealthType string

// The health check types. The default is the image's own check if it has one, then HTTP if a path is set, then TCP if
// there is a port. Otherwise the container only has to keep running for a few seconds.
const (
	HealthHTTP    HealthType = "http"
	HealthTCP     HealthType = "tcp"
	HealthCommand HealthType = "command"
	HealthDocker  HealthType = "docker" // the image's own HEALTHCHECK
)

// Health configures a deployment's health check.
type Health struct {
	Type        HealthType `json:"type,omitempty"`
	Path        string     `json:"path,omitempty"` // HTTP path that must return a status below 400; "" means "/"
	Command     []string   `json:"command,omitempty"`
	Interval    Millis     `json:"interval"`
	Timeout     Millis     `json:"timeout"`
	Retries     int        `json:"retries"`
	StartPeriod Millis     `json:"start_period"` // startup time in which failed checks do not count
	// Host is the Host header of an HTTP check; "" for the project's own host.
	Host string `json:"host,omitempty" level:"3"`
}

// HTTPPath returns the path of an HTTP check.
func (h Health) HTTPPath() string {
	if h.Path == "" {
		return "/"
	}
	return h.Path
}

// Exclusive reports whether the old and new containers must not run at the same time.
func (s Spec) Exclusive() bool { return s.Stateful() && !s.Container.Overlap }

// Stateful reports whether the container uses something that outlives it: a volume, a writable host path or the host's ports.
func (s Spec) Stateful() bool {
	return len(s.Container.Volumes) > 0 || s.Container.Options().exclusive()
}

// SharesVolume reports whether two specs have a volume in common.
func (s Spec) SharesVolume(o Spec) bool {
	return slices.ContainsFunc(s.Container.Volumes, func(v Volume) bool {
		return slices.ContainsFunc(o.Container.Volumes, func(w Volume) bool { return v.Name == w.Name })
	})
}
