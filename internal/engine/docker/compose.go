package docker

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/fsm"
)

// applyCompose replaces Kontiki's defaults with Docker's and applies the settings of a compose service.
func (e *Engine) applyCompose(b blueprint, d *fsm.Deployment) {
	c, limits := d.Spec.Container.Compose, d.Spec.Container.Resources
	b.config.WorkingDir, b.config.StopSignal = c.WorkingDir, c.StopSignal
	b.config.Tty, b.config.OpenStdin = c.TTY, c.StdinOpen
	maps.Copy(b.config.Labels, c.Labels) // cannot overwrite Kontiki's labels, because services may not use the prefix "kontiki."
	b.host.ExtraHosts, b.host.GroupAdd, b.host.Sysctls = c.ExtraHosts, c.GroupAdd, c.Sysctls
	b.host.Memory = limits.Memory
	if limits.Pids == 0 {
		b.host.PidsLimit = nil
	}
	b.host.CapAdd, b.host.CapDrop = capabilities(c)
	b.host.Privileged, b.host.SecurityOpt = c.Privileged, slices.Clone(c.SecurityOpt)
	if c.NoNewPrivileges {
		b.host.SecurityOpt = append(b.host.SecurityOpt, "no-new-privileges:true")
	}
	if c.HostPID {
		b.host.PidMode = "host"
	}
	if c.HostIPC {
		b.host.IpcMode = container.IPCModeHost
	}
	if c.HostNetwork {
		for port := range b.host.PortBindings {
			b.config.Labels[labelHostPort] = port.Port()
		}
		b.host.NetworkMode, b.host.PortBindings = "host", nil
	}
	for _, device := range c.Devices {
		b.host.Devices = append(b.host.Devices,
			container.DeviceMapping{PathOnHost: device.Source, PathInContainer: device.Target, CgroupPermissions: cmp.Or(device.Permissions, "rwm")})
	}
	for _, m := range c.Mounts {
		e.addMount(b, d.Project, m)
	}
}

// capabilities returns the capabilities to add and to drop.
func capabilities(c *fsm.Compose) (add, drop []string) {
	if slices.Contains(c.CapAdd, "ALL") {
		return []string{"ALL"}, slices.DeleteFunc(slices.Clone(c.CapDrop), func(name string) bool { return name == "ALL" })
	}
	if !slices.Contains(c.CapDrop, "ALL") {
		add = slices.DeleteFunc(slices.Clone(fsm.DefaultCapabilities), func(name string) bool { return slices.Contains(c.CapDrop, name) })
	}
	return slices.Compact(slices.Sorted(slices.Values(append(add, c.CapAdd...)))), []string{"ALL"}
}

// addMount adds a mount to the blueprint, unless it is a file mount, which ensureFiles adds.
func (e *Engine) addMount(b blueprint, project string, m fsm.Mount) {
	switch m.Type {
	case fsm.MountTmpfs:
		if b.host.Tmpfs == nil {
			b.host.Tmpfs = map[string]string{}
		}
		options := m.OptionList()
		if m.ReadOnly {
			options = append(options, "ro")
		}
		b.host.Tmpfs[m.Target] = strings.Join(options, ",")
	case fsm.MountHost:
		// The engine rejects a bind mount of a missing path. That is intended: a service must never start with an empty
		// directory in place of its data.
		if fsm.IsTimeZoneFile(m.Source) && !e.hostHas(m.Source) {
			return
		}
		b.host.Mounts = append(b.host.Mounts, mount.Mount{Type: mount.TypeBind, Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly})
	case fsm.MountDriver:
		b.host.Mounts = append(b.host.Mounts, mount.Mount{Type: mount.TypeVolume, Source: e.driverVolumeName(project, m), Target: m.Target, ReadOnly: m.ReadOnly,
			VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Name: cmp.Or(m.Driver, "local"), Options: m.Options}}})
	}
}

// hostHas reports whether a file exists on the engine's machine. It is used to skip the mounts of missing time zone
// files, because many distributions have no /etc/timezone.
func (e *Engine) hostHas(name string) bool {
	_, err := os.Stat(name)
	return err == nil && local(e.api.DaemonHost())
}

// driverVolumeName returns the engine's name for a volume that a volume driver provides. The name depends on the driver
// options, because the engine ignores new options for an existing volume. Such a volume has no labels, so Kontiki
// neither backs it up nor removes it.
func (e *Engine) driverVolumeName(project string, m fsm.Mount) string {
	sum := sha256.Sum256([]byte(m.Driver + "\n" + strings.Join(m.OptionList(), "\n")))
	return e.volumeName(project, "driver."+m.Source+"."+hex.EncodeToString(sum[:4]))
}

// hostEndpoint returns the URL of a container on the host's network, or "" for any other container.
func hostEndpoint(labels map[string]string, networkMode string) string {
	if port, err := strconv.Atoi(labels[labelHostPort]); err == nil && networkMode == "host" { // check the mode too, because an image can set any label
		return "http://127.0.0.1:" + strconv.Itoa(port)
	}
	return ""
}

// expand replaces the references to private variables in a container's configuration. It runs after the configuration
// digest is computed, because the digest must not depend on secrets.
func expand(config *container.Config, private map[string]string) {
	if len(private) == 0 {
		return
	}
	all := func(words []string) []string {
		words = slices.Clone(words)
		for i, word := range words {
			words[i] = fsm.ExpandPrivate(word, private)
		}
		return words
	}
	config.Cmd, config.Entrypoint, config.Labels = all(config.Cmd), all(config.Entrypoint), maps.Clone(config.Labels)
	for name, value := range config.Labels {
		config.Labels[name] = fsm.ExpandPrivate(value, private)
	}
	if config.Healthcheck != nil {
		check := *config.Healthcheck
		check.Test = all(check.Test)
		config.Healthcheck = &check
	}
}
