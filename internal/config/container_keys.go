package config

import (
	"cmp"
	"path"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/base/input"
)

const needsHostRight = " Requires a host right: see kontiki host-rights grant."

// containerKeys returns the keys that configure the container itself. They are named as in a compose file.
func containerKeys() []key {
	namespace := oneOf("host", "private")
	return []key{
		{name: "preset", form: "restricted or docker", doc: "Defaults of the container. \"restricted\" (the default) has seven capabilities, no-new-privileges, 512MiB of memory and 512 processes. " +
			"\"docker\" has the defaults of a Compose service: Docker's capabilities except NET_RAW, and no limits.",
			set: value(oneOf(fsm.PresetRestricted, fsm.PresetDocker), func(p *Project, v fsm.Preset) { runs(p).Preset = &v })},
		{name: "entrypoint", form: "list or string", doc: "Overrides the image's entrypoint.",
			set: command(func(p *Project, v []string) { runs(p).Entrypoint = v })},
		{name: "user", form: "string", doc: "User that the container runs as, instead of the image's own: a name or a number, optionally with :group.",
			set: value(text, func(p *Project, v string) { runs(p).User = &v })},
		{name: "init", form: "true or false", doc: "Run an init process in the container. It forwards signals and reaps zombie processes.",
			set: value(input.Bool, func(p *Project, v bool) { runs(p).Init = &v })},
		{name: "read_only", form: "true or false", doc: "Make the container's file system read-only. Volumes and tmpfs stay writable.",
			set: value(input.Bool, func(p *Project, v bool) { runs(p).ReadOnly = &v })},
		{name: "tmpfs", form: "list or string", doc: "Paths in the container that are kept in memory, such as /tmp.",
			set: texts(func(p *Project, v []string) { runs(p).Tmpfs = v })},
		{name: "shm_size", form: "size", doc: "Size of /dev/shm. Default 64MiB.", set: value(ParseSize, func(p *Project, v int64) { runs(p).ShmSize = &v })},
		{name: "ulimits", form: "name: number, or soft:hard", doc: "Per-process resource limits (ulimits), such as nofile: 65536.", set: ulimits},
		{name: "cap_add", form: "list or string", doc: "Linux capabilities to add, such as NET_RAW for ping. Capabilities beyond Docker's defaults must be allowed with kontiki host-rights grant.",
			set: texts(func(p *Project, v []string) { runs(p).CapAdd = v })},
		{name: "cap_drop", form: "list or string", doc: "Capabilities to remove from those of the preset, or ALL.",
			set: texts(func(p *Project, v []string) { runs(p).CapDrop = v })},
		{name: "working_dir", form: "string", doc: "Overrides the image's working directory.",
			set: value(text, func(p *Project, v string) { runs(p).WorkingDir = &v })},
		{name: "stop_signal", form: "string", doc: "Signal that stops the container, such as SIGQUIT. Default: the image's, or SIGTERM.",
			set: value(text, func(p *Project, v string) { runs(p).StopSignal = &v })},
		{name: "tty", form: "true or false", doc: "Allocate a terminal for the container's process.",
			set: value(input.Bool, func(p *Project, v bool) { runs(p).TTY = &v })},
		{name: "stdin_open", form: "true or false", doc: "Keep the standard input of the container's process open.",
			set: value(input.Bool, func(p *Project, v bool) { runs(p).StdinOpen = &v })},
		{name: "group_add", form: "list or string", doc: "Additional groups of the container's user, by name or number.",
			set: texts(func(p *Project, v []string) { runs(p).GroupAdd = v })},
		{name: "extra_hosts", form: "list of name:address", doc: "Entries to add to the container's /etc/hosts. The address host-gateway stands for the node.",
			set: texts(func(p *Project, v []string) { runs(p).ExtraHosts = v })},
		{name: "labels", form: "name: value, or a list of NAME=VALUE", doc: "Labels of the container. They do not create routes.",
			set: pairs(func(p *Project, v map[string]string) { runs(p).Labels = v })},
		{name: "sysctls", form: "name: value, or a list of NAME=VALUE", doc: "Namespaced kernel parameters. Those that begin with net. require network.private.",
			set: pairs(func(p *Project, v map[string]string) { runs(p).Sysctls = v })},
		{name: "mounts", form: "list of /node/path:/path[:ro], or of mappings",
			doc: "Mounts that Kontiki does not manage or back up. A mapping has the keys type (host, tmpfs or driver), source, target, read_only, driver and options, such as {type: tmpfs, target: /cache, options: {size: 64m}}. " +
				"The types host and driver require a host right. If one of those is writable, the old container stops before the new one starts, unless overlap is set.",
			set: each(mount, func(p *Project, v []fsm.Mount) { runs(p).Mounts = v })},
		{name: "devices", form: "list of /node/path[:/path[:rwm]]", doc: "Devices of the node that the container may use." + needsHostRight,
			set: each(device, func(p *Project, v []fsm.Device) { runs(p).Devices = v })},
		{name: "security_opt", form: "list or string", doc: "Security options: no-new-privileges=true or false, seccomp=unconfined, apparmor=PROFILE or label=VALUE. All but no-new-privileges require a host right.",
			set: texts(func(p *Project, v []string) { runs(p).SecurityOpt = v })},
		{name: "privileged", form: "true or false", doc: "Give the container all capabilities and devices." + needsHostRight,
			set: value(input.Bool, func(p *Project, v bool) { runs(p).Privileged = &v })},
		{name: "network_mode", form: "host or bridge", doc: "With \"host\", the container uses the node's network, and the old container stops before the new one starts." + needsHostRight,
			set: value(oneOf("host", "bridge"), func(p *Project, v string) { runs(p).NetworkMode = &v })},
		{name: "pid", form: "host or private", doc: "With \"host\", the container sees the node's processes." + needsHostRight,
			set: value(namespace, func(p *Project, v string) { runs(p).PID = &v })},
		{name: "ipc", form: "host or private", doc: "With \"host\", the container shares the node's IPC namespace." + needsHostRight,
			set: value(namespace, func(p *Project, v string) { runs(p).IPC = &v })},
	}
}

// each returns a decoding function for a list.
func each[T any](decode func(*decoder, *item) (T, error), put func(*Project, []T)) func(*decoder, *item) error {
	return func(d *decoder, it *item) (err error) {
		if it.form != list {
			return errForm(it, list)
		}
		all := make([]T, len(it.items))
		for i, sub := range it.items {
			if all[i], err = decode(d, sub); err != nil {
				return err
			}
		}
		put(d.p, all)
		return nil
	}
}

func pairs(put func(*Project, map[string]string)) func(*decoder, *item) error {
	return func(d *decoder, it *item) error {
		all, err := d.pairs(it)
		put(d.p, all)
		return err
	}
}

// pairs reads a mapping of any names to values. A name without a value has the value "".
func (d *decoder) pairs(it *item) (all map[string]string, err error) {
	if it.form != mapping {
		return nil, errForm(it, mapping)
	}
	all = map[string]string{}
	for _, e := range it.entries {
		switch {
		case userOwn(e.key):
		case e.value.form == empty:
			all[e.key] = ""
		default:
			if all[e.key], err = d.scalar(e.value); err != nil {
				return nil, err
			}
			d.warnIfSecret(e.value)
		}
	}
	return all, nil
}

func device(d *decoder, it *item) (fsm.Device, error) {
	s, err := d.scalar(it)
	source, rest, _ := strings.Cut(s, ":")
	target, permissions, _ := strings.Cut(rest, ":")
	return fsm.Device{Source: path.Clean(source), Target: path.Clean(cmp.Or(target, source)), Permissions: cmp.Or(permissions, "rwm")}, err
}

var mountKeys = []string{"type", "source", "target", "read_only", "driver", "options"}

func mount(d *decoder, it *item) (m fsm.Mount, err error) {
	m.Type = fsm.MountHost
	if it.form != mapping {
		s, err := d.scalar(it)
		parts := append(strings.Split(s, ":"), "rw")
		if err != nil || len(parts) < 3 || len(parts) > 4 || !path.IsAbs(s) || parts[2] != "ro" && parts[2] != "rw" {
			return m, cmp.Or(err, invalid("use the form /node/path:/container/path, and append :ro for a read-only mount. Named volumes belong under volumes", "%q is not a valid mount", s))
		}
		m.Source, m.Target, m.ReadOnly = parts[0], parts[1], parts[2] == "ro"
	}
	for _, e := range it.entries {
		var s string
		if d.line = e.line; e.value.form == scalar || e.key != "options" && !userOwn(e.key) {
			if s, err = d.scalar(e.value); err != nil {
				return m, err
			}
		}
		switch e.key {
		case "type":
			m.Type, err = oneOf(fsm.MountHost, fsm.MountTmpfs, fsm.MountDriver)(s)
		case "source":
			m.Source = s
		case "target":
			m.Target = s
		case "read_only":
			m.ReadOnly, err = input.Bool(s)
		case "driver":
			m.Driver = s
		case "options":
			m.Options, err = d.pairs(e.value)
		default:
			if !userOwn(e.key) {
				err = invalid(unknownHint(e.key, mountKeys), "unknown key %s", e.key)
			}
		}
		if err != nil {
			return m, err
		}
	}
	return m, nil
}
