package fsm

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// DefaultCapabilities are the capabilities of PresetDocker: Docker's defaults except NET_RAW, which a container must
// request; see RestrictsRawSockets. Any container can add these capabilities without a host right.
var DefaultCapabilities = []string{"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE",
	"SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"}

// RestrictsRawSockets reports whether the container adds NET_RAW and runs with a seccomp profile that prevents address
// spoofing. NET_RAW then requires no host right. The profile does not apply together with settings that control the network or
// replace the profile, each of which requires a host right.
func (s Spec) RestrictsRawSockets() bool {
	c := s.Container.Options()
	return slices.Contains(c.CapAdd, "NET_RAW") && !slices.Contains(c.CapAdd, "NET_ADMIN") && !slices.Contains(c.CapAdd, "ALL") && !c.Privileged && !c.HostNetwork &&
		!slices.ContainsFunc(c.SecurityOpt, func(option string) bool { return strings.HasPrefix(option, "seccomp") })
}

// HostRights returns the sorted host rights that the spec requires, such as "privileged" or "path:/srv/media:ro". An
// administrator must grant each of them to the project.
func (s Spec) HostRights() (rights []string) {
	c := s.Container.Options()
	for right, used := range map[string]bool{"privileged": c.Privileged, "host-network": c.HostNetwork, "host-pid": c.HostPID, "host-ipc": c.HostIPC} {
		if used {
			rights = append(rights, right)
		}
	}
	for _, name := range c.CapAdd {
		if !slices.Contains(DefaultCapabilities, name) && (name != "NET_RAW" || !s.RestrictsRawSockets()) {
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

const rightDockerSocket = "docker-socket"

// IsTimeZoneFile reports whether a path on the node holds the node's time zone. Any container may read these files.
func IsTimeZoneFile(path string) bool { return path == "/etc/localtime" || path == "/etc/timezone" }

// hostRight returns the host right that the mount requires, or "".
func (m Mount) hostRight() string {
	switch {
	case m.Type == MountDriver:
		return "volume-driver"
	case m.Type != MountHost, m.ReadOnly && IsTimeZoneFile(m.Source):
		return ""
	case strings.TrimPrefix(m.Source, "/var") == "/run/docker.sock": // even read-only: such a mount does not prevent writes to a socket
		return rightDockerSocket
	case m.ReadOnly:
		return "path:" + m.Source + ":ro"
	}
	return "path:" + m.Source
}

var hostRightForm = regexp.MustCompile(`^(privileged|host-(network|pid|ipc)|docker-socket|volume-driver|capability:[A-Z_]+|device:/[^:]*|path:/[^:]*(:ro)?|security-opt:.+)$`)

const maxHostRights = 256

// grants reports whether the project has the host right. Write access to a path includes read access, but not access to the
// paths below it, because a container could replace one of those paths with a symbolic link.
func (p *Project) grants(right string) bool {
	return p != nil && (slices.Contains(p.HostRights, right) || strings.HasPrefix(right, "path:") && slices.Contains(p.HostRights, strings.TrimSuffix(right, ":ro")))
}

// MissingHostRights returns the host rights that the spec requires and the project lacks. p may be nil.
func (p *Project) MissingHostRights(spec Spec) []string {
	return slices.DeleteFunc(spec.HostRights(), p.grants)
}

// CheckHostRights returns a Policy error if the workload requires a host right that its project lacks. Previews never have
// host rights.
func (s *State) CheckHostRights(d *Deployment) *errs.Error { return s.checkHostRights(d, nil) }

// checkHostRights is like CheckHostRights, but its hint also has the rights that the other services lack.
func (s *State) checkHostRights(d *Deployment, services []Service) *errs.Error {
	workload, file := "the container", "project file"
	if d.Service != "" {
		workload, file = "service "+strconv.Quote(d.Service), "compose file"
	}
	if required := d.Spec.HostRights(); (d.Preview || IsPreviewName(d.Project)) && len(required) > 0 {
		return errs.New(errs.Policy, "%s requires host rights, which a preview cannot have: %s", workload, strings.Join(required, ", ")).
			WithHint("remove these settings from the preview's %s", file)
	}
	if missing := s.Project(d.Project).MissingHostRights(d.Spec); len(missing) > 0 {
		all := missing
		if s.Has(feature.RestoreHints) {
			for _, service := range services {
				all = sortedSet(slices.Concat(all, s.Project(d.Project).MissingHostRights(service.Spec)))
			}
		}
		return errs.New(errs.Policy, "%s requires host rights that project %q does not have: %s", workload, d.Project, strings.Join(missing, ", ")).
			WithHint("an administrator can grant these rights: kontiki host-rights grant %s %s", d.Project, strings.Join(all, " "))
	}
	return nil
}

// CheckHostRight returns an Invalid error unless right has the form of a host right.
func CheckHostRight(right string) error {
	if hostRightForm.MatchString(right) && shortText(right) {
		return nil
	}
	return invalid("right", "unknown host right %q", clip(right)).WithHint("use privileged, host-network, host-pid, host-ipc, docker-socket, " +
		"volume-driver, capability:NAME, device:PATH, path:PATH, path:PATH:ro or security-opt:OPTION")
}

// HostRightGrant grants a host right to a project.
type HostRightGrant struct {
	Project string `cbor:"project"`
	Right   string `cbor:"right"`
}

// Kind implements Body.
func (HostRightGrant) Kind() Kind { return "host_right.grant" }

// HostRightRevoke revokes a host right. It is rejected while a container of the project uses the right.
type HostRightRevoke HostRightGrant

// Kind implements Body.
func (HostRightRevoke) Kind() Kind { return "host_right.revoke" }

func init() {
	registerAt(Level8, true, applyHostRightGrant, func(b HostRightGrant) string { return b.Project + " " + b.Right })
	registerAt(Level8, true, applyHostRightRevoke, func(b HostRightRevoke) string { return b.Project + " " + b.Right })
}

func applyHostRightGrant(t *tx, _ Command, b HostRightGrant) (any, error) {
	old := t.state().Project(b.Project)
	if old == nil {
		return nil, notFound("project", b.Project)
	}
	if err := cmp.Or(notForPreview(b.Project, "host rights"), CheckHostRight(b.Right)); err != nil {
		return nil, err
	}
	p := *old
	if p.HostRights, p.UpdatedAt = with(old.HostRights, b.Right), t.now; len(p.HostRights) > maxHostRights {
		return nil, invalid("right", "a project can have at most %d host rights", maxHostRights).WithHint("revoke the host rights that the project no longer needs")
	}
	put(t, tableProjects, &p, &p.Indexes)
	return nil, nil
}

func applyHostRightRevoke(t *tx, _ Command, b HostRightRevoke) (any, error) {
	old := t.state().Project(b.Project)
	if old == nil {
		return nil, notFound("project", b.Project)
	}
	if !slices.Contains(old.HostRights, b.Right) {
		return nil, errs.New(errs.NotFound, "project %q does not have the host right %q", old.Name, clip(b.Right)).
			WithHint("list the project's host rights with: kontiki host-rights list %s", old.Name)
	}
	p := *old
	p.HostRights, p.UpdatedAt = without(old.HostRights, b.Right), t.now
	for w := range t.state().WorkloadsOf(p.Name) {
		if len(p.MissingHostRights(w.Spec)) == len(old.MissingHostRights(w.Spec)) {
			continue
		}
		resumes := w.Status == StatusActive && p.Restore.Active() && slices.Contains(p.Restore.Services, w.Service) && t.has(feature.ReplacedData)
		if w.Live() || w.Status == StatusRunning || resumes {
			return nil, errs.New(errs.Conflict, "deployment #%d of project %q uses the host right %s", w.Number, p.Name, b.Right).
				WithHint("redeploy the project without this host right, or delete the project; then revoke the right")
		}
		if j := t.state().JobUsing(w); j != nil && t.has(feature.Issuers) {
			return nil, errs.New(errs.Conflict, "a run of job %s of project %q uses the host right %s", j.Spec.Name, p.Name, b.Right).
				WithHint("wait for the run, or cancel it: kontiki jobs cancel %s %s", p.Name, j.Spec.Name)
		}
	}
	put(t, tableProjects, &p, &p.Indexes)
	return nil, nil
}
