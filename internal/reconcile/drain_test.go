package reconcile

import (
	"fmt"
	"slices"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

func TestElsewhereReturnsDrainDestinations(t *testing.T) {
	w := newWorld(t, fsm.DefaultSettings(), "n1", "n2", "n3")
	for _, n := range []string{"n1", "n2", "n3"} {
		if err := w.engine(n, map[bool]string{true: fsm.EngineDocker, false: fsm.EngineEmbedded}[n != "n3"]); err != nil {
			t.Fatal(err)
		}
	}
	active := func(name, project string, replicas fsm.Replicas, targets ...string) {
		w.create(name, project, replicas, targets...)
		w.must(fsm.DeploymentStart{ID: w.id(name), Builder: targets[0], Targets: targets})
		w.until(name, fsm.PhaseActive)
	}
	active("d1", "one", 1, "n1")
	active("d2", "two", 2, "n1", "n2")
	active("d3", "all", fsm.ReplicasAll, "n1", "n2", "n3")
	for _, app := range []string{"d4", "d5"} {
		b := w.app(fsm.SourceImage, app, "app", 1)
		b.Preview = app == "d5"
		w.must(b)
		w.must(fsm.DeploymentStart{ID: w.id(app), Builder: "n1", Targets: []string{"n1"}})
		w.until(app, fsm.PhaseActive)
	}
	active("d6", "other", 1, "n2")
	best := (&planner{s: w.f.State(), nodes: slices.Collect(w.f.State().Nodes())}).free(w.deployment("d1"))[0]
	check := func(what string, hosts map[string]placement.Host, want map[string][]string) {
		t.Helper()
		got := map[string][]string{}
		for id, nodes := range Elsewhere(w.f.State(), "n1", hosts) {
			got[w.named[id]] = nodes
		}
		if diff := gocmp.Diff(want, got); diff != "" {
			t.Errorf("%s: %s", what, diff)
		}
	}
	check("all is well", nil, map[string][]string{"d1": {best}, "d2": {"n3"}, "d3": nil, "d4": {"n2"}, "d5": {"n2"}})
	check("an engine is down", map[string]placement.Host{"n2": {Engine: "no answer"}}, map[string][]string{"d1": {"n3"}, "d2": {"n3"}, "d3": nil, "d4": nil, "d5": nil})
	full := placement.Host{Disk: inventory.Disk{Total: 100 << 30, Free: 1}}
	check("disks are full", map[string]placement.Host{"n2": full, "n3": full}, map[string][]string{"d1": nil, "d2": nil, "d3": nil, "d4": nil, "d5": nil})
	w.must(fsm.NodeDrain{ID: "n1"})
	w.must(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n3", Project: "one", Deployment: w.id("d1")})
	check("it is on its way", nil, map[string][]string{"d1": {"n3"}, "d2": {"n3"}, "d3": nil, "d4": {"n2"}, "d5": {"n2"}})
	check("where it is on its way to is no room", map[string]placement.Host{"n3": full}, map[string][]string{"d1": {"n2"}, "d2": nil, "d3": nil, "d4": {"n2"}, "d5": {"n2"}})
}

// The leader measures how long a node has been draining, and stops once it is drained or back in service.
func TestDrainDuration(t *testing.T) {
	w := newWorld(t, fsm.DefaultSettings(), "n1", "n2", "n3")
	w.must(fsm.NodeDrain{ID: "n1"})
	w.must(fsm.NodeDrain{ID: "n2"})
	var watch Watch
	start := time.Now()
	if got := watch.Observe(w.f.State(), start).Draining; len(got) != 2 || got["n1"] != 0 {
		t.Errorf("at first it is %v", got)
	}
	w.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeDrained})
	for _, o := range []Observation{watch.Observe(w.f.State(), start.Add(time.Hour)), watch.copy().Observe(w.f.State(), start.Add(time.Hour))} {
		if diff := gocmp.Diff(map[string]time.Duration{"n1": time.Hour}, o.Draining); diff != "" {
			t.Error(diff)
		}
	}
	w.must(fsm.NodeDrain{ID: "n1", Undrain: true})
	if got := watch.Observe(w.f.State(), start.Add(2*time.Hour)).Draining; len(got) != 0 {
		t.Errorf("nobody drains, and it is %v", got)
	}
	w.must(fsm.NodeDrain{ID: "n1"})
	if got := watch.Observe(w.f.State(), start.Add(3*time.Hour)).Draining; got["n1"] != 0 {
		t.Errorf("drained again, it is %v", got)
	}
}

// After any history, the preview of a drain matches what the leader then orders.
func TestDrainPlanMatchesTheScheduledMoves(t *testing.T) {
	testtier.Slow(t)
	rapid.Check(t, func(rt *rapid.T) {
		g := newHistory(t, rt)
		for range rapid.IntRange(5, 40).Draw(rt, "steps") {
			g.step()
		}
		node, o := g.node(), Observation{Silent: map[string]time.Duration{}}
		for n := range g.w.f.State().Nodes() {
			if n.State == fsm.NodeReady {
				o.Silent[n.ID] = 0
			}
		}
		o.Hosts = g.observe().Hosts
		said := Elsewhere(g.w.f.State(), node, o.Hosts)
		if g.w.try(fsm.NodeDrain{ID: node}) != nil {
			return // no other node is ready, or it is no longer a member
		}
		ordered, s := map[string][]string{}, g.w.f.State()
		p := &planner{s: s, settings: s.Settings(), o: o, nodes: slices.Collect(s.Nodes())}
		for id := range said {
			ordered[id] = p.placing(s.Deployment(id))
		}
		for _, b := range Plan(s, o) {
			r, ok := b.(fsm.RepairOrder)
			if !ok || r.Repair != fsm.RepairPlace {
				continue
			}
			if _, moves := said[r.Deployment]; moves && !s.Deployment(r.Deployment).Serves(r.Node) {
				ordered[r.Deployment] = append(ordered[r.Deployment], r.Node)
			}
		}
		for id, nodes := range said {
			slices.Sort(ordered[id])
			if !slices.Equal(nodes, ordered[id]) {
				rt.Fatalf("drained, %s makes %v serve %s, and it was said that it would be %v", node, ordered[id], g.w.named[id], nodes)
			}
		}
	})
}

func TestDrainKeepsServicesThatShareFilesTogether(t *testing.T) {
	s, site, logs := newShop(t, fsm.DefaultSettings()), fsm.NewID(), fsm.NewID()
	sharing := func(name string, ids ...string) fsm.Service {
		service := fsmtest.Service(name, "1")
		service.Spec.Container.Compose = &fsm.Compose{Files: s.digest("files")}
		for n, id := range ids {
			m := fsm.Mount{Type: fsm.MountTree, Source: fmt.Sprint("dir", n), Target: fmt.Sprint("/dir", n), Shared: id}
			service.Spec.Container.Compose.Mounts = append(service.Spec.Container.Compose.Mounts, m)
		}
		return service
	}
	services := []fsm.Service{sharing("shipper", logs), sharing("sidecar", site, logs), sharing("web", site), fsmtest.Service("worker", "1")}
	services[2].Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	s.queue(services, false)
	s.settle()
	node := s.live("web").Instances[0].Node
	planned := Elsewhere(s.f.State(), node, nil)
	s.must(fsm.NodeDrain{ID: node})
	s.settle()
	for name, stays := range map[string]bool{"shipper": true, "sidecar": true, "web": true, "worker": false} {
		d := s.live(name)
		if moved := slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool { return i.Node != node }); moved == stays || stays && len(planned[d.ID]) > 0 {
			t.Errorf("after draining %s, %s runs on %v; the plan was %v", node, name, d.Instances, planned[d.ID])
		}
	}
}

func TestDrainWaitsForJobs(t *testing.T) {
	for _, volumes := range [][]string{nil, {"dumps"}} {
		l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker})
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "v1"), fsmtest.Job("report", volumes...))
		want := func(when string, want bool) {
			t.Helper()
			drained := slices.ContainsFunc(Plan(l.State(), Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0}}), func(b fsm.Body) bool {
				status, ok := b.(fsm.NodeStatus)
				return ok && status.State == fsm.NodeDrained
			})
			if drained != want {
				t.Errorf("volumes %v, %s: drained is %t", volumes, when, drained)
			}
		}
		done := l.StartRun(t, "shop", "report")
		l.Must(t, fsm.ProjectStop{Project: "shop"}, fsm.NodeDrain{ID: "n1"})
		for r := range l.State().PendingRepairs("n1") {
			l.Must(t, fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
		}
		want("during the run", false)
		l.Must(t, done)
		want("after the run", volumes == nil)
		if volumes != nil {
			l.MoveVolumes(t, "shop", "n2")
			want("after the move", true)
			if next := l.State().JobNode(l.State().Job("shop", "report"), ""); next != "n2" {
				t.Errorf("the next run is on %q", next)
			}
		}
	}
}
