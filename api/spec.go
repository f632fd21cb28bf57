package api

import (
	"cmp"
	"reflect"

	"kontiki/fsm"
)

// Spec is how a version is to be run, as users say it: what is left out is left to the project file, then to the
// defaults. It is the spec of a deployment request and of kontiki.yaml. An empty list says nothing here and
// in health, as programs written for commit 112726b send it for what they leave to the file; in runtime it takes back the file's.
type Spec struct {
	Replicas  *fsm.Replicas     `json:"replicas,omitempty"`
	Port      *int              `json:"port,omitempty"`
	Command   []string          `json:"command,omitempty"`
	Env       map[string]string `json:"env,omitempty"` // in clear; no answer ever has it
	Health    *HealthSpec       `json:"health,omitempty"`
	Resources *fsm.Resources    `json:"resources,omitempty"`
	Volumes   []fsm.Volume      `json:"volumes,omitempty"`
	// ImageVolumes says whether what containers write at the VOLUMEs of their image is kept.
	ImageVolumes *fsm.ImageVolumes `json:"image_volumes,omitempty"`
	Domains      []string          `json:"domains,omitempty"`
	StopGrace    *fsm.Millis       `json:"stop_grace,omitempty"`
	Drain        *fsm.Millis       `json:"drain,omitempty"`
	Overlap      *bool             `json:"overlap,omitempty"`
	// ResponseTimeout is how long the application may take to begin an answer.
	ResponseTimeout *fsm.Millis `json:"response_timeout,omitempty"`
	// Runtime is how the container's process is run.
	Runtime        *RuntimeSpec `json:"runtime,omitempty"`
	Build          *fsm.Build   `json:"build,omitempty"`
	RollbackWindow *fsm.Millis  `json:"rollback_window,omitempty"`
	// Edge is what the ingress does with requests.
	Edge *EdgeSpec `json:"edge,omitempty"`
}

// EdgeSpec is the part of a Spec that says what the ingress does with requests, as fsm.Edge tells it. An empty list takes back the
// project file's.
type EdgeSpec struct {
	HTTPS       *fsm.HTTPSMode   `json:"https,omitempty"`
	HSTS        *fsm.Millis      `json:"hsts,omitempty"`
	Redirects   []fsm.Redirect   `json:"redirects,omitzero"`
	Headers     []fsm.HeaderRule `json:"headers,omitzero"`
	SPA         *bool            `json:"spa,omitempty"`
	NotFound    *string          `json:"not_found,omitempty"`
	Access      *fsm.Access      `json:"access,omitempty"`
	Limits      *fsm.EdgeLimits  `json:"limits,omitempty"`
	Protocol    *fsm.Protocol    `json:"protocol,omitempty"`
	DomainCheck *string          `json:"domain_check,omitempty"`
}

// HealthSpec is the part of a Spec that says how the health of a release is checked.
type HealthSpec struct {
	Type        *fsm.HealthType `json:"type,omitempty"`
	Path        *string         `json:"path,omitempty"`
	Command     []string        `json:"command,omitempty"`
	Interval    *fsm.Millis     `json:"interval,omitempty"`
	Timeout     *fsm.Millis     `json:"timeout,omitempty"`
	Retries     *int            `json:"retries,omitempty"`
	StartPeriod *fsm.Millis     `json:"start_period,omitempty"`
	Host        *string         `json:"host,omitempty"`
}

// RuntimeSpec is the part of a Spec that says how the container's process is run, as fsm.Runtime tells it. What is said to be
// false, 0 or "" is so, whatever the project file says.
type RuntimeSpec struct {
	Entrypoint []string              `json:"entrypoint,omitzero"`
	User       *string               `json:"user,omitempty"`
	Init       *bool                 `json:"init,omitempty"`
	ReadOnly   *bool                 `json:"read_only,omitempty"`
	Tmpfs      []string              `json:"tmpfs,omitzero"`
	ShmSize    *int64                `json:"shm_size,omitempty"`
	Ulimits    map[string]fsm.Ulimit `json:"ulimits,omitzero"`
}

// Over gives base with everything that s says; env stays base's, because it is clear here and sealed there.
func (s Spec) Over(base fsm.Spec) fsm.Spec {
	set(&base.Replicas, s.Replicas)
	set(&base.RollbackWindow, s.RollbackWindow)
	c := &base.Container
	set(&c.Port, s.Port)
	set(&c.Resources, s.Resources)
	set(&c.StopGrace, s.StopGrace)
	set(&c.Drain, s.Drain)
	set(&c.ResponseTimeout, s.ResponseTimeout)
	if s.Runtime != nil {
		s.Runtime.over(&c.Runtime)
	}
	set(&c.Overlap, s.Overlap)
	set(&c.ImageVolumes, s.ImageVolumes)
	s.overBuild(&base.Build)
	if s.Command != nil {
		c.Command = s.Command
	}
	if s.Volumes != nil {
		c.Volumes = s.Volumes
	}
	if s.Domains != nil {
		base.Domains = s.Domains
	}
	if s.Health != nil {
		s.Health.over(&base.Health)
	}
	if s.Edge != nil {
		s.Edge.over(&base.Edge)
	}
	return base
}

func (e EdgeSpec) over(base *fsm.Edge) {
	set(&base.HTTPS, e.HTTPS)
	set(&base.HSTS, e.HSTS)
	set(&base.SPA, e.SPA)
	set(&base.NotFound, e.NotFound)
	set(&base.Access, e.Access)
	set(&base.Limits, e.Limits)
	set(&base.Protocol, e.Protocol)
	set(&base.DomainCheck, e.DomainCheck)
	if e.Redirects != nil {
		base.Redirects = e.Redirects
	}
	if e.Headers != nil {
		base.Headers = e.Headers
	}
}

func (r RuntimeSpec) over(base *fsm.Runtime) {
	set(&base.User, r.User)
	set(&base.Init, r.Init)
	set(&base.ReadOnly, r.ReadOnly)
	set(&base.ShmSize, r.ShmSize)
	if r.Entrypoint != nil {
		base.Entrypoint = r.Entrypoint
	}
	if r.Tmpfs != nil {
		base.Tmpfs = r.Tmpfs
	}
	if r.Ulimits != nil {
		base.Ulimits = r.Ulimits
	}
}

func (h HealthSpec) over(base *fsm.Health) {
	set(&base.Type, h.Type)
	set(&base.Path, h.Path)
	set(&base.Host, h.Host)
	set(&base.Interval, h.Interval)
	set(&base.Timeout, h.Timeout)
	set(&base.Retries, h.Retries)
	set(&base.StartPeriod, h.StartPeriod)
	if h.Command != nil {
		base.Command = h.Command
	}
}

// overBuild puts a build over another as a whole. One that says nothing but which credentials goes over those alone: they are named
// for what the tree's own project file says of the rest.
func (s Spec) overBuild(base *fsm.Build) {
	if s.Build != nil && s.Build.Credential+s.Build.SSH != "" && reflect.DeepEqual(*s.Build, fsm.Build{Credential: s.Build.Credential, SSH: s.Build.SSH}) {
		base.Credential, base.SSH = cmp.Or(s.Build.Credential, base.Credential), cmp.Or(s.Build.SSH, base.SSH)
		return
	}
	set(base, s.Build)
}

func set[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}

// Deploy is the body of POST /api/projects/{project}/deployments as application/json, for a git repository or an image;
// as multipart/form-data it is the part "deployment", followed by the part "archive".
type Deploy struct {
	Create      bool       `json:"create,omitempty"` // make the project if it is not there
	Label       string     `json:"label,omitempty"`
	Preview     bool       `json:"preview,omitempty"`
	Environment string     `json:"environment,omitempty"` // overlay of the project file in the source's tree
	Git         *fsm.Git   `json:"git,omitempty"`
	Image       *fsm.Image `json:"image,omitempty"`
	Spec        Spec       `json:"spec,omitzero"`
	// Complete says that the spec has all that the project file in the tree says, which is then not read.
	Complete bool `json:"complete,omitempty"`
	// Inherit keeps every setting and variable that neither Spec nor the project file names. It is InheritLive, or the number or
	// ID of the deployment to take them from; "" starts from the defaults.
	Inherit string `json:"inherit,omitempty"`
}

// Rollback is the body of POST /api/projects/{project}/rollback.
type Rollback struct {
	Deployment string `json:"deployment,omitempty"` // ID or number; "" for the one that was active before
	// Variables has the active version run again with the project's variables as they are now. It goes with no deployment.
	Variables bool `json:"variables,omitempty"`
}

// EnvChange is the body of PATCH /api/projects/{project}/env. Values are never answered.
type EnvChange struct {
	Set   map[string]string `json:"set,omitempty"`
	Unset []string          `json:"unset,omitempty"`
	// File is a whole file of variables, read by the rules of Compose; Set goes before it.
	File string `json:"file,omitempty"`
}

// CredentialSet is the body of PUT /api/credentials/{name}. Secret is never answered.
type CredentialSet struct {
	Kind       fsm.CredentialKind `json:"kind"`
	Server     string             `json:"server"`
	Username   string             `json:"username,omitempty"`
	Secret     string             `json:"secret"`
	KnownHosts string             `json:"known_hosts,omitempty"`
	Projects   []string           `json:"projects,omitempty"` // that may use it; when left out, those of before, or all
}

// CredentialAllow is the body of PATCH /api/credentials/{name}.
type CredentialAllow struct {
	Projects []string `json:"projects"` // that may use it; [] for all
}

// HookSet is the body of PUT /api/projects/{project}/hook.
type HookSet struct {
	Git      fsm.Git  `json:"git"`
	Branches []string `json:"branches,omitempty"`
	Secret   string   `json:"secret,omitempty"` // made when left out
	// Environment is the overlay of the project file in the tree that pushes use.
	Environment string `json:"environment,omitempty"`
}

// HookCreated answers it. Secret is shown this once.
type HookCreated struct {
	Path   string `json:"path"` // of the URL to enter at the git server: any node, or the load balancer, in front
	Secret string `json:"secret"`
}
