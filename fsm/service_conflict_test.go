package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func TestAPortConflictAtTheGateFailsTheParent(t *testing.T) {
	m := forServices(t)
	publishes := func(s *Service) { s.Spec.Network = Network{Private: true, Ports: []PublishedPort{{2222, 22, TCP}}} }
	id := m.declare(creation(1, "shop"), []Service{service("db", 1), service("git", 1, publishes, after("db", ServiceHealthy))})
	m.runServices(id, "db")
	m.runServices(m.declare(creation(2, "other"), []Service{service("git", 1, publishes)}))
	m.runServices(id)
	m.wantServices(id, "db#1:cancelled git#1:failed")
	if d := m.deployment(id); d.Status != StatusFailed || !strings.Contains(d.Failure.Message, "port 2222/tcp is in use") {
		t.Errorf("the parent is %s: %+v", d.Status, d.Failure)
	}
}

// The volume of a mounted folder is named after its path in the source, and an anonymous one after its service, so a name
// can change without anyone asking for it.
func TestAServiceDoesNotStartOnAnotherVolumeUnlessAccepted(t *testing.T) {
	at := func(volume string) func(*Service) {
		return func(s *Service) { s.Spec.Container.Volumes = []Volume{{Name: volume, Path: "/data"}} }
	}
	for _, c := range []struct {
		name    string
		next    []Service
		refused bool
	}{
		{"another volume", []Service{service("db", 2, at("other")), service("files", 1, at("files"))}, true},
		{"renamed with its volume", []Service{service("postgres", 1, at("other")), service("files", 1, at("files"))}, true},
		{"renamed", []Service{service("uploads", 1, at("files")), service("postgres", 1, at("db"))}, false},
		{"added", []Service{service("cache", 1, at("other")), service("db", 1, at("db")), service("files", 1, at("files"))}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := forServices(t)
			m.deployServices(1, []Service{service("db", 1, at("db")), service("files", 1, at("files"))})
			start := func(n int) *Deployment {
				id := m.declare(creation(n, "shop"), c.next)
				m.runServices(id, c.next[0].Name)
				return m.member(id, c.next[0].Name)
			}
			w := start(2)
			if err := m.state().CheckVolumeChange(w); (errs.CodeOf(err) == errs.Conflict) != c.refused {
				t.Fatalf("the check returned %v", err)
			}
			if !c.refused {
				return
			}
			m.ok(DeploymentFail{ID: w.ID, Phase: w.Phase})
			m.ok(VolumeAcceptChange{Project: "shop", Deployment: w.ID})
			if err := m.state().CheckVolumeChange(start(3)); err != nil {
				t.Errorf("after accepting the change: %v", err)
			}
		})
	}
}

func TestEveryRenamedServiceIsCheckedAndNamed(t *testing.T) {
	mounts := func(volumes ...string) func(*Service) {
		return func(s *Service) {
			for _, v := range volumes {
				name, path, _ := strings.Cut(v, ":")
				s.Spec.Container.Volumes = append(s.Spec.Container.Volumes, Volume{Name: name, Path: path})
			}
		}
	}
	m := forServices(t)
	m.ok(ClusterLevel{Level: Level9})
	m.deployServices(1, []Service{service("app", 1, mounts("of-app:/data", "media:/media")), service("db", 1, mounts("pg:/pg")), service("worker", 1, mounts("media:/media"))})
	id := m.declare(creation(2, "shop"), []Service{service("db", 2, mounts("moved:/pg")), service("jobs", 1, mounts("media:/media")), service("web", 1, mounts("of-web:/data", "media:/media"))})
	m.runServices(id, "db", "jobs", "web")
	if got := m.state().DescribeVolumeChanges(m.member(id, "db")); !strings.Contains(got, "moved") || !strings.Contains(got, "of-web") || strings.Contains(got, "jobs") {
		t.Errorf("the changes are %q", got)
	}
}

func TestAServiceThatWasDeployedWhileStoppedHasNotStarted(t *testing.T) {
	for _, level := range []Level{Level8, Level9} {
		m := forServices(t)
		if level > Level8 {
			m.ok(ClusterLevel{Level: level})
		}
		first := m.deployServices(1, []Service{service("db", 1), service("web", 1)})
		m.ok(ProjectStop{Project: "shop", Services: []string{"db"}})
		if live := m.member(first, "db"); m.state().LastStarted(live) != live {
			t.Error("a stopped service has started before")
		}
		second := m.deployServices(2, []Service{service("db", 2), service("web", 1)})
		if got := m.state().LastStarted(m.member(second, "db")); got.Number != 1 {
			t.Errorf("level %d: #%d started last", level, got.Number)
		}
	}
}

// Otherwise the removal limit takes them for a sign of lost state, and waits for an operator.
func TestTheMountedFilesOfCollectedServicesAreAccountedFor(t *testing.T) {
	m := forServices(t)
	first := m.deployServices(1, []Service{service("web", 1, func(s *Service) {
		s.Spec.Container.Compose = &Compose{Mounts: []Mount{{Type: MountTree, Source: "conf", Target: "/conf"}}, Files: digest("files")}
	})})
	m.deployServices(2, []Service{service("web", 2)})
	m.ok(DeploymentCollect{ID: first})
	if !m.state().Remembered()[digest("files")] {
		t.Error("the state does not account for the blob")
	}
}
