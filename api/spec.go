package api

import (
	"cmp"
	"reflect"

	"kontiki/fsm"
)

// Spec holds the settings of a deployment request or of kontiki.yaml. Omitted fields fall back to the project file,
// then to the defaults.
//
// In Spec and Health, an empty list is treated as omitted, because clients written for version 0.1.0 send an empty
// list for an omitted field. In Release, Jobs and Runtime, an empty list instead clears the project file's value.
type Spec struct {
	Replicas  *fsm.Replicas     `json:"replicas,omitempty"`
	Port      *int              `json:"port,omitempty"`
	Command   []string          `json:"command,omitempty"`
	Env       map[string]string `json:"env,omitempty"` // plaintext; never included in a response
	Health    *HealthSpec       `json:"health,omitempty"`
	Resources *fsm.Resources    `json:"resources,omitempty"`
	Volumes   []fsm.Volume      `json:"volumes,omitempty"`
	// ImageVolumes controls whether data in the image's VOLUME paths is kept.
	ImageVolumes *fsm.ImageVolumes `json:"image_volumes,omitempty"`
	Domains      []string          `json:"domains,omitempty"`
	StopGrace    *fsm.Millis       `json:"stop_grace,omitempty"`
	Drain        *fsm.Millis       `json:"drain,omitempty"`
	Overlap      *bool             `json:"overlap,omitempty"`
	// ResponseTimeout is how long the application may take to start a response.
	ResponseTimeout *fsm.Millis `json:"response_timeout,omitempty"`
	// Release is a command that runs once in the new image before the containers start. An empty list clears it.
	Release []string `json:"release,omitzero"`
	// Runtime is how the container's process is run.
	Runtime        *RuntimeSpec `json:"runtime,omitempty"`
	Build          *fsm.Build   `json:"build,omitempty"`
	RollbackWindow *fsm.Millis  `json:"rollback_window,omitempty"`
	// RollbackOnErrors also rolls back within RollbackWindow if the share of 5xx responses is clearly higher than before.
	RollbackOnErrors *bool `json:"rollback_on_errors,omitempty"`
	// Snapshots schedules snapshots of the volumes. It replaces the project file's value as a whole. An empty value turns
	// snapshots off.
	Snapshots *fsm.SnapshotPolicy `json:"snapshots,omitempty"`
	// Failover enables automatic failover of the services with volumes. It replaces the project file's value as a whole.
	Failover *fsm.FailoverPolicy `json:"failover,omitempty"`
	// Edge configures how the ingress handles requests.
	Edge *EdgeSpec `json:"edge,omitempty"`
	// Network attaches the container to the project network. It replaces the project file's value as a whole.
	Network *fsm.Network `json:"network,omitempty"`
	// Compose deploys the source as a Compose application. Empty fields fall back to the project file's.
	Compose *fsm.ComposeOptions `json:"compose,omitempty"`
	// Jobs run in the deployment's image, on a schedule or on request. They replace the project file's jobs as a whole.
	Jobs []fsm.JobSpec `json:"jobs,omitzero"`
	// Watch lists the paths whose changes a webhook deploys, in .gitignore syntax. An empty list clears it.
	Watch []string `json:"watch,omitzero"`
}

// EdgeSpec configures how the ingress handles requests; see fsm.Edge. An empty list clears the project file's value.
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

// HealthSpec configures a deployment's health check.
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

// RuntimeSpec configures the container's process; see fsm.Runtime. An explicit false, 0 or "" overrides the project
// file.
type RuntimeSpec struct {
	Entrypoint []string              `json:"entrypoint,omitzero"`
	User       *string               `json:"user,omitempty"`
	Init       *bool                 `json:"init,omitempty"`
	ReadOnly   *bool                 `json:"read_only,omitempty"`
	Tmpfs      []string              `json:"tmpfs,omitzero"`
	ShmSize    *int64                `json:"shm_size,omitempty"`
	Ulimits    map[string]fsm.Ulimit `json:"ulimits,omitzero"`
	CapAdd     []string              `json:"cap_add,omitzero"`
	CapDrop    []string              `json:"cap_drop,omitzero"`
	Preset     *fsm.Preset           `json:"preset,omitempty"`
	WorkingDir *string               `json:"working_dir,omitempty"`
	StopSignal *string               `json:"stop_signal,omitempty"`
	TTY        *bool                 `json:"tty,omitempty"`
	StdinOpen  *bool                 `json:"stdin_open,omitempty"`
	GroupAdd   []string              `json:"group_add,omitzero"`
	ExtraHosts []string              `json:"extra_hosts,omitzero"`
	Labels     map[string]string     `json:"labels,omitzero"`
	Sysctls    map[string]string     `json:"sysctls,omitzero"`
	// The remaining fields can require host rights.
	SecurityOpt []string     `json:"security_opt,omitzero"`
	Mounts      []fsm.Mount  `json:"mounts,omitzero"`
	Devices     []fsm.Device `json:"devices,omitzero"`
	Privileged  *bool        `json:"privileged,omitempty"`
	NetworkMode *string      `json:"network_mode,omitempty"`
	PID         *string      `json:"pid,omitempty"`
	IPC         *string      `json:"ipc,omitempty"`
}

// Over returns a copy of base, overridden by the fields that are set in s. Env is not applied, because it is plaintext
// in s and encrypted in base.
func (s Spec) Over(base fsm.Spec) fsm.Spec {
	set(&base.Replicas, s.Replicas)
	set(&base.RollbackWindow, s.RollbackWindow)
	set(&base.RollbackOnErrors, s.RollbackOnErrors)
	s.overNetwork(&base.Network)
	if s.Snapshots != nil {
		base.Snapshots = *s.Snapshots
		base.Snapshots.Off = s.Snapshots.Off || *s.Snapshots == fsm.SnapshotPolicy{}
	}
	set(&base.Failover, s.Failover)
	if s.Compose != nil {
		overCompose(&base.Compose, *s.Compose)
	}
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
	setList(&c.Command, s.Command)
	if len(s.Release) > 0 {
		c.Release = []fsm.ReleaseCommand{{Command: s.Release}}
	} else if s.Release != nil {
		c.Release = nil
	}
	if len(s.Jobs) > 0 {
		base.Jobs = s.Jobs
	} else if s.Jobs != nil {
		base.Jobs = nil
	}
	if len(s.Watch) > 0 {
		base.Watch = s.Watch
	} else if s.Watch != nil {
		base.Watch = nil
	}
	setList(&c.Volumes, s.Volumes)
	setList(&base.Domains, s.Domains)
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
	setList(&base.Redirects, e.Redirects)
	setList(&base.Headers, e.Headers)
}

func (r RuntimeSpec) over(base *fsm.Runtime) {
	set(&base.User, r.User)
	set(&base.Init, r.Init)
	set(&base.ReadOnly, r.ReadOnly)
	set(&base.ShmSize, r.ShmSize)
	set(&base.Preset, r.Preset)
	set(&base.WorkingDir, r.WorkingDir)
	set(&base.StopSignal, r.StopSignal)
	set(&base.TTY, r.TTY)
	set(&base.StdinOpen, r.StdinOpen)
	set(&base.Privileged, r.Privileged)
	set(&base.NetworkMode, r.NetworkMode)
	set(&base.PID, r.PID)
	set(&base.IPC, r.IPC)
	setList(&base.CapDrop, r.CapDrop)
	setList(&base.GroupAdd, r.GroupAdd)
	setList(&base.ExtraHosts, r.ExtraHosts)
	setList(&base.SecurityOpt, r.SecurityOpt)
	setList(&base.Mounts, r.Mounts)
	setList(&base.Devices, r.Devices)
	setMap(&base.Labels, r.Labels)
	setMap(&base.Sysctls, r.Sysctls)
	setList(&base.Entrypoint, r.Entrypoint)
	setList(&base.Tmpfs, r.Tmpfs)
	setMap(&base.Ulimits, r.Ulimits)
	setList(&base.CapAdd, r.CapAdd)
}

func (h HealthSpec) over(base *fsm.Health) {
	set(&base.Type, h.Type)
	set(&base.Path, h.Path)
	set(&base.Host, h.Host)
	set(&base.Interval, h.Interval)
	set(&base.Timeout, h.Timeout)
	set(&base.Retries, h.Retries)
	set(&base.StartPeriod, h.StartPeriod)
	setList(&base.Command, h.Command)
}

// overBuild replaces the build settings in base as a whole. If s.Build sets only credentials, only the credentials are
// replaced, so that the other build settings still come from the project file.
func (s Spec) overBuild(base *fsm.Build) {
	if s.Build != nil && s.Build.Credential+s.Build.SSH != "" && reflect.DeepEqual(*s.Build, fsm.Build{Credential: s.Build.Credential, SSH: s.Build.SSH}) {
		base.Credential, base.SSH = cmp.Or(s.Build.Credential, base.Credential), cmp.Or(s.Build.SSH, base.SSH)
		return
	}
	set(base, s.Build)
}

// overNetwork replaces the network settings in base as a whole. Host networking also leaves an inherited project network,
// which the cluster may have chosen.
func (s Spec) overNetwork(base *fsm.Network) {
	switch {
	case s.Network != nil:
		*base = *s.Network
		base.Shared = !base.Private
	case s.Runtime != nil && s.Runtime.NetworkMode != nil && *s.Runtime.NetworkMode == "host":
		base.Private = false
	}
}

func overCompose(base *fsm.ComposeOptions, c fsm.ComposeOptions) {
	if len(c.Files) > 0 {
		base.Files = c.Files
	}
	if len(c.Profiles) > 0 {
		base.Profiles = c.Profiles
	}
	base.Route, base.Pull = cmp.Or(c.Route, base.Route), cmp.Or(c.Pull, base.Pull)
}

func set[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}

// setList is like set, for a list.
func setList[S ~[]E, E any](to *S, from S) {
	if from != nil {
		*to = from
	}
}

func setMap[T any](to *map[string]T, from map[string]T) {
	if from != nil {
		*to = from
	}
}
