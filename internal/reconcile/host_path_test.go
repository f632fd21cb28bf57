package reconcile

import (
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// newSharedHostPathShop returns a shop, a database that is constrained to n3, and services that mount its host path.
func newSharedHostPathShop(t *testing.T) (s *shop, db, migrate, dump fsm.Service) {
	s = newShop(t, fsm.DefaultSettings())
	s.must(fsm.ProjectCreate{Name: "shop"})
	s.must(fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"})
	s.must(fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg/base:ro"})
	db, migrate, dump = fsmtest.Service("db", "1"), fsmtest.Service("a-migrate", "1"), fsmtest.Job("dump")
	db.Image, db.Scheduling.Constraints = &fsm.Image{Reference: "postgres:17"}, []string{"node.id == n3"}
	db.Spec.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}}
	migrate.OneShot = true
	migrate.Spec.Container.Compose = &fsm.Compose{Worker: true, Restart: fsm.RestartNo, Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/data"}}}
	dump.Spec.Container.Compose.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg/base", Target: "/data", ReadOnly: true}}
	return s, db, migrate, dump
}

func TestAOneShotServiceRunsBesideTheHostPathThatItMounts(t *testing.T) {
	s, db, migrate, _ := newSharedHostPathShop(t)
	web := fsmtest.Service("web", "1")
	web.Scheduling.Constraints = []string{"node.id == n1"}
	deploy := func(input string) *fsm.Deployment {
		migrate.Input = input
		id := s.queue([]fsm.Service{migrate, db, web}, false)
		s.settle()
		return s.f.State().Deployment(id)
	}
	for _, input := range []string{"first", "second"} {
		if d := deploy(input); d.Status != fsm.StatusActive {
			t.Fatalf("the %s deployment is %s: %+v", input, d.Status, d.Failure)
		}
		if nodes := s.live(migrate.Name).Targets; !slices.Equal(nodes, []string{"n3"}) {
			t.Errorf("the %s deployment has migrated on %v", input, nodes)
		}
	}
	s.must(fsm.NodeDrain{ID: "n3"})
	if d := deploy("drained"); d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Hint, "data on node n3") {
		t.Errorf("a deployment during the drain is %s: %+v", d.Status, d.Failure)
	}
	migrate.Scheduling.Constraints = []string{"node.id != n3"}
	if d := deploy("constrained"); d.Status != fsm.StatusActive {
		t.Errorf("with a constraint, the deployment is %s: %+v", d.Status, d.Failure)
	}
}

func TestAOneShotServiceFollowsAServiceOnANodeThatHasReturned(t *testing.T) {
	s, db, migrate, _ := newSharedHostPathShop(t)
	s.must(fsm.NodeDrain{ID: "n3"})
	id := s.queue([]fsm.Service{migrate, db}, false)
	s.pass(Observation{})
	if d := s.f.State().Deployment(id); len(d.Targets) == 0 || slices.Contains(d.Targets, "n3") {
		t.Fatalf("the provisional targets are %v", d.Targets)
	}
	s.must(fsm.NodeDrain{ID: "n3", Undrain: true})
	if s.settle(); !slices.Equal(s.live(migrate.Name).Targets, []string{"n3"}) {
		t.Errorf("migrated on %v", s.live(migrate.Name).Targets)
	}
}

func TestReplicasThatMountAHostPathStillSpread(t *testing.T) {
	s, db, _, dump := newSharedHostPathShop(t)
	web := fsmtest.Service("web", "1")
	web.Spec.Replicas, web.Spec.Container.Compose = 3, &fsm.Compose{Mounts: dump.Spec.Container.Compose.Mounts}
	id := s.queue([]fsm.Service{db, web}, false)
	s.settle()
	state, nodes := s.f.State(), map[string]bool{}
	for _, w := range state.Workloads(state.Deployment(id)) {
		if w.Service == "web" {
			nodes[w.Targets[0]] = true
		}
	}
	if len(nodes) != 3 {
		t.Errorf("the replicas run on %v: %+v", nodes, state.Deployment(id).Failure)
	}
}

func TestADrainLeavesASidecarWithTheHostPathThatItMounts(t *testing.T) {
	s, db, _, dump := newSharedHostPathShop(t)
	sidecar := fsmtest.Service("backup", "1")
	sidecar.Spec.Container.Compose = &fsm.Compose{Mounts: dump.Spec.Container.Compose.Mounts}
	s.queue([]fsm.Service{sidecar, db, fsmtest.Service("web", "1")}, false)
	s.settle()
	s.must(fsm.NodeDrain{ID: "n3"})
	s.settle()
	elsewhere := func(i fsm.Instance) bool { return i.Node != "n3" }
	if slices.ContainsFunc(s.live("backup").Instances, elsewhere) || !slices.ContainsFunc(s.live("web").Instances, elsewhere) {
		t.Errorf("the sidecar runs on %v, and web on %v", s.live("backup").Instances, s.live("web").Instances)
	}
	s.must(fsm.ProjectStop{Project: "shop", Services: []string{"db"}})
	if s.settle(); slices.ContainsFunc(s.live("backup").Instances, elsewhere) {
		t.Errorf("beside a stopped database, the sidecar runs on %v", s.live("backup").Instances)
	}
}

func TestAJobRunsBesideTheHostPathThatItMounts(t *testing.T) {
	s, db, _, dump := newSharedHostPathShop(t)
	id := s.queue([]fsm.Service{dump, db, fsmtest.Job("report")}, false)
	if s.settle(); s.live("db") == nil {
		t.Fatal(s.f.State().Deployment(id).Failure)
	}
	check := func(job, want string) {
		t.Helper()
		if state := s.f.State(); state.JobNode(state.Job("shop", job), "n1") != want {
			t.Errorf("%s would run on %q, want %q", job, state.JobNode(state.Job("shop", job), "n1"), want)
		}
	}
	check("dump", "n3")
	s.must(fsm.NodeDrain{ID: "n3"})
	check("dump", "n3")
	s.must(fsm.NodeStatus{ID: "n3", State: fsm.NodeLost})
	check("dump", "")
	check("report", "n1")
}

func TestASingleContainersJobStaysWithItsHostPath(t *testing.T) {
	s, db, _, _ := newSharedHostPathShop(t)
	b := fsm.DeploymentCreate{ID: s.nextID(), Project: "shop", Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: db.Image}}
	b.Spec.Container.Runtime.Mounts, b.Spec.Jobs = db.Spec.Container.Compose.Mounts, []fsm.JobSpec{{Name: "dump", Command: []string{"dump"}}}
	s.must(b)
	s.must(fsm.DeploymentStart{ID: b.ID, Builder: "n1", Targets: []string{"n1"}})
	image := s.digest("image")
	s.must(fsm.StepReport{Deployment: b.ID, Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n1", Resolved: &fsm.Resolved{ImageDigest: image},
		Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: image, Reference: "postgres@" + image}}})
	s.settle()
	s.must(fsm.NodeDrain{ID: "n1"})
	if state := s.f.State(); state.JobNode(state.Job("shop", "dump"), "n2") != "n1" {
		t.Errorf("the job would run on %q", state.JobNode(state.Job("shop", "dump"), "n2"))
	}
}
