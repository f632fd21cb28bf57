package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Preset names the defaults that a container's own settings are applied to.
type Preset string

// The presets. A single container defaults to PresetRestricted, and a service of a compose file to PresetDocker.
const (
	PresetRestricted Preset = "restricted" // few capabilities, no new privileges, and limits on memory and processes
	PresetDocker     Preset = "docker"     // Docker's defaults, except NET_RAW
)

var presets = map[Preset]ContainerOptions{
	PresetDocker: {Capabilities: DefaultCapabilities},
	// Third-party images commonly need these capabilities when they start as root: to hand the data directory to their own
	// user (CHOWN, DAC_OVERRIDE, FOWNER), switch to that user (SETGID, SETUID), listen on a port below 1024 (NET_BIND_SERVICE)
	// and signal that user's processes (KILL). None of them reaches outside the container's own files, network and processes.
	PresetRestricted: {Capabilities: []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "KILL", "NET_BIND_SERVICE", "SETGID", "SETUID"},
		Compose: Compose{NoNewPrivileges: true}, Limits: Resources{Memory: 512 << 20, Pids: 512}},
}

// ContainerOptions are the effective options of a container, whichever file they came from. Validation, host rights and
// the engine read only these. Callers must not modify the slices and maps.
type ContainerOptions struct {
	Compose
	Capabilities []string  // the preset's capabilities, before CapDrop and CapAdd
	Limits       Resources // 0 means no limit
}

// Options applies the container's settings to its preset. A compose file's settings are stored in Compose, and a project
// file's in Runtime. A process of a Procfile has both.
func (c Container) Options() ContainerOptions {
	r, preset := c.Runtime, PresetRestricted
	if c.Compose != nil {
		preset = PresetDocker
	}
	o := presets[cmp.Or(r.Preset, preset)]
	if noNewPrivileges := o.NoNewPrivileges; c.Compose != nil {
		o.Compose = *c.Compose
		o.NoNewPrivileges = o.NoNewPrivileges || noNewPrivileges
	}
	o.Limits = Resources{Memory: cmp.Or(c.Resources.Memory, c.DefaultLimits.Memory, o.Limits.Memory), MilliCPU: cmp.Or(c.Resources.MilliCPU, c.DefaultLimits.MilliCPU),
		Pids: cmp.Or(c.Resources.Pids, o.Limits.Pids)}
	o.WorkingDir, o.StopSignal = cmp.Or(r.WorkingDir, o.WorkingDir), cmp.Or(r.StopSignal, o.StopSignal)
	o.TTY, o.StdinOpen, o.Privileged = o.TTY || r.TTY, o.StdinOpen || r.StdinOpen, o.Privileged || r.Privileged
	o.HostNetwork, o.HostPID, o.HostIPC = o.HostNetwork || r.NetworkMode == hostMode, o.HostPID || r.PID == hostMode, o.HostIPC || r.IPC == hostMode
	o.ExtraHosts, o.GroupAdd = extended(o.ExtraHosts, r.ExtraHosts), extended(o.GroupAdd, r.GroupAdd)
	o.CapAdd, o.CapDrop = extended(o.CapAdd, r.CapAdd), extended(o.CapDrop, r.CapDrop)
	o.Devices, o.Mounts = extended(o.Devices, r.Devices), extended(o.Mounts, r.Mounts)
	o.Sysctls, o.Labels = overlaid(o.Sysctls, r.Sysctls), overlaid(o.Labels, r.Labels)
	for _, option := range r.SecurityOpt {
		o.AddSecurityOption(option)
	}
	return o
}

// AddSecurityOption applies an entry of security_opt, written as name=value or name:value.
func (c *Compose) AddSecurityOption(option string) {
	if !strings.Contains(option, "=") {
		option = strings.Replace(option, ":", "=", 1)
	}
	switch option {
	case "no-new-privileges", "no-new-privileges=true":
		c.NoNewPrivileges = true
	case "no-new-privileges=false":
		c.NoNewPrivileges = false
	default:
		c.SecurityOpt = extended(c.SecurityOpt, []string{option})
	}
}

// extended appends without modifying the array of base, which belongs to a stored spec.
func extended[T any](base, more []T) []T { return append(slices.Clip(base), more...) }

func overlaid(base, over map[string]string) map[string]string {
	if len(over) == 0 {
		return base
	}
	all := maps.Collect(maps.All(base))
	maps.Copy(all, over)
	return all
}

// EffectiveDefaults returns those of the container's DefaultLimits that its own limits do not override.
func (c Container) EffectiveDefaults() Resources {
	limits := c.DefaultLimits
	if c.Resources.Memory != 0 {
		limits.Memory = 0
	}
	if c.Resources.MilliCPU != 0 {
		limits.MilliCPU = 0
	}
	return limits
}
