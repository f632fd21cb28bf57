package rest

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// hostRights lists the field names, without "_" and "-", that other systems use to give a container access to its host.
var hostRights = []string{"privileged", "networkmode", "network", "hostnetwork", "net", "pid", "pidmode", "hostpid", "ipc", "ipcmode", "hostipc",
	"uts", "utsmode", "userns", "usernsmode", "cgroup", "cgroupns", "cgroupparent", "capadd", "capabilities", "devices", "devicerequests",
	"gpus", "binds", "bind", "mounts", "mount", "volumesfrom", "hostpath", "securityopt", "securitycontext", "sysctls", "runtime",
	"hostconfig", "oomscoreadj", "tmpfs", "extrahosts", "links", "publish", "portbindings"}

// volumeRights lists the corresponding field names of a volume.
var volumeRights = []string{"type", "source", "src", "host", "hostpath", "bind", "driver", "driveropts", "options", "propagation"}

var (
	specType   = reflect.TypeFor[api.Spec]()
	deployType = reflect.TypeFor[api.Deploy]()
	volumeType = reflect.TypeFor[fsm.Volume]()
)

// forbidden rejects a field that would give a container access to its host, with a clearer error than "unknown field".
func forbidden(t reflect.Type, name, path string) error {
	plain := strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(name))
	switch {
	case t == specType && slices.Contains([]string{"cap_add", "privileged", "network_mode", "pid", "ipc", "devices", "mounts", "security_opt"}, name):
		return errs.From(PolicyError(path)).WithHint("use runtime.%s instead. For access to the host, an administrator must run kontiki host-rights grant", name)
	case (t == specType || t == deployType) && slices.Contains(hostRights, plain), t == volumeType && slices.Contains(volumeRights, plain):
		return PolicyError(path)
	}
	return nil
}

func PolicyError(path string) error {
	return errs.New(errs.Policy, "%s is not allowed: it would give the container access to the host", errs.Clip(path)).WithField(errs.Clip(path)).
		WithHint("remove the field. To persist files, use a named volume: {\"name\":\"data\",\"path\":\"/data\"}")
}

// hostPath rejects a bind mount in the short form "/host/path:/container/path".
func hostPath(t reflect.Type, element json.RawMessage, path string) error {
	var short string
	if t != volumeType || json.Unmarshal(element, &short) != nil {
		return nil
	}
	if source, _, _ := strings.Cut(short, ":"); IsHostPath(source) {
		return PolicyError(path)
	}
	return nil
}

// IsHostPath reports whether a volume name is actually a host path.
func IsHostPath(name string) bool {
	return strings.ContainsAny(name, `/\`) || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "~")
}
