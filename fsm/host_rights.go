package fsm

import (
	"slices"
	"strings"
)

// DefaultCapabilities are the capabilities of a compose service: Docker's defaults except NET_RAW, which would let a
// container use another container's address.
var DefaultCapabilities = []string{"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE",
	"SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"}

// HostRights returns the sorted host rights that the spec requires, such as "privileged" or "path:/srv/media:ro". An
// administrator must grant each of them to the project.
func (s Spec) HostRights() (rights []string) {
	c := s.Container.Compose
	if c == nil {
		return nil
	}
	for right, used := range map[string]bool{"privileged": c.Privileged, "host-network": c.HostNetwork, "host-pid": c.HostPID, "host-ipc": c.HostIPC} {
		if used {
			rights = append(rights, right)
		}
	}
	for _, name := range c.CapAdd {
		if !slices.Contains(DefaultCapabilities, name) {
			rights = append(rights, "capability:"+name)
		}
	}
	for _, d := range c.Devices {
		rights = append(rights, "device:"+d.Source)
	}
	for _, option := range c.SecurityOpt {
		rights = append(rights, "security-opt:"+option)
	}
	for _, m := range c.Mounts {
		if right := m.hostRight(); right != "" {
			rights = append(rights, right)
		}
	}
	slices.Sort(rights)
	return slices.Compact(rights)
}

// hostRight returns the host right that the mount requires, or "". Any container may read the node's time zone.
func (m Mount) hostRight() string {
	switch {
	case m.Type == MountDriver:
		return "volume-driver"
	case m.Type != MountHost, m.ReadOnly && (m.Source == "/etc/localtime" || m.Source == "/etc/timezone"):
		return ""
	case strings.TrimPrefix(m.Source, "/var") == "/run/docker.sock": // read-only does not restrict a socket
		return "docker-socket"
	case m.ReadOnly:
		return "path:" + m.Source + ":ro"
	}
	return "path:" + m.Source
}
