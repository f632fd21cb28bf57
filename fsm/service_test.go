package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

// service returns a service that is built from the source. Its input is its name and version.
func service(name string, version int, change ...func(*Service)) Service {
	s := Service{Name: name, Spec: DefaultSpec(), Input: fmt.Sprint(name, version)}
	for _, f := range change {
		f(&s)
	}
	return s
}

func after(name string, condition DependencyCondition) func(*Service) {
	return func(s *Service) { s.DependsOn = append(s.DependsOn, Dependency{Service: name, Condition: condition}) }
}

func withVolume(name string) func(*Service) {
	return func(s *Service) {
		s.Spec.Container.Volumes = append(s.Spec.Container.Volumes, Volume{Name: name, Path: "/" + name})
	}
}

func pulled(s *Service)   { s.Image = &Image{Reference: "registry.example.org/team/app:1"} }
func oneShot(s *Service)  { s.OneShot = true }
func routed(s *Service)   { s.Routes = []Route{{}} }
func overlaps(s *Service) { s.Spec.Container.Overlap = true }

// shop returns a web application with a worker and a migration at one version, and its database at another.
func shop(app, db int) []Service {
	return []Service{
		service("web", app, routed, after("migrate", ServiceCompleted)),
		service("worker", app, after("migrate", ServiceCompleted)),
		service("migrate", app, oneShot, after("db", ServiceHealthy)),
		service("db", db, pulled, withVolume("data")),
	}
}

// forServices returns a machine with three ready nodes that have Docker.
func forServices(t *testing.T) *machine {
	m := atLevel(t, Level8)
	for _, id := range []string{"n2", "n3"} {
		m.ok(NodeStatus{ID: id, State: NodeReady})
	}
	return m
}

// declare starts a deployment and reports its services.
func (m *machine) declare(b DeploymentCreate, services []Service) string {
	m.t.Helper()
	id := m.begin(b, "n1", "n2", "n3")
	m.reportServices(id, services)
	return id
}

func (m *machine) reportServices(id string, services []Service) {
	m.t.Helper()
	m.until(id, PhaseBuilding)
	m.ok(StepReport{StepKey: m.report(id, m.deployment(id).Builder).StepKey, Services: services})
}

// serviceStep returns a successful report for a child's first pending step.
func (m *machine) serviceStep(c *Deployment) (StepReport, bool) {
	for _, s := range c.Steps {
		if c.Status == StatusRunning && s.Phase == c.Phase && s.State == StepPending {
			r := StepReport{Deployment: c.ID, Phase: c.Phase, Attempt: s.Attempt, Node: s.Node}
			fill(c, true, &r)
			return r, true
		}
	}
	return StepReport{}, false
}

// runServices completes the steps of a parent's children until none is left, except for those that start a service in paused.
func (m *machine) runServices(id string, paused ...string) {
	m.t.Helper()
	for again := true; again; {
		again = false
		for _, c := range m.state().Workloads(m.deployment(id)) {
			if r, ok := m.serviceStep(m.deployment(c.ID)); ok && (!slices.Contains(paused, c.Service) || c.Phase.Order() <= PhaseBuilding.Order()) {
				m.ok(r)
				again = true
				break
			}
		}
	}
}

func (m *machine) deployServices(n int, services []Service) string {
	m.t.Helper()
	id := m.declare(creation(n, "shop"), services)
	m.runServices(id)
	if d := m.deployment(id); d.Status != StatusActive {
		m.t.Fatalf("deployment %d is %s: %s", n, d.Status, m.lastEvent(id))
	}
	return id
}

func (m *machine) member(id, name string) *Deployment {
	return m.state().Workload(m.deployment(id), name)
}

// wantServices compares the members of a parent, as service#number:status with what each waits for.
func (m *machine) wantServices(id, want string) {
	m.t.Helper()
	var got []string
	for _, w := range m.state().Workloads(m.deployment(id)) {
		got = append(got, strings.TrimSuffix(fmt.Sprintf("%s#%d:%s(%s)", w.Service, w.Number, w.Status, w.WaitingFor), "()"))
	}
	if strings.Join(got, " ") != want {
		m.t.Fatalf("services are\n%s\nwant\n%s", strings.Join(got, " "), want)
	}
}

// serviceOrders lists the pending repairs of children on all nodes, sorted.
func (m *machine) serviceOrders() string {
	var out []string
	for r := range m.state().Repairs() {
		if d := m.state().Deployment(r.Deployment); r.State == StepPending && d != nil && d.IsChild() {
			out = with(out, fmt.Sprintf("%s:%s#%d", r.Kind, d.Service, d.Number))
		}
	}
	return strings.Join(out, " ")
}

func (m *machine) finishAllRepairs() {
	for n := range m.state().Nodes() {
		m.finishRepairs(n.ID)
	}
}

func (m *machine) rollBack(n int, b DeploymentRollback) string {
	m.t.Helper()
	b.ID, b.Project = nth(n), "shop"
	m.ok(b)
	m.ok(DeploymentStart{ID: b.ID, Builder: "n1", Targets: []string{"n1", "n2", "n3"}})
	return b.ID
}

func TestServicesStartInOrderAndSwitchInOneEntry(t *testing.T) {
	m := forServices(t)
	id := m.declare(creation(1, "shop"), shop(1, 1))
	m.runServices(id, "db")
	m.wantServices(id, "db#1:running migrate#1:running(db to be healthy) web#1:running(migrate to complete) worker#1:running(migrate to complete)")
	m.runServices(id, "worker")
	m.wantServices(id, "db#1:running(the other services) migrate#1:running(the other services) web#1:running(the other services) worker#1:running")
	if d := m.deployment(id); d.Phase != PhaseCopyingFiles || m.state().Project("shop").Active != "" {
		t.Fatalf("before the switch the parent is %s in %s", d.Status, d.Phase)
	}
	m.runServices(id)
	m.wantServices(id, "db#1:active migrate#1:completed web#1:active worker#1:active")
	p := m.state().Project("shop")
	for _, w := range m.state().Workloads(m.state().ActiveOf(p)) {
		if w.ModifyIndex != p.ModifyIndex {
			t.Errorf("%s switched at index %d, the project at %d", w.Service, w.ModifyIndex, p.ModifyIndex)
		}
	}
	if got := deploymentIDs(m.state().DeploymentsOf("shop", 0)); got != short(id) || len(p.Volumes) != 1 || m.serviceOrders() != "retire:migrate#1" {
		t.Errorf("deployments %s, volumes %v, orders %s", got, p.Volumes, m.serviceOrders())
	}
}

func TestUnchangedServicesKeepRunning(t *testing.T) {
	m := forServices(t)
	first := m.deployServices(1, shop(1, 1))
	m.finishAllRepairs()
	db := m.member(first, "db")
	second := m.deployServices(2, shop(2, 1))
	m.wantServices(second, "db#1:active migrate#2:completed web#2:active worker#2:active")
	if m.deployment(db.ID) != db || m.serviceOrders() != "retire:migrate#2 retire:web#1 retire:worker#1" {
		t.Errorf("the database changed, or the orders are wrong: %s", m.serviceOrders())
	}
	restarting := shop(2, 2)
	restarting[1].DependsOn = []Dependency{{Service: "db", Condition: ServiceStarted, Restart: true}}
	m.wantServices(m.deployServices(3, restarting), "db#3:active migrate#3:completed web#2:active worker#3:active")
}

func TestPullAlwaysCarriesOverTheSameImage(t *testing.T) {
	m := forServices(t)
	db := []Service{service("db", 1, pulled, withVolume("data"), func(s *Service) { s.Image.Pull = PullAlways })}
	live := m.member(m.deployServices(1, db), "db")
	id := m.declare(creation(2, "shop"), db)
	r, _ := m.serviceStep(m.member(id, "db"))
	r.Artifact = live.Artifact
	m.ok(r)
	m.wantServices(id, "db#1:active")
	m.wantServices(m.deployServices(3, db), "db#3:active")
}

func TestAFailedServiceLeavesTheOldOnesServing(t *testing.T) {
	for db, want := range map[int]string{
		1: "cleanup:migrate#2 cleanup:web#2 cleanup:worker#2",
		2: "cleanup:db#2 cleanup:migrate#2 cleanup:web#2 cleanup:worker#2 place:db#1",
	} {
		m := forServices(t)
		first := m.deployServices(1, shop(1, 1))
		m.finishAllRepairs()
		id := m.declare(creation(2, "shop"), shop(2, db))
		m.runServices(id, "migrate")
		m.ok(DeploymentFail{ID: m.member(id, "migrate").ID, Phase: PhaseCopyingFiles, Failure: Failure{Message: "exited with code 1", LogTail: []string{"no such table"}}})
		m.wantServices(first, "db#1:active migrate#1:completed web#1:active worker#1:active")
		if d := m.deployment(id); d.Status != StatusFailed || d.Failure.Message != "service migrate: exited with code 1" || len(d.Failure.LogTail) != 1 {
			t.Errorf("the parent is %s with %+v", d.Status, d.Failure)
		}
		if got := m.serviceOrders(); got != want {
			t.Errorf("orders are %s, want %s", got, want)
		}
	}
}

func TestRollbackOfServices(t *testing.T) {
	m := forServices(t)
	first := m.deployServices(1, shop(1, 1))
	m.deployServices(2, shop(2, 1))
	id := m.rollBack(3, DeploymentRollback{})
	m.runServices(id)
	m.wantServices(id, "db#1:active migrate#1:completed web#3:active worker#3:active")
	if !m.member(id, "web").SameImage(m.member(first, "web")) {
		t.Error("the rollback does not run the old image")
	}

	m.deployServices(4, shop(4, 2))
	if err := m.refuse(errs.Conflict, DeploymentRollback{ID: nth(5), Project: "shop"}); !strings.Contains(err.Message, "service db") {
		t.Errorf("the error does not name the database: %v", err)
	}
	id = m.rollBack(5, DeploymentRollback{Automatic: true})
	m.runServices(id)
	m.wantServices(id, "db#4:active migrate#1:completed web#5:active worker#5:active")
	id = m.rollBack(6, DeploymentRollback{Target: first, ConfirmStateful: true})
	m.runServices(id)
	m.wantServices(id, "db#6:active migrate#1:completed web#5:active worker#5:active")
	m.refuse(errs.Conflict, DeploymentRollback{ID: nth(7), Project: "shop", Target: m.member(first, "web").ID})
}

func TestACarriedOverServiceOutlivesRetentionAndPruning(t *testing.T) {
	m := forServices(t)
	first := m.deployServices(1, shop(1, 1))
	db, web := m.member(first, "db"), m.member(first, "web")
	m.deployServices(2, shop(2, 1))
	m.refuse(errs.Conflict, DeploymentCollect{ID: web.ID})
	m.ok(DeploymentCollect{ID: first})
	m.finishAllRepairs()
	for n := 3; n <= KeepDeployments+3; n++ {
		m.create(n, "shop")
	}
	s := m.state()
	if s.Deployment(first) != nil || s.Deployment(web.ID) != nil || s.Deployment(db.ID) != db || s.Owner(db).Number != 2 {
		t.Fatal("pruning must remove the first deployment and its web service, and keep its database")
	}
	m.ok(ProjectDelete{Name: "shop"})
	if left := deploymentIDs(m.state().Deployments("")); left != "" {
		t.Errorf("deleting the project left %s", left)
	}
}

func TestAPreviewOfServicesHasItsOwnVolumes(t *testing.T) {
	m := forServices(t)
	live := m.deployServices(1, shop(1, 1))
	b := creation(2, "shop")
	b.Preview, b.Spec.Env = true, map[string]Sealed{"ONLY_PREVIEW": box("x")}
	id := m.declare(b, shop(2, 1))
	m.runServices(id)
	m.wantServices(id, "db#2:preview migrate#2:completed web#2:preview worker#2:preview")
	if db := m.member(id, "db"); mounts(db) != "preview.2.data:/data" || m.state().Displaced(db) != nil || m.state().Project("shop").Active != live {
		t.Errorf("the preview's database mounts %s", mounts(db))
	}
	promoted := m.rollBack(3, DeploymentRollback{Target: id})
	if d := m.deployment(promoted); len(d.Spec.Env) > 0 || d.Source.Digest != b.Source.Digest {
		t.Errorf("the promotion has the variables %v and the source %v", names(d.Spec.Env), d.Source)
	}
	m.reportServices(promoted, shop(2, 1))
	m.runServices(promoted)
	m.wantServices(promoted, "db#1:active migrate#3:completed web#3:active worker#3:active")
	m.ok(DeploymentCollect{ID: id})
	if v := m.state().Project("shop").Volumes; len(v) != 1 || v[0].Name != "data" || !m.member(id, "db").Collected {
		t.Errorf("after collecting the preview the volumes are %v", v)
	}
}

func TestServicesThatShareAVolumeRunOnOneNode(t *testing.T) {
	m := forServices(t)
	b := ofImage(1, "shop")
	b.Spec.Container.Volumes = []Volume{{Name: "a", Path: "/a"}}
	plain := m.serve(b, "n3")
	id := m.deployServices(2, []Service{
		service("x", 1, withVolume("c"), overlaps), service("y", 1, withVolume("b"), withVolume("c"), overlaps),
		service("z", 1, withVolume("a"), withVolume("b")),
	})
	for name, want := range map[string]string{"x": "n3", "y": "n3", "z": "n3"} {
		if got := m.member(id, name).nodes(); !slices.Equal(got, []string{want}) {
			t.Errorf("%s runs on %v, want %s", name, got, want)
		}
	}
	if m.deployment(plain).Status != StatusSuperseded {
		t.Error("the plain deployment was not replaced")
	}
}

func TestServicesDoNotHideTheImageDataOfASingleContainer(t *testing.T) {
	for level, want := range map[Level]int{Level8: 0, Level9: 1} {
		m := atLevel(t, level)
		m.until(m.keeping(ofImage(1, "shop"), "/app/storage").ID, PhaseActive)
		start := func(n int) (refused []*Deployment) {
			id := m.declare(creation(n, "shop"), []Service{service("web", 1, pulled), service("worker", 1, pulled)})
			for _, c := range m.state().children(m.deployment(id)) {
				r, _ := m.serviceStep(c)
				r.Artifact.Image.Declares = Declared(nil)
				m.ok(r)
			}
			return slices.DeleteFunc(m.state().children(m.deployment(id)), func(c *Deployment) bool { return m.state().CheckVolumeChange(c) == nil })
		}
		refused := start(2)
		if len(refused) != want {
			t.Fatalf("at level %d, %d services are refused, want %d", level, len(refused), want)
		}
		for _, c := range refused {
			m.ok(DeploymentFail{ID: c.ID, Phase: c.Phase})
			m.ok(VolumeAcceptChange{Project: "shop", Deployment: c.ID})
			if len(start(3)) > 0 {
				t.Error("the accepted change is refused")
			}
		}
	}
}

func TestRenamingAServiceDoesNotHideItsImageData(t *testing.T) {
	m := forServices(t)
	start := func(n int, names ...string) string {
		var services []Service
		for _, name := range names {
			services = append(services, service(name, 1, pulled))
		}
		id := m.declare(creation(n, "shop"), services)
		for _, c := range m.state().children(m.deployment(id)) {
			r, _ := m.serviceStep(c)
			r.Artifact.Image.Declares = Declared([]string{"/data"})
			m.ok(r)
		}
		return id
	}
	id := start(1, "cache", "db")
	m.runServices(id)
	if m.member(id, "cache").Spec.SharesVolume(m.member(id, "db").Spec) {
		t.Fatal("two services share the volume of their images")
	}
	renamed := m.member(start(2, "cache", "postgres"), "postgres")
	if err := m.state().CheckVolumeChange(renamed); errs.CodeOf(err) != errs.Conflict {
		t.Fatalf("the renamed service may start empty: %v", err)
	}
	m.ok(DeploymentFail{ID: renamed.ID, Phase: renamed.Phase})
	m.ok(VolumeAcceptChange{Project: "shop", Deployment: renamed.ID})
	if err := m.state().CheckVolumeChange(m.member(start(3, "cache", "postgres"), "postgres")); err != nil {
		t.Errorf("after accepting the change: %v", err)
	}
}

func TestProjectHealthIsThatOfItsWorstService(t *testing.T) {
	m := forServices(t)
	id := m.deployServices(1, shop(1, 1))
	for _, tt := range []struct {
		service      string
		status, want HealthStatus
		reason       string
	}{
		{"worker", HealthUnhealthy, HealthDegraded, "service worker: down"},
		{"db", HealthUnhealthy, HealthUnhealthy, "service db: down"},
		{"web", HealthHealthy, HealthUnhealthy, "service db: down"},
		{"db", HealthHealthy, HealthDegraded, "service worker: down"},
		{"worker", HealthHealthy, HealthHealthy, ""},
	} {
		m.ok(HealthNote{Deployment: m.member(id, tt.service).ID, Status: tt.status, Reason: "down"})
		if got := m.state().Project("shop").Health; got.Status != tt.want || got.Reason != tt.reason {
			t.Errorf("after %s became %s the project is %+v", tt.service, tt.status, got)
		}
	}
}

func TestViewsOfOldAndNewServices(t *testing.T) {
	m := forServices(t)
	first := m.deployServices(1, shop(1, 1))
	view := func(id, name string) (out string) {
		for _, peer := range m.state().View(m.member(id, name)) {
			out += fmt.Sprint(peer.Name[:2], peer.Workload.Number)
		}
		return out
	}
	id := m.declare(creation(2, "shop"), shop(2, 2))
	m.runServices(id, "db")
	got := []string{view(first, "web"), view(id, "web")}
	m.runServices(id, "web")
	got = append(got, view(first, "web"))
	m.runServices(id)
	got = append(got, view(first, "web"))
	if want := []string{"db1mi1we1wo1", "db2mi2we2wo2", "db2mi1we1wo1", "db2mi1we1wo1"}; !slices.Equal(got, want) {
		t.Errorf("views are %v, want %v", got, want)
	}
}

func TestCheckServices(t *testing.T) {
	for want, services := range map[string][]Service{
		"not a valid service name":   {service("a b", 1)},
		"defined twice":              {service("db", 1), service("DB", 1)},
		"no long-running service":    {service("job", 1, oneShot)},
		"undefined service":          {service("web", 1, after("db", ServiceStarted))},
		"unknown condition":          {service("web", 1, after("web", "soon"))},
		"is a long-running service":  {service("web", 1, after("db", ServiceCompleted)), service("db", 1)},
		"cycle: a and b":             {service("a", 1, after("b", ServiceStarted)), service("b", 1, after("a", ServiceStarted)), service("c", 1)},
		"already has the route */":   {service("a", 1, routed), service("b", 1, routed)},
		"not a valid path prefix":    {service("a", 1, func(s *Service) { s.Routes = []Route{{Path: "/api/"}} })},
		"service a: invalid port -1": {service("a", 1, func(s *Service) { s.Spec.Container.Port = -1 })},
		"the limit is 128":           make([]Service, MaxServices+1),
	} {
		m := forServices(t)
		if d := m.deployment(m.declare(creation(1, "shop"), services)); d.Status != StatusFailed || !strings.Contains(d.Failure.Message, want) || d.IsParent() {
			t.Errorf("want a failure with %q, got %s with %+v", want, d.Status, d.Failure)
		}
	}
}

func scaled(n Replicas) func(*Service) { return func(s *Service) { s.Spec.Replicas = n } }

// nodesOf lists the nodes of a service's replicas, in the order of the replicas.
func (m *machine) nodesOf(id, name string) string {
	var nodes []string
	for _, w := range m.state().replicas(*m.deployment(id).Member(name)) {
		nodes = append(nodes, w.nodes()...)
	}
	return strings.Join(nodes, " ")
}

func TestReplicasAreSpreadAndMayShareANode(t *testing.T) {
	m := forServices(t)
	app := func(version int, replicas Replicas) []Service {
		return []Service{service("web", version, routed, scaled(replicas)), service("worker", 1, scaled(2), withVolume("jobs"), overlaps, after("web", ServiceHealthy))}
	}
	first := m.declare(creation(1, "shop"), app(1, 4))
	m.runServices(first, "web")
	m.wantServices(first, "web#1:running "+strings.Repeat("web#1:running(the first replica to start) ", 3)+
		"worker#1:running(web to be healthy) worker#1:running(web to be healthy)")
	m.runServices(first)
	if web, worker := m.nodesOf(first, "web"), m.nodesOf(first, "worker"); web != "n1 n2 n3 n1" || worker != "n1 n1" {
		t.Errorf("web runs on %s, and worker on %s", web, worker)
	}
	if view := m.state().View(m.member(first, "worker")); len(view) != 6 || !view[0].Workload.SameImage(view[3].Workload) {
		t.Errorf("the view has %d replicas, or they have different images", len(view))
	}
	m.ok(HealthNote{Deployment: m.member(first, "web").ID, Status: HealthUnhealthy})
	if got := m.state().Project("shop").Health.Status; got != HealthDegraded {
		t.Errorf("with one unhealthy replica the project is %s", got)
	}

	second := m.deployServices(2, app(2, 2))
	m.wantServices(second, "web#2:active web#2:active worker#1:active worker#1:active")
	if active := collect(m.state().DeploymentsIn(StatusActive)); len(active) != 4 {
		t.Errorf("%d children are active", len(active))
	}
	back := m.rollBack(3, DeploymentRollback{})
	m.runServices(back)
	m.wantServices(back, strings.Repeat("web#3:active ", 4)+"worker#1:active worker#1:active")
	m.ok(DeploymentCollect{ID: first})
	for _, w := range m.state().Workloads(m.deployment(first)) {
		if w.Collected != (w.Service == "web") {
			t.Errorf("replica %d of %s: collected is %v", w.Replica, w.Service, w.Collected)
		}
	}
}

func TestPlacementUsesLabelsAndCapacity(t *testing.T) {
	const gib = 1 << 30
	for _, tt := range []struct {
		scheduling Scheduling
		limit      int64
		want       string
	}{
		{want: "n1: the node already has the image"},
		{limit: 2 * gib, want: "n3: the node has the most unreserved memory and CPU"},
		{scheduling: Scheduling{Constraints: []string{"node.labels.disk == SSD", "node.role==manager"}}, want: "n2: it is the only eligible node"},
		{scheduling: Scheduling{Constraints: []string{"node.hostname!=n1", "node.labels.disk!=ssd"}}, want: "n3: it is the only eligible node"},
		{scheduling: Scheduling{MilliCPU: 3000}, want: "n3: it is the only eligible node"},
		{scheduling: Scheduling{Memory: 5 * gib, Constraints: []string{"node.id!=n3"}},
			want: "no node can run service web: n1 has too little unreserved memory; n2 has too little unreserved memory; n3 does not satisfy node.id!=n3"},
		{scheduling: Scheduling{Constraints: []string{"disk=ssd"}}, want: `service web: "disk=ssd" is not a valid constraint`},
	} {
		m := forServices(t)
		m.ok(NodeDescribe{ID: "n1", Info: NodeInfo{Memory: 2 * gib, MilliCPU: 2000}})
		m.ok(NodeDescribe{ID: "n2", Info: NodeInfo{Memory: 4 * gib, MilliCPU: 2000, Labels: map[string]string{"disk": "ssd"}}})
		m.ok(NodeDescribe{ID: "n3", Info: NodeInfo{Memory: 8 * gib, MilliCPU: 4000}})
		web := service("web", 1)
		web.Scheduling, web.Spec.Container.Resources.Memory = tt.scheduling, tt.limit
		id := m.declare(creation(1, "shop"), []Service{web})
		m.runServices(id)
		var got string
		if f := m.deployment(id).Failure; f != nil {
			got = f.Message
		} else {
			got = m.nodesOf(id, "web") + ": " + m.member(id, "web").PlacementReason
		}
		if got != tt.want {
			t.Errorf("with %+v and a limit of %d: got %q, want %q", tt.scheduling, tt.limit, got, tt.want)
		}
	}
}

func TestAReplacedServiceFreesItsReservation(t *testing.T) {
	m := forServices(t)
	m.ok(NodeDescribe{ID: "n1", Info: NodeInfo{Memory: 1 << 30, MilliCPU: 1000}})
	reserving := func(s *Service) { s.Scheduling = Scheduling{MilliCPU: 600, Constraints: []string{"node.id==n1"}} }
	m.deployServices(1, []Service{service("a", 1, reserving)})
	m.deployServices(2, []Service{service("a", 2, reserving)})
	id := m.declare(creation(3, "shop"), []Service{service("a", 2, reserving), service("b", 1, reserving)})
	if m.runServices(id); !strings.Contains(m.lastEvent(id), "n1 has too little unreserved CPU") {
		t.Errorf("the node was overbooked: %s", m.lastEvent(id))
	}
}

// A constraint and its negation never agree, except about the role, which every node has.
func FuzzConstraints(f *testing.F) {
	for _, seed := range []string{"node.labels.disk==ssd", " node.platform.arch == x86_64 ", "node.id==", "node.labels.==a"} {
		f.Add(seed)
	}
	n := &Node{ID: "n1", Platform: "linux/amd64", Info: &NodeInfo{Labels: map[string]string{"disk": "ssd"}}}
	f.Fuzz(func(t *testing.T, text string) {
		equal, unequal := Scheduling{Constraints: []string{text}}, Scheduling{Constraints: []string{strings.Replace(text, "==", "!=", 1)}}
		valid := equal.validate() == nil
		if !valid && equal.Unmet(n) != text || valid && strings.Contains(text, "==") && !strings.Contains(text, "node.role") && (equal.Unmet(n) == "") == (unequal.Unmet(n) == "") {
			t.Errorf("%q is valid: %v, and unmet: %q", text, valid, equal.Unmet(n))
		}
	})
}

func TestAServiceThatCrashedWhileItWaitedDoesNotGoLive(t *testing.T) {
	m := forServices(t)
	first := m.deployServices(1, shop(1, 1))
	id := m.declare(creation(2, "shop"), shop(2, 2))
	m.runServices(id, "worker")
	m.n += 60 // the clock advances by one second per command
	for r, ok := m.serviceStep(m.member(id, "worker")); ok; r, ok = m.serviceStep(m.member(id, "worker")) {
		m.ok(r)
	}
	m.wantServices(id, "db#2:running migrate#2:running(the other services) web#2:running worker#2:running(the other services)")
	if db := m.state().View(m.member(first, "web"))[0].Workload; db.Number != 2 {
		t.Error("during the second check, the old web service is sent back to the stopped database")
	}
	m.ok(DeploymentFail{ID: m.member(id, "web").ID, Phase: PhaseHealthCheck, Failure: Failure{Message: "exited with code 1"}})
	if m.deployment(id).Status != StatusFailed || m.state().Project("shop").Active != first {
		t.Error("the deployment went live")
	}
}
