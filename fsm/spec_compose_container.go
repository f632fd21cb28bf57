package fsm

import (
	"cmp"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// Compose holds the container settings of a service of a compose file. Such a container defaults to PresetDocker, and gets
// no PORT variable. Read the settings with Container.Options.
type Compose struct {
	// Worker means that the service receives no HTTP requests, whichever ports its image exposes. Port must be 0.
	Worker  bool          `json:"worker,omitempty"`
	Restart RestartPolicy `json:"restart,omitempty"`
	// PreviewTasks sets how a preview runs the service's tasks, which are its release commands or the service itself if it
	// is a one-shot service.
	PreviewTasks PreviewTasks `json:"preview_tasks,omitempty"`
	// NoImageHealthcheck disables the image's HEALTHCHECK.
	NoImageHealthcheck bool `json:"no_image_healthcheck,omitempty"`
	// MayFinish means that a container which never listened on a port, and exits with code 0 by itself, is not restarted.
	MayFinish bool `json:"may_finish,omitempty" level:"9,optional"`
	// AwaitExit makes a deployment wait briefly for such a container to exit, and fail if it exits with an error.
	AwaitExit bool `json:"await_exit,omitempty" level:"9,optional"`
	// Expose lists the TCP ports that the compose file declares for a service without routes.
	Expose []uint16 `json:"-" cbor:"expose,omitempty" level:"9,optional"`

	WorkingDir      string            `json:"working_dir,omitempty"`
	Hostname        string            `json:"hostname,omitempty"`    // a DNS name in the project network
	ExtraHosts      []string          `json:"extra_hosts,omitempty"` // name:address; the address may be host-gateway
	TTY             bool              `json:"tty,omitempty"`
	StdinOpen       bool              `json:"stdin_open,omitempty"`
	GroupAdd        []string          `json:"group_add,omitempty"`
	Sysctls         map[string]string `json:"sysctls,omitempty"` // namespaced parameters only
	StopSignal      string            `json:"stop_signal,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	CapAdd          []string          `json:"cap_add,omitempty"` // upper case, without CAP_; see HostRights
	CapDrop         []string          `json:"cap_drop,omitempty"`
	NoNewPrivileges bool              `json:"no_new_privileges,omitempty"`
	// UseHostname makes Hostname the container's host name too, instead of a generated one.
	UseHostname bool `json:"use_hostname,omitempty" level:"9"`
	// UnsetEnv lists the variables of the image that the container does not get.
	UnsetEnv []string `json:"unset_env,omitempty" level:"9"`

	// Mounts lists everything that is mounted besides Container.Volumes.
	Mounts []Mount `json:"mounts,omitempty"`
	// Files is the digest of the blob that holds the source files for the mounts of type MountTree.
	Files string `json:"files,omitempty"`
	// ExactFiles is set if those files have the modes of the source and may be shared. It is not set for services that were
	// created before Level9.
	ExactFiles bool `json:"-" cbor:"exact_files,omitempty" level:"9,optional"`
	// FolderModes holds the permissions of the source folders that volumes replace, by container path.
	FolderModes map[string]uint32 `json:"-" cbor:"folder_modes,omitempty" level:"9,optional"`
	// Handover is set until a deployment that takes over the live container's writable source folders goes live. The two
	// containers must not write to those folders at the same time.
	Handover bool `json:"-" cbor:"handover,omitempty" level:"9"`

	// The remaining fields require host rights.
	Privileged  bool     `json:"privileged,omitempty"`
	HostNetwork bool     `json:"host_network,omitempty"`
	HostPID     bool     `json:"host_pid,omitempty"`
	HostIPC     bool     `json:"host_ipc,omitempty"`
	Devices     []Device `json:"devices,omitempty"`
	SecurityOpt []string `json:"security_opt,omitempty"` // such as seccomp=unconfined
}

// RestartPolicy says what happens when a service's container exits.
type RestartPolicy string

// The restart policies. RestartNo and RestartOnFailure define a one-shot service, which must exit with code 0.
const (
	RestartAlways    RestartPolicy = ""
	RestartNo        RestartPolicy = "no"
	RestartOnFailure RestartPolicy = "on-failure" // retried a few times before the deployment fails
)

// OneShot reports whether the container runs to completion instead of serving.
func (c Container) OneShot() bool { return c.Compose != nil && c.Compose.Restart != RestartAlways }

// Device is a device of the node that a container may use.
type Device struct {
	Source      string `json:"source"`
	Target      string `json:"target"`
	Permissions string `json:"permissions,omitempty"` // any of r, w and m; "" for all
}

// MountType is the kind of a Mount.
type MountType string

// The mount types. The comment on each type says what Mount.Source holds.
const (
	MountTree     MountType = "tree"     // a file or directory of the source tree, as a slash-separated relative path
	MountVariable MountType = "variable" // a file whose content is a variable of the spec; see PrivateVariable
	MountTmpfs    MountType = "tmpfs"    // Source is unused
	MountHost     MountType = "host"     // an absolute path on the node
	MountDriver   MountType = "driver"   // the name of a volume that a volume driver provides
)

// Mount is a mount other than a managed volume.
type Mount struct {
	Type     MountType `json:"type"`
	Source   string    `json:"source,omitempty"`
	Target   string    `json:"target"`
	ReadOnly bool      `json:"read_only,omitempty"`
	// MayHoldData marks a writable mount of a source directory, unless the compose file declares that writes to the
	// directory may be discarded. Such a directory must not be mounted where the image stores data.
	MayHoldData bool `json:"may_hold_data,omitempty"`
	// DiscardWrites is set if the compose file declares that writes to a file or directory of the source may be discarded.
	// It is not part of Service.Input, which must equal that of earlier versions; State.Unchanged compares it instead.
	DiscardWrites bool `json:"-" cbor:"discard_writes,omitempty" level:"9,optional"`
	// Shared identifies the copy of a MountTree that all services with the same value use on a node. It is "" if the service
	// has its own copy.
	Shared string `json:"shared,omitempty" level:"9"`
	// UID, GID and Mode apply to MountVariable. Mode 0 means 0444.
	UID  int    `json:"uid,omitempty"`
	GID  int    `json:"gid,omitempty"`
	Mode uint32 `json:"mode,omitempty"`
	// Driver is the volume driver of MountDriver; "" for local.
	Driver string `json:"driver,omitempty"`
	// Options are the driver's options, or the mount options of a tmpfs. A flag such as exec has the value "".
	Options map[string]string `json:"options,omitempty"`
}

// BindDevice returns the host path of a local driver volume that binds one, or "".
func (m Mount) BindDevice() string {
	if m.Type != MountDriver || m.Driver != "" && m.Driver != "local" || !strings.Contains(m.Options["o"], "bind") {
		return ""
	}
	return path.Clean(m.Options["device"])
}

// privatePrefix starts the names of a compose service's variables that are not part of its environment.
const privatePrefix = "KONTIKI_VAR_"

var privateReference = regexp.MustCompile(`\$\{` + privatePrefix + `[A-Za-z0-9_.]+\}`)

// PrivateVariable returns the key in Spec.Env for an encrypted value that is not part of the service's environment: the
// content of a config or secret, a variable of a release command, or a value that the spec refers to as ${key}. name may
// contain only characters that are valid in a variable's name.
func PrivateVariable(name string) string { return privatePrefix + name }

// commandPrefix starts the names of the private variables that a single container may have too.
const commandPrefix = privatePrefix + "command."

// CommandVariable returns the private variable for a secret that a project file interpolates into a command or build argument.
func CommandVariable(name string) string { return commandPrefix + name }

// ScriptVariable returns the name of the variable with a secret that build.command or build.start refers to.
func ScriptVariable(name string) string { return "KONTIKI_SECRET_" + name }

// CutCommandVariable is the inverse of CommandVariable.
func CutCommandVariable(key string) (name string, found bool) {
	return strings.CutPrefix(key, commandPrefix)
}

// SplitEnv splits decrypted variables into the container's environment and the private variables.
func (c Container) SplitEnv(all map[string]string) (env, private map[string]string) {
	env, private = map[string]string{}, map[string]string{}
	for name, value := range all {
		if c.Compose != nil && strings.HasPrefix(name, privatePrefix) || strings.HasPrefix(name, commandPrefix) {
			private[name] = value
		} else {
			env[name] = value
		}
	}
	return env, private
}

// ExpandPrivate replaces each ${key} in text, where key is a private variable in env, with its value.
func ExpandPrivate(text string, env map[string]string) string {
	return privateReference.ReplaceAllStringFunc(text, func(reference string) string {
		if value, set := env[reference[2:len(reference)-1]]; set {
			return value
		}
		return reference
	})
}

// CheckCommandSecrets returns an error if a command refers to a CommandVariable that env lacks, as after a preview has inherited
// the command. The reference must not serve as a password.
func CheckCommandSecrets(command []string, env map[string]string) error {
	for _, reference := range privateReference.FindAllString(strings.Join(command, " "), -1) {
		key := reference[2 : len(reference)-1]
		if name, found := CutCommandVariable(key); found && env[key] == "" {
			return errs.New(errs.Invalid, "a command uses the secret ${%s} of another deployment", clip(name)).WithHint("set the command in this deployment's kontiki.yaml")
		}
	}
	return nil
}

// exclusive reports whether two containers of the service would compete for the node's ports or write to the same files.
func (c Compose) exclusive() bool {
	return c.HostNetwork || c.Handover || slices.ContainsFunc(c.Mounts, Mount.holdsData)
}

const maxComposeItems = 128 // limit on the entries of each list or map

var (
	hostnameForm   = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,252}$`)
	signalForm     = regexp.MustCompile(`^([A-Z][A-Z0-9+-]{1,15}|[1-9][0-9]?)$`)
	capabilityForm = regexp.MustCompile(`^[A-Z][A-Z_]{1,31}$`)
	sysctlForm     = regexp.MustCompile(`^(net(\.[A-Za-z0-9_-]+)+|fs\.mqueue\.[a-z_]+|kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced))$`)
	tmpfsOption    = regexp.MustCompile(`^(r[ow]|(no)?(exec|suid|atime)|nodev|(size|nr_inodes|mode|uid|gid)=[0-9]+[kmgKMG%]?)$`)
	securityOption = regexp.MustCompile(`^(seccomp=unconfined|(apparmor|label)=[A-Za-z0-9_.:,-]{1,128})$`)
	devicePerms    = regexp.MustCompile(`^[rwm]{0,3}$`)
)

// validateCompose validates the container's options, whichever file they came from.
func (s Spec) validateCompose() error {
	s.Container.Runtime.CapAdd = nil // Runtime.validate allows more entries
	c := s.Container.Options().Compose
	switch {
	case max(len(c.ExtraHosts), len(c.GroupAdd), len(c.Sysctls), len(c.Labels), len(c.CapAdd), len(c.CapDrop), len(c.Mounts), len(c.Devices), len(c.SecurityOpt), len(c.Expose)) > maxComposeItems:
		return invalid("compose", "one of the service's settings, such as labels, volumes or extra_hosts, has more than %d entries", maxComposeItems).WithHint("remove some of the entries")
	case !slices.Contains([]RestartPolicy{RestartAlways, RestartNo, RestartOnFailure}, c.Restart):
		return invalid("restart", "unknown restart policy %q", clip(string(c.Restart))).WithHint("use \"no\" or \"on-failure\", or omit the setting")
	case !slices.Contains([]PreviewTasks{"", PreviewTasksSkip, PreviewTasksUnrestricted}, c.PreviewTasks):
		return invalid("preview_tasks", "unknown preview_tasks value %q", clip(string(c.PreviewTasks))).WithHint("use isolated, skip or unrestricted")
	case c.Worker && s.Container.Port != 0:
		return invalid("port", "a worker does not receive HTTP requests, so it cannot have a port").WithHint("remove the port")
	case s.Container.OneShot() && (!c.Worker || s.Replicas > 1 || s.Replicas == ReplicasAll):
		return invalid("restart", "a one-shot service cannot have a route or several replicas").WithHint("remove the route and extra replicas, or set restart: always")
	case c.HostNetwork && s.Network.Private:
		return invalid("network_mode", "a service on the host network cannot join the project network").WithHint("remove network_mode")
	case c.HostNetwork && (len(c.Sysctls) > 0 || c.Hostname != ""):
		return invalid("network_mode", "a service on the host network cannot set sysctls or a hostname").WithHint("remove sysctls and hostname, or remove network_mode")
	case !s.Network.Private && slices.ContainsFunc(sortedKeys(s.Container.Runtime.Sysctls), func(name string) bool { return strings.HasPrefix(name, "net.") }):
		// Unlike a project network, the shared bridge does not filter what a container sends.
		return invalid("sysctls", "network sysctls require the project's own network").WithHint("set network.private to true")
	}
	mounts := s.validateMounts(c)
	if mounts != nil && s.Container.Compose == nil {
		mounts = errs.From(mounts).WithField("mounts")
	}
	return cmp.Or(c.validateProcess(), c.validateNames(), c.validateHost(), mounts)
}

func (c *Compose) validateProcess() error {
	if c.WorkingDir != "" && (!path.IsAbs(c.WorkingDir) || !shortText(c.WorkingDir)) {
		return invalid("working_dir", "invalid working directory %q", clip(c.WorkingDir)).WithHint("use an absolute path such as /app")
	}
	if c.StopSignal != "" && !signalForm.MatchString(c.StopSignal) {
		return invalid("stop_signal", "invalid signal %q", clip(c.StopSignal)).WithHint("use a name such as SIGQUIT, or a number")
	}
	for _, g := range c.GroupAdd {
		if !userForm.MatchString(g) || strings.Contains(g, ":") {
			return invalid("group_add", "invalid group %q", clip(g)).WithHint("use a group name or ID")
		}
	}
	if err := checkCapabilities(slices.Concat(c.CapAdd, c.CapDrop)); err != nil {
		return err
	}
	for _, name := range sortedKeys(c.Sysctls) {
		if !sysctlForm.MatchString(name) || !shortText(name+c.Sysctls[name]) {
			return invalid("sysctls", "sysctl %q cannot be set for a container", clip(name)).
				WithHint("containers can set only net.*, fs.mqueue.* and IPC sysctls; set any others on the node")
		}
		if strings.Contains(name, ".proxy_arp") || strings.HasSuffix(name, ".proxy_ndp") {
			return invalid("sysctls", "sysctl %s is not allowed: the container could intercept traffic for other containers", clip(name)).WithHint("remove it")
		}
	}
	return nil
}

func (c *Compose) validateNames() error {
	if c.Hostname != "" && (!hostnameForm.MatchString(c.Hostname) || len(c.Hostname) > 64) {
		return invalid("hostname", "invalid hostname %q", clip(c.Hostname)).WithHint("use at most 64 letters, digits, dots and hyphens")
	}
	for _, entry := range c.ExtraHosts {
		name, address, _ := strings.Cut(entry, ":")
		if ip, err := netip.ParseAddr(address); !hostnameForm.MatchString(name) || address != "host-gateway" && (err != nil || ip.Zone() != "") {
			return invalid("extra_hosts", "invalid host entry %q", clip(entry)).WithHint("use name:address, such as db.example.org:192.0.2.7")
		}
	}
	size := 0
	for _, name := range sortedKeys(c.Labels) {
		if name == "" || !shortText(name) || strings.HasPrefix(name, "kontiki.") {
			return invalid("labels", "invalid label %q", clip(name)).WithHint("use a name that does not start with \"kontiki.\"")
		}
		if size += len(name) + len(c.Labels[name]); size > maxCommand {
			return invalid("labels", "the labels exceed %d bytes", maxCommand).WithHint("remove some of the entries")
		}
	}
	return nil
}

func (c *Compose) validateHost() error {
	for _, d := range c.Devices {
		if !hostPath(d.Source) || !hostPath(d.Target) || !devicePerms.MatchString(d.Permissions) {
			return invalid("devices", "invalid device %q", clip(d.Source)).WithHint("use absolute paths, such as /dev/dri:/dev/dri:rw")
		}
	}
	for _, option := range c.SecurityOpt {
		if !securityOption.MatchString(option) {
			return invalid("security_opt", "unsupported security option %q", clip(option)).
				WithHint("use no-new-privileges, seccomp=unconfined, apparmor=PROFILE or label=VALUE")
		}
	}
	return nil
}

func (s Spec) validateMounts(c Compose) error {
	targets := map[string]bool{}
	for _, v := range s.Container.Volumes {
		if !v.OfImage() {
			targets[v.Path] = true
		}
	}
	for _, p := range s.Container.Runtime.Tmpfs {
		targets[p] = true
	}
	for _, m := range c.Mounts {
		if err := m.validate(s.Env); err != nil {
			return err
		}
		if targets[m.Target] {
			return invalid("volumes", "%s is mounted twice", clip(m.Target)).WithHint("remove one of the mounts")
		}
		targets[m.Target] = true
	}
	if tree := len(c.TreePaths()) > 0; tree && !ValidDigest(c.Files) || !tree && c.Files != "" {
		return invalid("volumes", "the service's bind mounts do not match the files uploaded for them")
	}
	return nil
}

// TreePaths returns the sorted sources of the tree mounts, without duplicates. c may be nil.
func (c *Compose) TreePaths() (paths []string) {
	if c == nil {
		return nil
	}
	for _, m := range c.Mounts {
		if m.Type == MountTree {
			paths = append(paths, m.Source)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func (m Mount) validate(env map[string]Sealed) error {
	special := m.Type == MountHost && hostPath(m.Target) && m.Target != "/" || m.Type == MountTmpfs && m.Target == "/dev/shm"
	if !mountable(m.Target) && !special {
		return invalid("volumes", "invalid mount target %q", clip(m.Target)).WithHint("use an absolute path outside /proc, /sys and /dev, such as /data")
	}
	valid := false
	switch m.Type {
	case MountTree:
		valid = shortText(m.Source) && path.Clean(m.Source) == m.Source && !path.IsAbs(m.Source) && !strings.HasPrefix(m.Source+"/", "../") &&
			(m.Shared == "" || ValidID(m.Shared))
	case MountVariable:
		_, valid = env[m.Source]
		valid = valid && m.Mode <= 0o777 && min(m.UID, m.GID) >= 0 && max(m.UID, m.GID) < 1<<31-1
	case MountHost:
		valid = hostPath(m.Source)
	case MountDriver:
		valid = CheckName("volume", m.Source) == nil && shortText(m.Driver)
	case MountTmpfs:
		valid = m.Source == ""
	}
	if !valid || len(m.Options) > maxComposeItems {
		return invalid("volumes", "invalid %s mount of %q at %s", clip(string(m.Type)), clip(m.Source), clip(m.Target)).WithHint("check the mount's source, owner and mode")
	}
	for _, option := range m.OptionList() {
		if !(m.Type == MountDriver && shortText(option) || m.Type == MountTmpfs && tmpfsOption.MatchString(option)) {
			return invalid("volumes", "unsupported option %q for the mount at %s", clip(option), clip(m.Target)).WithHint("remove the option")
		}
	}
	return nil
}

// OptionList returns the mount's options, sorted, as name or name=value.
func (m Mount) OptionList() (options []string) {
	for _, name := range sortedKeys(m.Options) {
		if value := m.Options[name]; value != "" {
			name += "=" + value
		}
		options = append(options, name)
	}
	return options
}

func shortText(s string) bool { return len(s) <= maxPath && Printable(s) }

// hostPath reports whether p is a clean absolute path without a colon. A colon would make a host right such as
// "path:/srv/media:ro" ambiguous.
func hostPath(p string) bool {
	return path.IsAbs(p) && path.Clean(p) == p && shortText(p) && !strings.Contains(p, ":")
}
