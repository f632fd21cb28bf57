package fsm

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

func TestHostRightsOfASpec(t *testing.T) {
	for want, c := range map[string]Compose{
		"": {CapAdd: []string{"CHOWN", "NET_RAW"}, NoNewPrivileges: true, Mounts: []Mount{{Type: MountHost, Source: "/etc/localtime", ReadOnly: true}, {Type: MountTmpfs}}},
		"host-ipc host-network host-pid privileged":          {Privileged: true, HostNetwork: true, HostPID: true, HostIPC: true},
		"capability:ALL capability:NET_RAW":                  {CapAdd: []string{"NET_RAW", "ALL"}},
		"capability:NET_ADMIN capability:NET_RAW":            {CapAdd: []string{"NET_RAW", "NET_ADMIN"}},
		"capability:NET_RAW host-network":                    {CapAdd: []string{"NET_RAW"}, HostNetwork: true},
		"capability:NET_RAW security-opt:seccomp:unconfined": {CapAdd: []string{"NET_RAW"}, SecurityOpt: []string{"seccomp:unconfined"}},
		"device:/dev/dri":                                    {Devices: []Device{{Source: "/dev/dri"}}},
		"security-opt:seccomp=unconfined":                    {SecurityOpt: []string{"seccomp=unconfined"}},
		"docker-socket volume-driver":                        {Mounts: []Mount{{Type: MountHost, Source: "/var/run/docker.sock", ReadOnly: true}, {Type: MountDriver}}},
		"path:/etc/localtime path:/srv:ro":                   {Mounts: []Mount{{Type: MountHost, Source: "/etc/localtime"}, {Type: MountHost, Source: "/srv", ReadOnly: true}}},
	} {
		got := Spec{Container: Container{Compose: &c}}.HostRights()
		if strings.Join(got, " ") != want || slices.ContainsFunc(got, func(right string) bool { return CheckHostRight(right) != nil }) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestCapabilitiesOfASingleContainerRequireAGrant(t *testing.T) {
	m := atLevel(t, Level8)
	m.ok(ProjectCreate{Name: "ping"})
	d := &Deployment{Project: "ping", Spec: DefaultSpec()}
	d.Spec.Container.Runtime.CapAdd = []string{"FSETID", "NET_RAW"}
	if err := m.f.State().CheckHostRights(d); err != nil || d.Spec.Needs() != Level8 {
		t.Errorf("Docker's defaults: %v, level %d", err, d.Spec.Needs())
	}
	d.Spec.Container.Runtime.CapAdd = []string{"FSETID", "SYS_NICE"}
	if err := m.f.State().CheckHostRights(d); err == nil || !strings.HasSuffix(err.Hint, "kontiki host-rights grant ping capability:SYS_NICE") {
		t.Errorf("without a grant: %v", err)
	}
	m.ok(HostRightGrant{Project: "ping", Right: "capability:SYS_NICE"})
	if err := m.f.State().CheckHostRights(d); err != nil {
		t.Errorf("with a grant: %v", err)
	}
	if d.Preview = true; m.f.State().CheckHostRights(d) == nil {
		t.Error("a preview has the capability")
	}
}

func TestHostRightsRequireAGrant(t *testing.T) {
	m := atLevel(t, Level8)
	media := []Service{service("web", 1, func(s *Service) {
		s.Spec.Container.Compose = &Compose{Mounts: []Mount{{Type: MountHost, Source: "/srv/media", Target: "/media", ReadOnly: true}}}
	})}
	refused := func(what, id string) {
		t.Helper()
		if d := m.deployment(id); d.Status != StatusFailed || d.Failure.Code != errs.Policy || !strings.Contains(d.Failure.Message, "path:/srv/media:ro") {
			t.Errorf("%s is %s: %+v", what, d.Status, d.Failure)
		}
	}
	refused("a deployment without a grant", m.declare(creation(1, "shop"), media))
	m.ok(HostRightGrant{Project: "shop", Right: "path:/srv"})
	refused("a deployment with a grant for the parent directory", m.declare(creation(2, "shop"), media))

	right := HostRightGrant{Project: "shop", Right: "path:/srv/media"}
	m.ok(right)
	if a := m.f.Audit(1)[0]; a.Action != right.Kind() || a.Project != "shop" || a.Object != "shop path:/srv/media" {
		t.Errorf("audit record: %+v", a)
	}
	granted := m.deployServices(3, media)
	refused("a deployment of another project", m.declare(creation(4, "blog"), media))
	preview := creation(5, "shop")
	preview.Preview = true
	refused("a preview", m.declare(preview, media))

	m.refuse(errs.Conflict, HostRightRevoke(right))
	m.deployServices(6, []Service{service("web", 2)})
	m.ok(HostRightRevoke(right))
	m.refuse(errs.NotFound, HostRightRevoke(right))
	m.ok(DeploymentRollback{ID: nth(7), Project: "shop", Target: granted})
	m.ok(DeploymentStart{ID: nth(7), Builder: "n1", Targets: []string{"n1"}})
	refused("a rollback after the revocation", nth(7))
	m.refuse(errs.Invalid, HostRightGrant{Project: "shop", Right: "root"})
}

func TestOneHintGrantsTheRightsOfAllServices(t *testing.T) {
	mounting := func(name string) Service {
		return service(name, 1, func(s *Service) {
			s.Spec.Container.Compose = &Compose{Mounts: []Mount{{Type: MountHost, Source: "/srv/" + name, Target: "/data", ReadOnly: true}}}
		})
	}
	for level, want := range map[Level]string{Level8: "grant shop path:/srv/a:ro", Level9: "grant shop path:/srv/a:ro path:/srv/b:ro"} {
		m := atLevel(t, level)
		if d := m.deployment(m.declare(creation(1, "shop"), []Service{mounting("a"), mounting("b")})); !strings.HasSuffix(d.Failure.Hint, want) {
			t.Errorf("at level %d, the hint is %q", level, d.Failure.Hint)
		}
	}
}

func TestDatabaseRecordsBelongToTheirProject(t *testing.T) {
	m := atLevel(t, LevelNewest)
	m.ok(DatabaseDump{Project: "shop", Service: "db", Node: "n1"})
	if a := m.f.Audit(1)[0]; a.Project != "shop" {
		t.Errorf("audit record: %+v", a)
	}
}
