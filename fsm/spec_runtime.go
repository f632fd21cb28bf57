package fsm

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Runtime overrides how a container's process is run. The names follow Docker Compose.
type Runtime struct {
	Entrypoint []string          `json:"entrypoint,omitempty"` // overrides the image's entrypoint
	User       string            `json:"user,omitempty"`       // name or UID, with an optional :group
	Init       bool              `json:"init,omitempty"`       // run an init process that forwards signals and reaps children
	ReadOnly   bool              `json:"read_only,omitempty"`  // read-only root file system; volumes and tmpfs stay writable
	Tmpfs      []string          `json:"tmpfs,omitempty"`      // paths to mount as tmpfs
	ShmSize    int64             `json:"shm_size,omitempty"`   // size of /dev/shm in bytes
	Ulimits    map[string]Ulimit `json:"ulimits,omitempty"`    // keyed by name, such as nofile
	// CapAdd lists additional Linux capabilities, in upper case and without CAP_; see Spec.HostRights.
	CapAdd []string `json:"cap_add,omitempty" level:"8"`

	// The remaining fields mean the same as those of Compose; see Container.Options.
	Preset      Preset            `json:"preset,omitempty" level:"9"` // "" for the default
	WorkingDir  string            `json:"working_dir,omitempty" level:"9"`
	StopSignal  string            `json:"stop_signal,omitempty" level:"9"`
	TTY         bool              `json:"tty,omitempty" level:"9"`
	StdinOpen   bool              `json:"stdin_open,omitempty" level:"9"`
	GroupAdd    []string          `json:"group_add,omitempty" level:"9"`
	ExtraHosts  []string          `json:"extra_hosts,omitempty" level:"9"`
	Labels      map[string]string `json:"labels,omitempty" level:"9"`
	Sysctls     map[string]string `json:"sysctls,omitempty" level:"9"`
	CapDrop     []string          `json:"cap_drop,omitempty" level:"9"`
	SecurityOpt []string          `json:"security_opt,omitempty" level:"9"` // see Compose.AddSecurityOption
	Mounts      []Mount           `json:"mounts,omitempty" level:"9"`       // of type MountHost, MountTmpfs or MountDriver
	Devices     []Device          `json:"devices,omitempty" level:"9"`
	Privileged  bool              `json:"privileged,omitempty" level:"9"`
	NetworkMode string            `json:"network_mode,omitempty" level:"9"` // host, or "" or bridge
	PID         string            `json:"pid,omitempty" level:"9"`          // host, or "" or private
	IPC         string            `json:"ipc,omitempty" level:"9"`          // host, or "" or private
}

// hostMode selects the node's namespace in NetworkMode, PID and IPC.
const hostMode = "host"

// Ulimit is a per-process resource limit.
type Ulimit struct {
	Soft int64 `json:"soft"`
	Hard int64 `json:"hard"`
}

// ulimitNames lists the ulimits that a container may set. Container-wide memory and process limits are in Resources.
var ulimitNames = map[string]bool{"core": true, "cpu": true, "data": true, "fsize": true, "locks": true, "memlock": true, "msgqueue": true,
	"nice": true, "nofile": true, "nproc": true, "rss": true, "rtprio": true, "rttime": true, "sigpending": true, "stack": true}

var userForm = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,63})?$`)

const (
	maxTmpfs = 16
	minShm   = 1 << 20
	maxShm   = 1 << 40
)

func (r Runtime) validate() error {
	if r.User != "" && !userForm.MatchString(r.User) {
		return invalid("user", "invalid container user %q", clip(r.User)).WithHint("use a name or UID, optionally followed by :group")
	}
	if r.ShmSize != 0 && (r.ShmSize < minShm || r.ShmSize > maxShm) {
		return invalid("shm_size", "invalid shared memory size: %d bytes", r.ShmSize).WithHint("use a size from 1MiB to 1024GiB")
	}
	if len(r.Tmpfs) > maxTmpfs {
		return invalid("tmpfs", "too many tmpfs paths: %d", len(r.Tmpfs)).WithHint("the limit is %d", maxTmpfs)
	}
	for _, p := range r.Tmpfs {
		if !mountable(p) || path.Clean(p) != strings.TrimSuffix(p, "/") {
			return invalid("tmpfs", "invalid tmpfs path %q", clip(p)).WithHint("use an absolute path in the container such as /tmp, without options")
		}
	}
	for _, name := range sortedKeys(r.Ulimits) {
		u := r.Ulimits[name]
		switch {
		case !ulimitNames[name]:
			return invalid("ulimits", "unknown ulimit %q", clip(name)).WithHint("use a setrlimit resource name such as nofile")
		case u.Soft < -1 || u.Hard < -1 || u.Hard != -1 && (u.Soft == -1 || u.Soft > u.Hard):
			return invalid("ulimits", "invalid value for ulimit %s: %d:%d", name, u.Soft, u.Hard).WithHint("use soft:hard, with soft no higher than hard; -1 means unlimited")
		}
	}
	return cmp.Or(checkCapabilities(r.CapAdd), checkCommand("entrypoint", r.Entrypoint), r.validateChoices())
}

// validateChoices checks what Container.Options cannot carry over. Spec.validateCompose checks the result.
func (r Runtime) validateChoices() error {
	choices := [][4]string{{"preset", string(r.Preset), string(PresetRestricted), string(PresetDocker)},
		{"network_mode", r.NetworkMode, hostMode, "bridge"}, {"pid", r.PID, hostMode, "private"}, {"ipc", r.IPC, hostMode, "private"}}
	for _, c := range choices {
		if field, value := c[0], c[1]; value != "" && !slices.Contains(c[2:], value) {
			return invalid(field, "invalid %s value %q", field, clip(value)).WithHint("use %s or %s", c[2], c[3])
		}
	}
	for _, m := range r.Mounts {
		if !slices.Contains([]MountType{MountHost, MountTmpfs, MountDriver}, m.Type) || m.MayHoldData || m.DiscardWrites || m.Shared != "" || m.UID|m.GID != 0 || m.Mode != 0 {
			return invalid("mounts", "unsupported %s mount at %s", clip(string(m.Type)), clip(m.Target)).
				WithHint("use the type host, tmpfs or driver, with only source, target, read_only, driver and options")
		}
	}
	return nil
}

func checkCapabilities(names []string) error {
	if len(names) > 2*maxComposeItems { // twice the list limit, because names may combine cap_add and cap_drop
		return invalid("cap_add", "too many capabilities: %d", len(names)).WithHint("remove some of the entries from cap_add or cap_drop")
	}
	for _, name := range names {
		if !capabilityForm.MatchString(name) || strings.HasPrefix(name, "CAP_") {
			return invalid("cap_add", "invalid capability %q", clip(name)).WithHint("use a name such as NET_ADMIN")
		}
	}
	return nil
}
