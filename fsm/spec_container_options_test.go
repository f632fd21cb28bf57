package fsm

import (
	"slices"
	"testing"

	"kontiki/errs"
)

// hostOptions has a runtime setting for each kind of host right.
var hostOptions = map[string]Runtime{
	"privileged":                      {Privileged: true},
	"host-network":                    {NetworkMode: "host"},
	"host-pid":                        {PID: "host"},
	"host-ipc":                        {IPC: "host"},
	"device:/dev/dri":                 {Devices: []Device{{Source: "/dev/dri", Target: "/dev/dri"}}},
	"security-opt:seccomp=unconfined": {SecurityOpt: []string{"seccomp:unconfined"}},
	"path:/srv/media":                 {Mounts: []Mount{{Type: MountHost, Source: "/srv/media", Target: "/media"}}},
	"docker-socket":                   {Mounts: []Mount{{Type: MountHost, Source: "/var/run/docker.sock", Target: "/docker.sock", ReadOnly: true}}},
	"volume-driver":                   {Mounts: []Mount{{Type: MountDriver, Source: "root", Target: "/host", Options: map[string]string{"device": "/", "o": "bind"}}}},
}

// A project file is read on the builder, so anyone with push access to the repository controls the spec in its report.
func TestProjectFileGainsNoHostRight(t *testing.T) {
	for right, runtime := range hostOptions {
		m := atLevel(t, LevelNewest)
		spec := DefaultSpec()
		spec.Container.Runtime = runtime
		if got := spec.HostRights(); !slices.Equal(got, []string{right}) || spec.Needs() != Level9 {
			t.Errorf("%s: requires %v and level %d", right, got, spec.Needs())
		}
		build := func(create DeploymentCreate) *Deployment {
			create.Requested = []byte("{}")
			m.ok(create)
			m.ok(DeploymentStart{ID: create.ID, Builder: "n1", Targets: []string{"n1"}})
			m.until(create.ID, PhaseBuilding)
			m.ok(StepReport{Deployment: create.ID, Phase: PhaseBuilding, Attempt: 1, Node: "n1", Spec: &spec, Artifact: imageArtifact(create.ID)})
			return m.deployment(create.ID)
		}
		if d := build(creation(1, "shop")); d.Failure == nil || d.Failure.Code != errs.Policy {
			t.Errorf("%s without a grant: %s, %+v", right, d.Status, d.Failure)
		}
		m.ok(HostRightGrant{Project: "shop", Right: right})
		if d := build(creation(2, "blog")); d.Failure == nil || d.Failure.Code != errs.Policy {
			t.Errorf("%s in another project: %s, %+v", right, d.Status, d.Failure)
		}
		if d := build(creation(3, "shop")); d.Failure != nil {
			t.Errorf("%s with a grant: %+v", right, d.Failure)
		}
		m.refuse(errs.Conflict, HostRightRevoke{Project: "shop", Right: right})
		for _, preview := range []*Deployment{{Project: "shop", Spec: spec, Preview: true}, {Project: "pr7--shop", Spec: spec}} {
			if m.state().CheckHostRights(preview) == nil {
				t.Errorf("%s: a preview in project %s has the right", right, preview.Project)
			}
		}
	}
}

func TestInvalidContainerOptions(t *testing.T) {
	for _, tt := range []struct {
		field   string
		runtime Runtime
	}{
		{"preset", Runtime{Preset: "none"}},
		{"network_mode", Runtime{NetworkMode: "container:other"}},
		{"pid", Runtime{PID: "container:other"}},
		{"ipc", Runtime{IPC: "container:other"}},
		{"labels", Runtime{Labels: map[string]string{"kontiki.project": "other"}}},
		{"sysctls", Runtime{Sysctls: map[string]string{"vm.swappiness": "1"}}},
		{"sysctls", Runtime{Sysctls: map[string]string{"net.ipv6.ip_nonlocal_bind": "1"}}}, // on the shared bridge
		{"security_opt", Runtime{SecurityOpt: []string{"systempaths=unconfined"}}},
		{"mounts", Runtime{Mounts: []Mount{{Type: MountTree, Source: "a", Target: "/a"}}}},
		{"mounts", Runtime{Mounts: []Mount{{Type: MountHost, Source: "/etc/localtime/../shadow", Target: "/a", ReadOnly: true}}}},
		{"mounts", Runtime{Mounts: []Mount{{Type: MountTmpfs, Target: "/a", Options: map[string]string{"dev": ""}}}}},
		{"mounts", Runtime{Tmpfs: []string{"/a"}, Mounts: []Mount{{Type: MountTmpfs, Target: "/a"}}}},
	} {
		spec := DefaultSpec()
		spec.Container.Runtime = tt.runtime
		if err := spec.Validate(); err == nil || errs.From(err).Field != tt.field {
			t.Errorf("%+v: %v, want an error for %s", tt.runtime, err, tt.field)
		}
	}
}

func TestContainersThatShareTheNodeExcludeEachOther(t *testing.T) {
	s := atLevel(t, LevelNewest).state()
	for right, runtime := range hostOptions {
		old := &Deployment{ID: nth(1), Project: "shop", Source: Source{Type: SourceImage}, Spec: Spec{Container: Container{Runtime: runtime}}}
		next := *old
		next.ID = nth(2)
		if got, want := s.Excludes(&next, old), slices.Contains([]string{"host-network", "path:/srv/media", "volume-driver"}, right); got != want {
			t.Errorf("%s: Excludes returned %v", right, got)
		}
	}
}
