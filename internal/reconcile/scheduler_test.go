package reconcile

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

const gib = 1 << 30

// fleet drives many projects through the planner, on simulated Docker nodes that complete every order.
type fleet struct {
	*world
	fail     failer
	declares map[string][]fsm.Service // by source digest
	silent   map[string]time.Duration
	hosts    map[string]placement.Host
	count    int
	after    func() // if set, it is called after every pass
}

// newFleet returns a cluster of equal nodes n1, n2 and so on, each with 16 GiB and 4 CPUs.
func newFleet(t testing.TB, level fsm.Level, size int) *fleet {
	f := &fleet{fail: t, declares: map[string][]fsm.Service{}, silent: map[string]time.Duration{}, hosts: map[string]placement.Host{}}
	for i := range size {
		f.silent[fmt.Sprint("n", i+1)] = 0
	}
	f.world = newWorld(t, fsm.DefaultSettings(), f.nodes()...)
	f.web = true
	f.must(fsm.ClusterLevel{Level: level})
	for i, n := range f.nodes() {
		if err := f.engine(n, "docker"); err != nil {
			t.Fatal(err)
		}
		f.must(fsm.NodeDescribe{ID: n, Info: fsm.NodeInfo{Memory: 16*gib + int64(i)<<12, MilliCPU: 4000}}) // real machines differ by a few pages
	}
	return f
}

func (f *fleet) nodes() []string { return slices.Sorted(maps.Keys(f.silent)) }

func (f *fleet) nextID() string { f.count++; return f.id(fmt.Sprint("d", f.count)) }

// services queues a Compose application.
func (f *fleet) services(project string, services ...fsm.Service) string {
	b := fsm.DeploymentCreate{ID: f.nextID(), Project: project, Create: true, Spec: fsm.DefaultSpec(), Nodes: f.nodes()}
	b.Source = fsm.Source{Type: fsm.SourceUpload, Digest: f.digest(b.ID), Size: 1, Format: "tar"}
	f.declares[b.Source.Digest] = services
	f.must(b)
	return b.ID
}

// container queues a single container, which is pulled or built.
func (f *fleet) container(project string, built bool, change ...func(*fsm.Spec)) string {
	b := fsm.DeploymentCreate{ID: f.nextID(), Project: project, Create: true, Spec: fsm.DefaultSpec(),
		Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}}
	if built {
		b.Source, b.Nodes = fsm.Source{Type: fsm.SourceUpload, Digest: f.digest(b.ID), Size: 1, Format: "tar"}, f.nodes()
	}
	for _, c := range change {
		c(&b.Spec)
	}
	f.must(b)
	return b.ID
}

func stateless(version string, names ...string) (all []fsm.Service) {
	for _, name := range names {
		all = append(all, fsmtest.Service(name, version))
	}
	return all
}

// observe returns an observation in which every container on a reachable node is healthy, and no timeout is running.
func (f *fleet) observe() Observation {
	o := Observation{Now: fsm.Now() + 3_600_000, Silent: f.silent, Hosts: f.hosts, Complete: map[string]map[string]bool{},
		Inventories: map[string]inventory.Report{"n1": {Projects: []string{"another"}}}}
	for n, silent := range f.silent {
		if silent == 0 {
			o.Complete[n] = map[string]bool{}
		}
	}
	for d := range f.f.State().DeploymentsIn(fsm.StatusActive) {
		for _, i := range d.Instances {
			if o.Complete[i.Node] != nil {
				o.Complete[i.Node][d.ID] = true
			}
		}
	}
	return o
}

// pass applies one plan, and reports whether it had any commands. Apply must accept every placement.
func (f *fleet) pass() bool {
	bodies := Plan(f.f.State(), f.observe())
	for _, b := range bodies {
		if _, places := b.(fsm.DeploymentPlace); f.try(b) != nil && places {
			f.fail.Fatalf("%+v is rejected: %v", b, f.try(b))
		}
	}
	if f.after != nil {
		f.after()
	}
	return len(bodies) > 0
}

// work sends one report for everything that reachable nodes have been asked to do, and reports whether there was anything.
func (f *fleet) work() bool {
	var reports []fsm.Body
	s := f.f.State()
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		for _, r := range fsmtest.ServiceReports(d, f.declares[d.Source.Digest]) {
			if f.images[d.ID] = true; f.declares[d.Source.Digest] == nil {
				f.fill(d.ID, d, &r)
			}
			if r.Artifact != nil {
				r.Artifact.Image.Declares = fsm.Declared(nil)
			}
			if f.silent[r.Node] == 0 {
				reports = append(reports, r)
			}
		}
	}
	for _, n := range f.nodes() {
		for r := range s.PendingRepairs(n) {
			report := fsm.RepairReport{ID: r.ID, Node: n, Attempt: r.Attempt, Instance: fsm.Instance{Node: n, Endpoint: "http://127.0.0.1:4711"}}
			if r.Kind == fsm.RepairFetchBlob {
				report.Digests = []string{r.Digest}
			}
			if f.silent[n] == 0 {
				reports = append(reports, report)
			}
		}
	}
	for _, r := range reports {
		f.must(r)
	}
	return len(reports) > 0
}

func (f *fleet) settle() {
	for range 500 {
		if planned := f.pass(); !f.work() && !planned {
			return
		}
	}
	f.fail.Fatalf("the cluster does not settle: %+v", Plan(f.f.State(), f.observe()))
}

// untilBuilt advances a deployment until it awaits placement.
func (f *fleet) untilBuilt(id string) {
	for f.pass(); f.work(); {
	}
	if d := f.f.State().Deployment(id); !d.AwaitsPlacement() {
		f.fail.Fatalf("the deployment is %s in %s", d.Status, d.Phase)
	}
}

// layout returns the sorted nodes of the live replicas, by project/service.
func (f *fleet) layout() map[string][]string {
	out := map[string][]string{}
	for d := range f.f.State().DeploymentsIn(fsm.StatusActive) {
		for _, i := range d.Instances {
			key := d.Project + "/" + d.Service
			out[key] = append(out[key], i.Node)
			slices.Sort(out[key])
		}
	}
	return out
}

// containers returns the number of live containers on each node, sorted.
func (f *fleet) containers() []int {
	nodes, counts := f.nodes(), make([]int, len(f.silent))
	for _, on := range f.layout() {
		for _, n := range on {
			counts[slices.Index(nodes, n)]++
		}
	}
	slices.Sort(counts)
	return counts
}

// nodesOf returns the nodes that run any service of a project.
func (f *fleet) nodesOf(project string) (nodes []string) {
	for key, on := range f.layout() {
		if strings.HasPrefix(key, project+"/") {
			nodes = append(nodes, on...)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func (f *fleet) wantContainers(want ...int) {
	f.fail.Helper()
	if got := f.containers(); !slices.Equal(got, want) {
		f.fail.Fatalf("the nodes run %v containers, want %v: %v", got, want, f.layout())
	}
}

func (f *fleet) wantLayout(when string, want map[string][]string) {
	f.fail.Helper()
	if got := f.layout(); !maps.EqualFunc(got, want, slices.Equal) {
		f.fail.Fatalf("%s, the replicas are on\n%v, want\n%v", when, got, want)
	}
}

func (f *fleet) wantLive(id string) {
	f.fail.Helper()
	if d := f.f.State().Deployment(id); d.Status != fsm.StatusActive {
		f.fail.Fatalf("deployment #%d of %s is %s in %s: %+v", d.Number, d.Project, d.Status, d.Phase, d.Failure)
	}
}

func TestApplicationsSpreadOverTheNodes(t *testing.T) {
	for name, deploy := range map[string]func(f *fleet, project string){
		"services": func(f *fleet, project string) { f.services(project, stateless("1", "web")...) },
		"pulled":   func(f *fleet, project string) { f.container(project, false) },
		"built":    func(f *fleet, project string) { f.container(project, true) },
	} {
		for _, atOnce := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " at once ", atOnce), func(t *testing.T) {
				f := newFleet(t, fsm.LevelNewest, 3)
				for i := range 6 {
					if deploy(f, fmt.Sprint("app", i)); !atOnce {
						f.settle()
					}
				}
				f.settle()
				f.wantContainers(2, 2, 2)
			})
		}
	}
}

func TestTwentyApplicationsAtOnceSpreadAndStayTogether(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 3)
	for i := range 20 {
		f.services(fmt.Sprint("app", i), append(shopServices(1, 1), stateless("1", "cache", "proxy")...)...)
	}
	f.settle()
	f.wantContainers(30, 35, 35)
	for i := range 20 {
		if nodes := f.nodesOf(fmt.Sprint("app", i)); len(nodes) != 1 {
			t.Errorf("app%d runs on %v", i, nodes)
		}
	}
}

func TestMemoryAndCPUCountForSingleContainers(t *testing.T) {
	for name, load := range map[string]func(*fleet) string{
		"memory limit": func(f *fleet) string {
			f.container("big", false, func(s *fsm.Spec) { s.Container.Resources.Memory = 8 * gib })
			f.settle()
			return f.nodesOf("big")[0]
		},
		"CPU limit": func(f *fleet) string {
			f.container("big", false, func(s *fsm.Spec) { s.Container.Resources.MilliCPU = 2000 })
			f.settle()
			return f.nodesOf("big")[0]
		},
		"measured memory": func(f *fleet) string { f.hosts["n2"] = placement.Host{Usage: &fsm.NodeUsage{Memory: 60}}; return "n2" },
		"measured CPU":    func(f *fleet) string { f.hosts["n2"] = placement.Host{Usage: &fsm.NodeUsage{CPU: 95}}; return "n2" },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.LevelNewest, 3)
			busy := load(f)
			for i := range 6 {
				project := fmt.Sprint("app", i)
				f.container(project, i%2 == 0)
				if f.settle(); len(f.nodesOf(project)) != 1 || f.nodesOf(project)[0] == busy {
					t.Fatalf("%s runs on %v, and %s is busy", project, f.nodesOf(project), busy)
				}
			}
		})
	}
}

func TestAFullDockerDiskRanksANodeLast(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	full := placement.Host{Disk: inventory.Disk{Free: 50 * gib, Total: 100 * gib, DockerFree: gib, DockerTotal: 100 * gib}}
	deploy := func(project string, built bool) (builder, node string) {
		t.Helper()
		id := f.container(project, built)
		f.settle()
		d := f.f.State().Deployment(id)
		if d.Status != fsm.StatusActive {
			t.Fatalf("%s is %s", project, d.Status)
		}
		return d.Builder, f.nodesOf(project)[0]
	}
	_, home := deploy("old", true)
	f.hosts[home] = full
	if builder, node := deploy("old", true); builder == home || node != home {
		t.Errorf("the redeploy is built on %s and runs on %s; it ran on %s, whose disk is full", builder, node, home)
	}
	for i := range 4 {
		if builder, node := deploy(fmt.Sprint("app", i), i%2 == 0); builder == home || node == home {
			t.Errorf("app%d is built on %s and runs on %s; the disk of %s is full", i, builder, node, home)
		}
	}
	f.hosts["n1"], f.hosts["n2"] = full, full
	deploy("last", true) // does not wait
}

func TestAnApplicationIsSplitOnlyIfItDoesNotFit(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 3)
	services := stateless("1", "a", "b", "c")
	for i := range services {
		services[i].Scheduling.Memory = 6 * gib
	}
	f.services("large", services...)
	f.settle()
	f.wantContainers(0, 1, 2)
	services[0].Scheduling.Memory = 17 * gib
	id := f.services("huge", services...)
	f.settle()
	if d := f.f.State().Deployment(id); d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Message, "no node can run service a (n1: too little unreserved memory; ") {
		t.Errorf("an application that fits nowhere is %s: %+v", d.Status, d.Failure)
	}
}

func TestPlacementWaitsForAnUnreachableNodeUntilItIsLost(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 3)
	web := fsmtest.Service("web", "1")
	web.Scheduling.Constraints = []string{"node.id==n3"}
	for silence, want := range map[time.Duration]fsm.Status{0: fsm.StatusActive, time.Hour: fsm.StatusFailed} {
		f.silent["n3"] = 5 * time.Second
		id := f.services(string(want), web)
		if f.settle(); !f.f.State().Deployment(id).AwaitsPlacement() {
			t.Fatalf("the deployment does not wait: %+v", f.f.State().Deployment(id).Progress)
		}
		f.silent["n3"] = silence
		if f.settle(); f.f.State().Deployment(id).Status != want {
			t.Errorf("after a silence of %s the deployment is %s", silence, f.f.State().Deployment(id).Status)
		}
		f.silent["n3"] = 0
		f.settle()
	}
}

// busyFleet returns a cluster in which project app is on one node, a large container on another, and the third is idle.
func busyFleet(t *testing.T, change func(*fsm.Spec)) (f *fleet, own, idle string) {
	f = newFleet(t, fsm.LevelNewest, 3)
	f.container("app", false, change)
	f.settle()
	f.container("big", false, func(s *fsm.Spec) { s.Container.Resources.MilliCPU = 2000 })
	f.settle()
	own = f.nodesOf("app")[0]
	return f, own, slices.DeleteFunc(f.nodes(), func(n string) bool { return n == own || n == f.nodesOf("big")[0] })[0]
}

func TestAMoveGoesToTheNodeWithTheLowestLoad(t *testing.T) {
	f, _, idle := busyFleet(t, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	move := fsm.MoveStart{ID: fsm.NewID(), Project: "app"}
	if r, err := placement.New(f.f.State(), nil).PlanMove(move); err != nil || r.Node != idle {
		t.Errorf("the move goes to %q, want %s: %v", r.Node, idle, err)
	}
	full := map[string]placement.Host{idle: {Disk: inventory.Disk{Total: 100 * gib}}}
	if r, err := placement.New(f.f.State(), full).PlanMove(move); err != nil || r.Node != f.nodesOf("big")[0] {
		t.Errorf("with a full disk on %s, the move goes to %q: %v", idle, r.Node, err)
	}
}

func TestTheLeaderPlacesAJobWhoseNodeIsUnreachable(t *testing.T) {
	f, own, idle := busyFleet(t, func(s *fsm.Spec) { s.Jobs = []fsm.JobSpec{{Name: "report", Command: []string{"report"}}} })
	ref := fsm.JobRef{Project: "app", Job: "report"}
	check := func(assigned, chosen string) {
		t.Helper()
		j := f.f.State().Job("app", "report")
		if got := placement.New(f.f.State(), nil).JobNode(j); j.Unfinished().Node != assigned || got != chosen {
			t.Fatalf("the run is on %q and the scheduler chooses %q, want %q and %q", j.Unfinished().Node, got, assigned, chosen)
		}
	}
	f.must(fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	check(own, "")
	f.must(fsm.NodeStatus{ID: own, State: fsm.NodeAway})
	f.must(fsm.JobUpdate{JobRef: ref, Node: own})
	check("", idle)
	f.must(fsm.JobUpdate{JobRef: ref, Node: idle})
	check(idle, "")
}

// A deposed leader's choice may be committed late, twice or never.
func TestAnOutdatedPlacementIsRejected(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 3)
	id := f.services("shop", shopServices(1, 1)...)
	f.untilBuilt(id)
	decide := func() fsm.DeploymentPlace {
		assignments, _ := placement.New(f.f.State(), nil).Place(f.f.State().Deployment(id))
		return fsm.DeploymentPlace{ID: id, Workloads: assignments}
	}
	old := decide()
	chosen := old.Workloads[fsm.ChildID(id, "db")].Nodes[0]
	f.must(fsm.NodeDrain{ID: chosen})
	if err := f.try(old); errs.CodeOf(err) != errs.StaleReport {
		t.Fatalf("a placement on a drained node: %v", err)
	}
	incomplete := decide()
	delete(incomplete.Workloads, fsm.ChildID(id, "web"))
	if err := f.try(incomplete); errs.CodeOf(err) != errs.BadCommand {
		t.Fatalf("an incomplete placement: %v", err)
	}
	current := decide()
	f.must(current)
	if err := f.try(current); errs.CodeOf(err) != errs.StaleReport {
		t.Fatalf("a repeated placement: %v", err)
	}
	f.settle()
	f.wantLive(id)
	f.must(fsm.NodeDrain{ID: chosen, Undrain: true})

	id = f.services("shop", shopServices(2, 2)...)
	f.untilBuilt(id)
	apart := decide()
	apart.Workloads[fsm.ChildID(id, "db")] = fsm.Assignment{Nodes: []string{chosen}, Reason: "a guess"}
	if err := f.try(apart); errs.CodeOf(err) != errs.StaleReport {
		t.Fatalf("a placement away from the volumes: %v", err)
	}
}

func TestAnUpgradeMovesNothingAndFinishesDeploymentsInFlight(t *testing.T) {
	for steps := range 12 {
		f := newFleet(t, fsm.Level8, 3)
		for i := range 4 {
			f.services(fmt.Sprint("app", i), stateless("1", "web", "worker")...)
			f.settle()
		}
		f.must(fsm.NodeDrain{ID: "n3"})
		f.must(fsm.NodeDrain{ID: "n3", Undrain: true})
		f.wantContainers(0, 0, 8)
		before := f.layout()
		inFlight := []string{f.services("shop", shopServices(1, 1)...), f.container("single", true)}
		for range steps {
			f.pass()
			f.work()
		}
		f.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		f.settle()
		for _, id := range inFlight {
			f.wantLive(id)
			f.must(fsm.ProjectDelete{Name: f.f.State().Deployment(id).Project})
		}
		f.wantLayout("after the upgrade", before)
	}
}

func TestReplicasSpreadAgainWhenANodeReturns(t *testing.T) {
	for name, toggle := range map[string]func(f *fleet, away bool){
		"drained": func(f *fleet, away bool) { f.must(fsm.NodeDrain{ID: "n3", Undrain: !away}) },
		"lost":    func(f *fleet, away bool) { f.silent["n3"] = map[bool]time.Duration{true: time.Hour}[away] },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.LevelNewest, 3)
			for i := range 6 {
				f.services(fmt.Sprint("app", i), stateless("1", "web", "worker")...)
			}
			for i := range 3 {
				f.services(fmt.Sprint("shop", i), shopServices(1, 1)...)
			}
			f.settle()
			toggle(f, true)
			f.settle()
			web := fsmtest.Service("web", "1")
			web.Spec.Replicas = 3
			f.services("wide", web)
			f.settle()
			toggle(f, false)
			f.settle()
			f.wantContainers(8, 8, 8)
			for key := range f.layout() {
				if project, _, _ := strings.Cut(key, "/"); len(f.nodesOf(project)) != map[bool]int{false: 1, true: 3}[project == "wide"] {
					t.Errorf("%s runs on %v", project, f.nodesOf(project))
				}
			}
		})
	}
}

func TestRebalancingLeavesADatabaseOutsideAVolumeInPlace(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	f.must(fsm.NodeDrain{ID: "n2"})
	f.settle()
	var report inventory.Report
	for i := range 4 {
		report.Holdings = append(report.Holdings, inventory.Holding{Deployment: f.container(fmt.Sprint("app", i), false), DatabaseFiles: "/app/app.db"})
	}
	f.settle()
	var now time.Time
	f.hosts["n1"] = placement.Host{}.Next(report, now, now).Next(inventory.Report{Projects: []string{"another"}}, now, now)
	f.must(fsm.NodeDrain{ID: "n2", Undrain: true})
	f.settle()
	f.wantContainers(0, 4)
	f.hosts["n1"] = f.hosts["n1"].Next(inventory.Report{}, now, now)
	f.must(fsm.NodeDrain{ID: "n2"})
	f.must(fsm.NodeDrain{ID: "n2", Undrain: true})
	f.settle()
	f.wantContainers(2, 2)
}

func TestReplicasSpreadOverANodeThatWasUnavailableWhenTheyWerePlaced(t *testing.T) {
	for name, toggle := range map[string]func(f *fleet, away bool){
		"partition":     func(f *fleet, away bool) { f.silent["n2"] = map[bool]time.Duration{true: 5 * time.Second}[away] },
		"engine outage": func(f *fleet, away bool) { f.hosts["n2"] = placement.Host{Engine: map[bool]string{true: "down"}[away]} },
	} {
		for _, live := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " until live ", live), func(t *testing.T) {
				f := newFleet(t, fsm.LevelNewest, 2)
				toggle(f, true)
				f.container("single", false)
				if f.settle(); f.f.State().Node("n2").RebalanceIndex != 0 {
					t.Error("a single replica causes rebalancing")
				}
				web := fsmtest.Service("web", "1")
				web.Spec.Replicas = 2
				f.untilBuilt(f.services("shop", web))
				if f.pass(); live {
					f.settle()
				}
				toggle(f, false)
				f.settle()
				if on := f.nodesOf("shop"); len(on) != 2 || f.f.State().Node("n2").RebalanceIndex != 0 {
					t.Errorf("the replicas run on %v", on)
				}
			})
		}
	}
}

// The node that returns has the higher load, which must not decide which of its replacements is surplus.
func TestReplicasSpreadAgainAfterAFailover(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	web := fsmtest.Service("web", "1")
	web.Spec.Replicas = 2
	id := f.services("shop", web)
	pinned := stateless("1", "a", "b", "c", "d")
	for i := range pinned {
		pinned[i].Scheduling.Constraints = []string{"node.id==n2"}
	}
	f.services("busy", pinned...)
	f.settle()
	before := f.layout()
	for _, w := range f.f.State().Workloads(f.f.State().Deployment(id)) {
		if w.Serves("n2") {
			f.must(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n1", Project: "shop", Deployment: w.ID, Reason: fsm.ReasonFailover})
		}
	}
	f.settle()
	f.wantLayout("after the failover", before)
}

func TestANodeIsNotDrainedWhileItReceivesVolumes(t *testing.T) {
	f, _, idle := busyFleet(t, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	f.must(fsm.MoveStart{ID: fsm.NewID(), Project: "app", To: idle})
	f.work()
	p := &planner{s: f.f.State()}
	if !p.isBusy(idle) {
		t.Error("the target of a move counts as idle")
	}
}

// A start that a leader planned before the upgrade would let Apply choose the nodes.
func TestAStartFromBeforeTheUpgradeIsPlannedAgain(t *testing.T) {
	f := newFleet(t, fsm.Level8, 2)
	id := f.container("app", false)
	bodies := Plan(f.f.State(), f.observe())
	f.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
	cmd := fsm.NewCommand(bodies[slices.IndexFunc(bodies, func(b fsm.Body) bool { return b.Kind() == "deployment.start" })], "test")
	cmd.Term = 1
	if _, err := f.f.Propose(t.Context(), cmd); errs.CodeOf(err) != errs.StaleReport || !strings.Contains(err.Error(), "upgraded") {
		t.Fatalf("an outdated start: %v", err)
	}
	f.untilBuilt(id)
}

// misplacing is a proposer that changes every placement into one that Apply rejects.
type misplacing struct {
	Proposer
	id    string
	count int
}

func (m *misplacing) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if cmd.Kind == (fsm.DeploymentPlace{}).Kind() {
		m.count++
		cmd.Body = fsm.NewCommand(fsm.DeploymentPlace{ID: m.id, Workloads: map[string]fsm.Assignment{m.id: {Nodes: []string{"n9"}, Reason: "a guess"}}}, "test").Body
	}
	return m.Proposer.Propose(ctx, cmd)
}

func TestADeploymentFailsIfItsPlacementIsRejectedRepeatedly(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	id := f.container("app", false)
	f.untilBuilt(id)
	proposer := &misplacing{Proposer: f.f, id: id}
	loop := NewLoop(Config{Node: "n1", Term: 1, Replica: f.f, Proposer: proposer, Silence: func() map[string]time.Duration { return f.silent },
		Logger: slog.New(slog.DiscardHandler)})
	for range 2 * maxRejections {
		loop.Pass(t.Context())
	}
	if d := f.f.State().Deployment(id); proposer.count != maxRejections || d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Message, `node "n9" cannot run`) {
		t.Errorf("after %d placements the deployment is %s: %+v", proposer.count, d.Status, d.Failure)
	}
}

func TestADeploymentWithMoreReplicasThanNodesStartsOnDemand(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	old := f.container("app", false, func(s *fsm.Spec) { s.Replicas = 3 })
	f.settle()
	f.container("app", false)
	f.settle()
	shown := func() *fsm.Deployment { return f.f.State().WithServices(f.f.State().Deployment(old)) }
	w := f.f.State().OnDemandWorkload(f.f.State().Deployment(old))
	f.must(fsm.ReleaseWanted{ID: w.ID})
	if f.settle(); !shown().OnDemand() || len(shown().Instances) != 1 {
		t.Fatalf("on demand: %t, with the instances %+v", shown().OnDemand(), shown().Instances)
	}
	f.must(fsm.ReleaseUnwanted{ID: w.ID, WantedAt: shown().WantedAt})
	if f.settle(); shown().OnDemand() || len(shown().Instances) != 0 {
		t.Errorf("once idle, it has the instances %+v", shown().Instances)
	}
}

func TestAReplicaThatCannotStartOnAReturnedNodeStaysWhereItIs(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	f.must(fsm.NodeDrain{ID: "n2"})
	for i := range 2 {
		f.container(fmt.Sprint("app", i), false)
	}
	f.settle()
	before := f.layout()
	f.must(fsm.NodeDrain{ID: "n2", Undrain: true})
	f.pass() // the node first becomes a standby
	for range manyAttempts + 1 {
		f.pass()
		pending := slices.DeleteFunc(slices.Collect(f.f.State().PendingRepairs("n2")), func(r *fsm.Repair) bool { return r.Kind != fsm.RepairPlace })
		if len(pending) != 1 || pending[0].Reason != fsm.ReasonRebalance {
			t.Fatalf("the node has the repairs %+v, want one move", pending)
		}
		f.must(fsm.RepairReport{ID: pending[0].ID, Node: "n2", Attempt: pending[0].Attempt, Failed: true})
	}
	if f.wantLayout("after the failed move", before); f.f.State().Node("n2").RebalanceIndex != 0 {
		t.Error("rebalancing does not end")
	}
}

func TestASingleContainerCanHaveSeveralReplicasOnANode(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 3)
	f.container("app", true, func(s *fsm.Spec) {
		s.Replicas, s.Container.Release = 7, []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
	})
	f.untilBuilt(f.id("d1"))
	f.pass()
	s, tasks := f.f.State(), 0
	for _, w := range s.Workloads(s.Deployment(f.id("d1"))) {
		tasks += s.TaskCount(w)
	}
	if tasks != 1 {
		t.Errorf("the release command runs %d times", tasks)
	}
	f.settle()
	f.wantContainers(2, 2, 3)
	scale := func(n fsm.Replicas) fsm.Body {
		return fsm.ProjectConfigure{ID: f.nextID(), Project: "app", Services: []fsm.ServiceUpdate{{Name: "web", Replicas: &n}}}
	}
	for _, step := range []struct {
		do   fsm.Body
		want []int
	}{
		{fsm.ProjectRestart{ID: f.nextID(), Project: "app"}, []int{2, 2, 3}},
		{fsm.DeploymentRollback{ID: f.nextID(), Project: "app", Variables: true}, []int{2, 2, 3}},
		{fsm.ProjectStop{Project: "app"}, []int{0, 0, 0}},
		{fsm.ProjectStart{ID: f.nextID(), Project: "app"}, []int{2, 2, 3}},
		{scale(fsm.ReplicasAll), []int{1, 1, 1}},
		{scale(4), []int{1, 1, 2}},
		{fsm.NodeDrain{ID: "n1"}, []int{0, 2, 2}},
		{fsm.NodeDrain{ID: "n1", Undrain: true}, []int{1, 1, 2}},
		{scale(1), []int{0, 0, 1}},
	} {
		f.must(step.do)
		f.settle()
		f.wantContainers(step.want...)
	}
	s = f.f.State()
	if d := s.ActiveOf(s.Project("app")); len(d.Members) > 0 || !d.KeepsImageData() || len(d.Spec.Container.Release) != 1 {
		t.Errorf("scaled down to one replica, the deployment is %+v", d)
	}
}

// application is a randomly generated project.
type application struct {
	name     string
	services []fsm.Service // nil for a single container
	spec     fsm.Spec
	built    bool
}

func drawApplication(rt *rapid.T, name string) application {
	draw := func(spec *fsm.Spec, volume string) {
		spec.Container.Resources.Memory = rapid.SampledFrom([]int64{0, 0, gib / 4}).Draw(rt, "limit")
		if spec.Replicas = rapid.SampledFrom([]fsm.Replicas{1, 1, 1, 2, 5}).Draw(rt, "replicas"); spec.Replicas == 1 && rapid.IntRange(0, 3).Draw(rt, "volume") == 0 {
			spec.Container.Volumes = []fsm.Volume{{Name: volume, Path: "/data"}}
		}
	}
	a := application{name: name, spec: fsm.DefaultSpec(), built: rapid.Bool().Draw(rt, "built")}
	draw(&a.spec, "data")
	for i := range rapid.IntRange(0, 3).Draw(rt, "services") {
		s := fsmtest.Service(fmt.Sprint("s", i), "")
		draw(&s.Spec, s.Name)
		s.Scheduling.MilliCPU = rapid.SampledFrom([]int64{0, 50}).Draw(rt, "reservation")
		a.services = append(a.services, s)
	}
	return a
}

func (f *fleet) deploy(a application, version string) string {
	if a.services == nil {
		return f.container(a.name, a.built, func(s *fsm.Spec) { *s = a.spec })
	}
	services := slices.Clone(a.services)
	for i := range services {
		services[i].Input = version
	}
	return f.services(a.name, services...)
}

// checkSpread verifies that every service has its replicas, and that they are spread evenly.
func (f *fleet) checkSpread(apps []application) {
	layout := f.layout()
	for _, a := range apps {
		services := a.services
		if services == nil {
			services = []fsm.Service{{Spec: a.spec}}
		}
		for _, s := range services {
			on, want := layout[a.name+"/"+s.Name], int(s.Spec.Replicas)
			if used := len(slices.Compact(slices.Clone(on))); len(on) != want || used != min(want, len(f.silent)) {
				f.fail.Fatalf("%s/%s has %d replicas, and runs on %v", a.name, s.Name, want, on)
			}
		}
	}
}

func TestSchedulerProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f := newFleet(t, fsm.LevelNewest, rapid.IntRange(2, 4).Draw(rt, "nodes"))
		f.fail = rt
		var apps []application
		for i := range rapid.IntRange(1, 4).Draw(rt, "applications") {
			apps = append(apps, drawApplication(rt, fmt.Sprint("app", i)))
			if f.deploy(apps[i], "1"); rapid.Bool().Draw(rt, "wait") {
				f.settle()
			}
		}
		f.settle()
		f.checkSpread(apps)
		for _, a := range apps {
			if a.services != nil && !slices.ContainsFunc(a.services, func(s fsm.Service) bool { return s.Spec.Replicas > 1 }) && len(f.nodesOf(a.name)) != 1 {
				rt.Fatalf("%s is split: %v", a.name, f.layout())
			}
		}

		before, node := f.layout(), rapid.SampledFrom(f.nodes()).Draw(rt, "node")
		f.hosts[node] = placement.Host{Usage: &fsm.NodeUsage{Memory: 90, CPU: 90}}
		id := f.deploy(rapid.SampledFrom(apps).Draw(rt, "redeployed"), "2")
		f.settle()
		f.wantLive(id)
		f.wantLayout("after a redeploy", before)
		delete(f.hosts, node)

		lose := rapid.Bool().Draw(rt, "lose")
		if lose {
			f.silent[node] = time.Hour
		} else {
			f.must(fsm.NodeDrain{ID: node})
		}
		f.settle()
		f.silent[node] = 0
		f.must(fsm.NodeDrain{ID: node, Undrain: true})
		f.after = func() { f.checkRebalancing(before) }
		f.settle()
		f.checkSpread(apps)
		if f.f.State().Node(node).RebalanceIndex != 0 {
			rt.Fatalf("rebalancing does not end")
		}
	})
}

// checkRebalancing verifies that at most one project is moving, that no workload is without a container, and that no volume
// has left its node.
func (f *fleet) checkRebalancing(original map[string][]string) {
	s, moving, layout := f.f.State(), map[string]bool{}, f.layout()
	for r := range s.Repairs() {
		if r.State == fsm.StepPending && r.Reason == fsm.ReasonRebalance {
			moving[r.Project] = true
		}
	}
	if len(moving) > 1 {
		f.fail.Fatalf("%v are moving at once", moving)
	}
	for d := range s.DeploymentsIn(fsm.StatusActive) {
		if key := d.Project + "/" + d.Service; len(d.Instances) == 0 || d.HasVolumes() && !slices.Equal(layout[key], original[key]) {
			f.fail.Fatalf("%s runs on %v, and ran on %v", key, layout[key], original[key])
		}
	}
}
