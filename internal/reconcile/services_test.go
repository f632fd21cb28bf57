package reconcile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// shopServices returns a web application with a worker and a migration at one version, and its database at another.
func shopServices(app, db int) []fsm.Service {
	all := []fsm.Service{fsmtest.Service("db", fmt.Sprint("db", db)), fsmtest.Service("migrate", fmt.Sprint(app)),
		fsmtest.Service("web", fmt.Sprint(app), fsm.Route{}), fsmtest.Service("worker", fmt.Sprint(app))}
	all[0].Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	all[1].OneShot, all[1].DependsOn = true, []fsm.Dependency{{Service: "db", Condition: fsm.ServiceHealthy}}
	for i := 2; i < len(all); i++ {
		all[i].DependsOn = []fsm.Dependency{{Service: "migrate", Condition: fsm.ServiceCompleted}}
	}
	return all
}

// shop drives a multi-service project through the planner, with nodes that do what they are told.
type shop struct {
	*world
	declares map[string][]fsm.Service // by source digest
	silent   map[string]time.Duration
	hosts    map[string]placement.Host // if set, used in every pass
	count    int
}

func newShop(t testing.TB, settings fsm.Settings) *shop {
	return newShopAt(t, settings, fsm.LevelNewest)
}

func newShopAt(t testing.TB, settings fsm.Settings, level fsm.Level) *shop {
	w := newWorld(t, settings, "n1", "n2", "n3")
	w.must(fsm.ClusterLevel{Level: level})
	for _, n := range []string{"n1", "n2", "n3"} {
		if err := w.engine(n, "docker"); err != nil {
			t.Fatal(err)
		}
	}
	return &shop{world: w, declares: map[string][]fsm.Service{}, silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}}
}

func (s *shop) nextID() string { s.count++; return s.id(fmt.Sprint("d", s.count)) }

func (s *shop) queue(services []fsm.Service, preview bool) string {
	b := fsm.DeploymentCreate{ID: s.nextID(), Project: "shop", Create: true, Preview: preview, Spec: fsm.DefaultSpec(), Nodes: []string{"n1", "n2", "n3"}}
	b.Source, b.Spec.RollbackWindow = fsm.Source{Type: fsm.SourceUpload, Digest: s.digest(b.ID), Size: 1, Format: "tar"}, 60_000
	s.declares[b.Source.Digest] = services
	s.must(b)
	return b.ID
}

// pass plans and applies the commands. Some may be rejected, because a command about one service can end the others.
func (s *shop) pass(o Observation) []fsm.Body {
	if o.Silent = s.silent; s.hosts != nil {
		o.Hosts = s.hosts
	}
	bodies := Plan(s.f.State(), o)
	for _, b := range bodies {
		if r, ok := b.(fsm.DeploymentRollback); ok {
			r.ID = s.nextID()
			b = r
		}
		_ = s.try(b)
	}
	return bodies
}

// work returns the reports that reachable nodes can send, except for starting the paused services.
func (s *shop) work(paused ...string) (out []fsm.Body) {
	state := s.f.State()
	for d := range state.DeploymentsIn(fsm.StatusRunning) {
		for _, r := range fsmtest.ServiceReports(d, s.declares[d.Source.Digest]) {
			if s.silent[r.Node] == 0 && (!slices.Contains(paused, d.Service) || d.RoleIn(d.Phase) != fsm.RoleTarget) {
				out = append(out, r)
			}
		}
	}
	for r := range state.Repairs() {
		if r.State == fsm.StepPending && s.silent[r.Node] == 0 {
			out = append(out, fsm.RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt, Instance: fsm.Instance{Node: r.Node}})
		}
	}
	return out
}

func (s *shop) settle(paused ...string) {
	for range 1000 {
		s.pass(Observation{})
		s.pass(Observation{}) // a rollback is started in one pass, and placed in the next
		work := s.work(paused...)
		if len(work) == 0 {
			return
		}
		s.must(work[0])
	}
	s.t.Fatal("the cluster does not settle")
}

func (s *shop) live(service string) *fsm.Deployment {
	state := s.f.State()
	return state.Workload(state.ActiveOf(state.Project("shop")), service)
}

// stopped returns an observation in which the containers of the live services are stopped.
func (s *shop) stopped(services ...string) Observation {
	o := Observation{Inventories: map[string]inventory.Report{}}
	for _, name := range services {
		d := s.live(name)
		r := o.Inventories[d.Instances[0].Node]
		r.Holdings = append(r.Holdings, inventory.Holding{Project: "shop", Deployment: d.ID, Release: true, Current: true, Webroot: true,
			Container: &inventory.Container{State: "exited"}})
		o.Inventories[d.Instances[0].Node] = r
	}
	return o
}

func TestOnlyADisplacedServiceIsNotRepairedDuringADeployment(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	s.queue(shopServices(1, 1), false)
	s.settle()
	s.queue(shopServices(2, 2), false)
	s.settle("db")
	var repaired []string
	for _, b := range s.pass(s.stopped("db", "web")) {
		if r, ok := b.(fsm.RepairOrder); ok {
			repaired = append(repaired, s.f.State().Deployment(r.Deployment).Service)
		}
	}
	if !slices.Equal(repaired, []string{"web"}) {
		t.Errorf("repairs were ordered for %v, want only web", repaired)
	}
}

func TestAMigrationNeverRunsTwiceAtOnce(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	first := s.queue(shopServices(1, 1), false)
	s.settle("migrate")
	node := s.f.State().Deployment(fsm.ChildID(first, "migrate")).Targets[0]
	s.silent[node] = s.f.State().Settings().NodeAway.Std()
	s.settle("migrate")
	if d := s.f.State().Deployment(fsm.ChildID(first, "migrate")); d.Status != fsm.StatusRunning || d.Targets[0] != node {
		t.Fatalf("the migration on an unreachable node is %s on %v", d.Status, d.Targets)
	}
	s.must(fsm.DeploymentCancel{ID: first})
	second := s.queue(shopServices(2, 1), false)
	if s.settle(); s.f.State().Deployment(second).Status != fsm.StatusQueued {
		t.Fatal("the next deployment started before the cancelled migration was stopped")
	}
	s.silent[node] = 0
	if s.settle(); s.f.State().Deployment(second).Status != fsm.StatusActive {
		t.Error("the next deployment did not go live")
	}
}

func TestFailingServicesRollTheirDeploymentBackOnce(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	for app := range 2 {
		s.queue(shopServices(app, 1), false)
		s.settle()
	}
	db, web, worker := s.live("db"), s.live("web"), s.live("worker")
	if state := s.f.State(); rollbackWindow(state, db) != 0 || rollbackWindow(state, web) != 60_000 {
		t.Error("only the services that the deployment changed are in its rollback window")
	}
	if plan := s.pass(Observation{Failing: map[string]string{web.ID: "stopped", worker.ID: "stopped"}}); len(plan) != 1 {
		t.Fatalf("the plan is %+v, want one rollback", plan)
	}
	if s.settle(); s.live("web").Input != "0" || s.live("db").ID != db.ID {
		t.Errorf("after the rollback web is at %s, and the database is #%d", s.live("web").Input, s.live("db").Number)
	}
}

func TestADrainMovesStatelessServicesOnly(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	s.queue(shopServices(1, 1), false)
	s.settle()
	node := s.live("db").Instances[0].Node
	s.must(fsm.NodeDrain{ID: node})
	s.settle()
	whole := map[string]map[string]bool{"n1": {}, "n2": {}, "n3": {}}
	s.pass(Observation{Complete: whole})
	if db, web := s.live("db"), s.live("web"); len(db.Instances) != 1 || !db.Serves(node) || len(web.Instances) != 1 || web.Serves(node) {
		t.Errorf("after draining %s the database is on %v and web on %v", node, db.Instances, web.Instances)
	}
}

func TestVolumesOfAStoppedServiceKeepANodeDraining(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	s.queue(shopServices(1, 1), false)
	s.settle()
	db := s.live("db")
	node := db.Instances[0].Node
	s.must(fsm.ProjectStop{Project: db.Project})
	s.settle()
	s.must(fsm.NodeDrain{ID: node})
	s.settle()
	s.pass(Observation{})
	if got := s.f.State().Node(node).Drain; got != fsm.NodeDraining || len(s.live("db").Instances) > 0 {
		t.Errorf("node %s is %s, and the database runs on %v", node, got, s.live("db").Instances)
	}
	s.must(fsm.ProjectStart{ID: fsm.NewID(), Project: db.Project})
	s.settle()
	if db = s.live("db"); !db.Live() || !db.Serves(node) {
		t.Errorf("after the start, the database runs on %v, want %s", db.Instances, node)
	}
}

// Whatever happens, the services of a project switch together, nothing stops or deletes a database that is carried
// over, and every deployment ends once the nodes are back.
func TestSystemServicesKeepTheirInvariants(t *testing.T) {
	testtier.Slow(t)
	rapid.Check(t, func(rt *rapid.T) {
		settings := fsm.DefaultSettings()
		settings.Keep, settings.Queue = rapid.IntRange(1, 2).Draw(rt, "keep"), rapid.SampledFrom([]string{"latest", "all"}).Draw(rt, "queue")
		s := newShopAt(t, settings, rapid.SampledFrom([]fsm.Level{fsm.Level8, fsm.LevelNewest}).Draw(rt, "level"))
		for range rapid.IntRange(1, 30).Draw(rt, "steps") {
			s.disturb(rt)
			for range rapid.SampledFrom([]int{0, 3, 10, 30}).Draw(rt, "reports") {
				before := s.f.State()
				if work := s.work(); len(work) > 0 {
					_ = s.try(rapid.SampledFrom(work).Draw(rt, "report"))
				} else if len(s.pass(Observation{})) == 0 {
					break
				}
				checkServices(rt, before, s.f.State())
			}
		}
		s.silent = map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}
		s.settle()
		for d := range s.f.State().Deployments("") {
			if !d.Status.Terminal() {
				rt.Fatalf("#%d %s is still %s in %s, waiting for %q", d.Number, d.Service, d.Status, d.Phase, d.WaitingFor)
			}
		}
	})
}

// disturb applies one random request or fault.
func (s *shop) disturb(rt *rapid.T) {
	before := s.f.State()
	some := s.id("d0")
	if all := slices.Collect(before.Deployments("")); len(all) > 0 {
		some = rapid.SampledFrom(all).Draw(rt, "deployment").ID
	}
	switch rapid.SampledFrom([]string{"deploy", "deploy", "deploy", "preview", "rollback", "variables", "cancel", "fail", "node", "collect", "upgrade"}).Draw(rt, "event") {
	case "deploy":
		services := shopServices(rapid.IntRange(1, 3).Draw(rt, "app"), rapid.SampledFrom([]int{1, 1, 1, 2}).Draw(rt, "db"))
		services[2].Spec.Replicas = fsm.Replicas(rapid.SampledFrom([]int{-1, 0, 0, 4}).Draw(rt, "replicas"))
		s.queue(services[:rapid.IntRange(3, 4).Draw(rt, "services")], false)
	case "preview":
		s.queue(shopServices(4, 1), true)
	case "rollback":
		_ = s.try(fsm.DeploymentRollback{ID: s.nextID(), Project: "shop", Target: rapid.SampledFrom([]string{"", some}).Draw(rt, "target"),
			ConfirmStateful: rapid.Bool().Draw(rt, "confirmed")})
	case "variables":
		_ = s.try(fsm.DeploymentRollback{ID: s.nextID(), Project: "shop", Variables: true})
	case "cancel":
		_ = s.try(fsm.DeploymentCancel{ID: some})
	case "fail":
		if running := slices.Collect(before.DeploymentsIn(fsm.StatusRunning)); len(running) > 0 {
			d := rapid.SampledFrom(running).Draw(rt, "failing")
			s.must(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Code: errs.Unhealthy, Message: "unhealthy"}})
		}
	case "node":
		s.silent[rapid.SampledFrom([]string{"n1", "n2", "n3"}).Draw(rt, "node")] = rapid.SampledFrom([]time.Duration{0, 0, 4 * time.Second, time.Hour}).Draw(rt, "silent")
	case "upgrade":
		_ = s.try(fsm.ClusterLevel{Level: fsm.LevelNewest})
	case "collect":
		_ = s.try(fsm.DeploymentCollect{ID: some})
	}
	s.pass(Observation{})
	checkServices(rt, before, s.f.State())
}

func checkServices(rt *rapid.T, before, s *fsm.State) {
	p := s.Project("shop")
	if p == nil {
		return
	}
	active, members := s.ActiveOf(p), s.ActiveWorkloads(p)
	if listed := slices.Collect(s.DeploymentsIn(fsm.StatusActive)); len(listed) != len(members) || slices.ContainsFunc(listed, func(w *fsm.Deployment) bool { return !active.Includes(w) }) {
		rt.Fatalf("%d workloads are active, and the active deployment has %d", len(listed), len(members))
	}
	for d := range s.Deployments("") {
		if parent := s.Deployment(d.Parent); d.IsChild() && d.Status == fsm.StatusRunning && parent.Status != fsm.StatusRunning {
			rt.Fatalf("service %s is running, and its deployment is %s", d.Service, parent.Status)
		}
		if d.OneShot && d.RollbackOf != "" {
			rt.Fatalf("rollback #%d runs a migration", d.Number)
		}
		children := 0
		for _, m := range d.Members {
			children += len(m.Children())
		}
		if workloads := s.Workloads(d); !d.GivenUp() && d.IsParent() && (len(workloads) != children || slices.ContainsFunc(workloads, (*fsm.Deployment).GivenUp)) {
			rt.Fatalf("#%d is %s and has lost a member: %+v", d.Number, d.Status, d.Members)
		}
	}
	for parent := range s.ParentsIn(fsm.StatusRunning) {
		if web, migrate := s.Workload(parent, "web"), s.Workload(parent, "migrate"); web.Parent == parent.ID && migrate.Parent == parent.ID &&
			web.Phase.Order() > fsm.PhaseBuilding.Order() && migrate.Phase != fsm.PhaseHealthCheck {
			rt.Fatalf("web started while the migration is in %s", migrate.Phase)
		}
	}
	db, was := s.Workload(active, "db"), before.Workload(before.ActiveOf(before.Project("shop")), "db")
	if was == nil {
		return
	}
	if db.Input == was.Input && db.ID != was.ID || len(db.Instances) != 1 || !db.Serves(was.Instances[0].Node) || len(s.ExpectedVolumes(p)) != 1 {
		rt.Fatalf("the database #%d on %v became #%d on %v, with the volumes %v", was.Number, was.Instances, db.Number, db.Instances, p.Volumes)
	}
	if db.Input != was.Input && active.RollbackOf != "" && !active.ConfirmStateful {
		rt.Fatalf("rollback #%d changed the image of the database without confirmation", active.Number)
	}
	for r := range s.Repairs() {
		if r.Deployment == db.ID && r.Kind != fsm.RepairPlace {
			rt.Fatalf("the live database has the order %+v", r)
		}
	}
}

func TestAServiceFollowsItsLabel(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	label := fsm.NodeInfo{Labels: map[string]string{"disk": "ssd"}}
	web := fsmtest.Service("web", "1")
	web.Scheduling.Constraints = []string{"node.labels.disk==ssd"}
	s.must(fsm.NodeDescribe{ID: "n2", Info: label})
	s.queue([]fsm.Service{web}, false)
	s.settle()
	s.must(fsm.NodeDescribe{ID: "n2"})
	if s.settle(); !s.live("web").Serves("n2") {
		t.Fatal("the service must keep running until another node can take it")
	}
	s.must(fsm.NodeDescribe{ID: "n3", Info: label})
	s.settle()
	s.pass(Observation{Complete: map[string]map[string]bool{"n3": {}}})
	if got := s.live("web").Instances; len(got) != 1 || got[0].Node != "n3" {
		t.Errorf("the service runs on %+v, want only n3", got)
	}
}

func TestNoAutomaticRollbackToOtherData(t *testing.T) {
	for volumes, want := range map[string]int{"data": 1, "data uploads": 0, "data18": 0} {
		s := newShop(t, fsm.DefaultSettings())
		s.queue(shopServices(1, 1), false)
		s.settle()
		next := shopServices(2, 1)
		next[0].Input, next[0].Spec.Container.Volumes = volumes, nil
		for name := range strings.FieldsSeq(volumes) {
			next[0].Spec.Container.Volumes = append(next[0].Spec.Container.Volumes, fsm.Volume{Name: name, Path: "/" + name})
		}
		s.queue(next, false)
		s.settle()
		if plan := s.pass(Observation{Failing: map[string]string{s.live("web").ID: "stopped"}}); len(plan) != want {
			t.Errorf("with the volumes %s, the plan is %+v, want %d rollbacks", volumes, plan, want)
		}
	}
}

// newHostPathShop returns a shop whose database is in a host path, the database's node, and a function that deploys it again.
func newHostPathShop(t *testing.T) (s *shop, node string, deploy func(name string, constraints ...string) *fsm.Deployment) {
	s = newShop(t, fsm.DefaultSettings())
	s.must(fsm.ProjectCreate{Name: "shop"})
	s.must(fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"})
	deploy = func(name string, constraints ...string) *fsm.Deployment {
		db := fsmtest.Service(name, fmt.Sprint(s.count))
		db.Image, db.Scheduling.Constraints = &fsm.Image{Reference: "postgres:17"}, constraints
		db.Spec.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}}
		id := s.queue([]fsm.Service{db}, false)
		s.settle()
		return s.f.State().Deployment(id)
	}
	deploy("db")
	return s, s.live("db").Instances[0].Node, deploy
}

func TestADatabaseInAHostPathStaysOnItsNode(t *testing.T) {
	s, node, deploy := newHostPathShop(t)
	stays := func(when string) {
		t.Helper()
		s.settle()
		if db := s.live("db"); len(db.Instances) != 1 || !db.Serves(node) {
			t.Fatalf("%s, the database runs on %v, want %s", when, db.Instances, node)
		}
	}
	s.must(fsm.NodeDrain{ID: node})
	stays("after a drain")
	for _, name := range []string{"db", "renamed"} {
		if d := deploy(name); d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Message, "host path") {
			t.Errorf("a deployment of %s during the drain is %s: %+v", name, d.Status, d.Failure)
		}
	}
	s.must(fsm.NodeDrain{ID: node, Undrain: true})
	deploy("db")
	stays("after a deployment")
	if d := deploy("db", "node.id != "+node); d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Hint, "kontiki stop shop db") {
		t.Errorf("a move of the running database is %s: %+v", d.Status, d.Failure)
	}
	stays("after a refused move")
	s.silent[node] = time.Hour
	stays("after the node was lost")
	if db := s.live("db"); !strings.Contains(db.Health.Reason, "node remove") {
		t.Errorf("the database is %+v", db.Health)
	}
	if d := deploy("db", "node.id != "+node); d.Status != fsm.StatusActive || s.live("db").Serves(node) {
		t.Errorf("with a constraint, the deployment is %s: %+v", d.Status, d.Failure)
	}
}

func TestADatabaseInAHostPathStopsBeforeItsNodeLeaves(t *testing.T) {
	s, node, _ := newHostPathShop(t)
	if err := s.try(fsm.NodeRemove{ID: node}); err == nil || !strings.Contains(errs.From(err).Hint, "kontiki stop shop db") {
		t.Fatalf("removing the node of the running database: %v", err)
	}
	s.must(fsm.ProjectStop{Project: "shop", Services: []string{"db"}})
	s.settle()
	s.must(fsm.NodeRemove{ID: node})
	s.must(fsm.ProjectStart{ID: s.nextID(), Project: "shop"})
	if s.settle(); len(s.live("db").Instances) != 1 || s.live("db").Serves(node) {
		t.Errorf("the database runs on %v", s.live("db").Instances)
	}
}

func TestASingleContainerInAHostPathFailsWhileItsNodeIsDrained(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	s.must(fsm.ProjectCreate{Name: "shop"})
	s.must(fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"})
	queue := func() string {
		b := fsm.DeploymentCreate{ID: s.nextID(), Project: "shop", Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "postgres:17"}}}
		b.Spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}
		s.must(b)
		return b.ID
	}
	first := queue()
	s.must(fsm.DeploymentStart{ID: first, Builder: "n1", Targets: []string{"n1"}})
	image := s.digest("image")
	s.must(fsm.StepReport{Deployment: first, Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n1", Resolved: &fsm.Resolved{ImageDigest: image},
		Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: image, Reference: "postgres@" + image}}})
	s.settle()
	s.must(fsm.NodeDrain{ID: "n1"})
	next := queue()
	s.pass(Observation{})
	if d := s.f.State().Deployment(next); d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Hint, "undrain") {
		t.Errorf("the deployment is %s: %+v", d.Status, d.Failure)
	}
}

func TestAStoppedDatabaseInAHostPathMovesAndIsNotRolledBack(t *testing.T) {
	s, node, deploy := newHostPathShop(t)
	first := deploy("db", "node.id == "+node)
	s.must(fsm.ProjectStop{Project: "shop"})
	s.settle()
	if d := deploy("db", "node.id != "+node); d.Status != fsm.StatusActive || len(s.live("db").Instances) != 1 || s.live("db").Serves(node) {
		t.Fatalf("the move is %s: %+v", d.Status, d.Failure)
	}
	id := s.nextID()
	s.must(fsm.DeploymentRollback{ID: id, Project: "shop", Target: first.ID, ConfirmStateful: true})
	if s.settle(); s.f.State().Deployment(id).Status != fsm.StatusFailed {
		t.Errorf("the rollback moved the running database to %v", s.live("db").Instances)
	}
}

func TestARenamedServiceCannotReplaceItsHostPath(t *testing.T) {
	s, _, _ := newHostPathShop(t)
	db := fsmtest.Service("renamed", "1")
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}
	id := s.queue([]fsm.Service{db}, false)
	s.settle("renamed")
	if state := s.f.State(); state.CheckVolumeChange(state.Workload(state.Deployment(id), "renamed")) == nil {
		t.Error("the service may start on an empty volume")
	}
}

// failAfterDatabase deploys a database and a service that never starts, and cancels the deployment. It returns the database's workload.
func (s *shop) failAfterDatabase(db fsm.Service) *fsm.Deployment {
	id := s.queue([]fsm.Service{db, fsmtest.Service("web", "1")}, false)
	for range 100 {
		s.pass(Observation{})
		state := s.f.State()
		if w := state.Workload(state.Deployment(id), "db"); w != nil && len(w.Targets) > 0 && w.MayHaveServed(w.Targets[0]) {
			s.must(fsm.DeploymentCancel{ID: id})
			return w
		}
		work := s.work()
		if paused := s.work("web"); len(paused) > 0 {
			work = paused
		}
		if len(work) > 0 {
			s.must(work[0])
		}
	}
	s.t.Fatal("the database did not become healthy")
	return nil
}

func TestARetryFindsTheHostPathOfAFailedDeployment(t *testing.T) {
	for _, release := range []bool{false, true} {
		s := newShop(t, fsm.DefaultSettings())
		s.must(fsm.ProjectCreate{Name: "shop"})
		s.must(fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"})
		db := fsmtest.Service("db", "1")
		db.Image = &fsm.Image{Reference: "postgres:17"}
		db.Spec.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}}
		node := s.failAfterDatabase(db).Targets[0]
		retry := func() *fsm.Deployment {
			id := s.queue([]fsm.Service{db}, false)
			s.settle()
			return s.f.State().Deployment(id)
		}
		s.must(fsm.NodeDrain{ID: node})
		if d := retry(); d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Hint, "a failed deployment has left") {
			t.Fatalf("a retry during the drain is %s: %+v", d.Status, d.Failure)
		}
		if s.must(fsm.NodeDrain{ID: node, Undrain: true}); release {
			db.Scheduling.Constraints = []string{"node.id != " + node}
		}
		if d := retry(); d.Status != fsm.StatusActive || s.live("db").Serves(node) == release {
			t.Errorf("with constraints %q, the retry is %s on %v", db.Scheduling.Constraints, d.Status, s.live("db").Instances)
		}
	}
}

func TestTheVolumeOfAFailedDeploymentIsMissingIfItsNodeCannotReportIt(t *testing.T) {
	for _, reported := range []bool{false, true} {
		s := newShop(t, fsm.DefaultSettings())
		db := fsmtest.Service("db", "1")
		db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
		node := s.failAfterDatabase(db).Targets[0]
		if reported { // as empty
			s.settle()
		}
		s.must(fsm.NodeRemove{ID: node})
		got := s.f.State().Project("shop").Volumes
		if missing := len(got) == 1 && got[0].Node == node && got[0].Missing != ""; missing == reported {
			t.Errorf("reported: %t: the volumes are %+v", reported, got)
		}
	}
}
