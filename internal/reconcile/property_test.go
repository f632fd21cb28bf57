package reconcile

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// For any history and observation, a plan satisfies checkPlan.
func TestEveryPlanHolds(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		g := newHistory(t, rt)
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			g.step()
			if rapid.IntRange(0, 3).Draw(rt, "look") == 0 {
				o := g.observe()
				checkPlan(rt, g.w, o, Plan(g.w.f.State(), o))
			}
		}
	})
}

// history generates random events. The state machine rejects invalid commands as usual.
type history struct {
	w     *world
	rt    *rapid.T
	nodes []string
	count int
}

func newHistory(t *testing.T, rt *rapid.T) *history {
	settings := fsm.DefaultSettings()
	settings.Builds = rapid.IntRange(1, 2).Draw(rt, "builds")
	settings.Keep = rapid.IntRange(1, 2).Draw(rt, "keep")
	settings.MaxAttempts = rapid.IntRange(1, 3).Draw(rt, "attempts")
	settings.Queue = rapid.SampledFrom([]string{"latest", "all"}).Draw(rt, "queue")
	nodes := []string{"n1", "n2", "n3", "n4"}[:rapid.IntRange(1, 4).Draw(rt, "nodes")]
	g := &history{w: newWorld(t, settings, nodes...), rt: rt, nodes: nodes}
	for _, n := range nodes {
		if err := g.w.engine(n, g.one("docker", "docker", "embedded", "")); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

func (g *history) one(of ...string) string { return rapid.SampledFrom(of).Draw(g.rt, "one") }

func (g *history) node() string { return g.one(g.nodes...) }

func (g *history) some() string {
	return fmt.Sprintf("d%d", rapid.IntRange(1, max(1, g.count)).Draw(g.rt, "deployment"))
}

func (g *history) step() {
	w := g.w
	switch g.one("create", "create", "app", "app", "rollback", "collect", "report", "report", "report", "report", "through", "node", "remove", "left", "blob", "repair", "repaired", "cancel", "confirm", "delete", "drain", "undrain", "drained", "note", "want", "want") {
	case "want":
		g.request()
	case "drain", "undrain":
		_ = w.try(fsm.NodeDrain{ID: g.node(), Undrain: rapid.Bool().Draw(g.rt, "undrain")})
	case "drained":
		_ = w.try(fsm.NodeStatus{ID: g.node(), State: fsm.NodeDrained})
	case "note":
		_ = w.try(fsm.HealthNote{Deployment: w.id(g.some()), Status: fsm.HealthDegraded, Reason: "test"})
	case "create":
		g.count++
		replicas := fsm.Replicas(rapid.SampledFrom([]int{-1, 1, 2}).Draw(g.rt, "replicas"))
		if w.f.State().Node(g.nodes[0]) != nil {
			w.create(fmt.Sprintf("d%d", g.count), g.one("blog", "shop", "wiki"), replicas, g.node())
		}
	case "app":
		g.app()
	case "rollback":
		g.count++
		b := fsm.DeploymentRollback{ID: w.id(fmt.Sprintf("d%d", g.count)), Project: g.one("blog", "shop", "wiki")}
		if rapid.Bool().Draw(g.rt, "named") {
			b.Target = w.id(g.some())
		}
		_ = w.try(b)
	case "collect":
		_ = w.try(fsm.DeploymentCollect{ID: w.id(g.some()), Reason: "test"})
	case "report":
		var failure *fsm.Failure
		if rapid.IntRange(0, 4).Draw(g.rt, "fails") == 0 {
			failure = &fsm.Failure{Code: errs.Unavailable, Message: "no", Transient: rapid.Bool().Draw(g.rt, "transient")}
		}
		if name := g.some(); g.known(name) {
			_ = w.report(name, g.node(), failure) // rejected if there is no such step
		}
	case "through":
		if name := g.some(); g.known(name) {
			g.through(name)
		}
	case "node":
		_ = w.try(fsm.NodeStatus{ID: g.node(), State: fsm.NodeState(g.one("ready", "away", "lost"))})
	case "remove":
		_ = w.try(fsm.NodeRemove{ID: g.node()})
	case "left":
		_ = w.try(fsm.NodeLeft{ID: g.node()})
	case "blob":
		_ = w.try(fsm.BlobHeld{Digest: w.digest(g.one("a", "b", "c", "d", "e", "f", "g", "h")), Size: 1, Node: g.node()})
	case "repair":
		_ = w.try(fsm.RepairOrder{Repair: fsm.RepairKind(g.one("place", "cleanup", "retire", "restart")), Node: g.node(), Project: g.one("blog", "shop"), Deployment: w.id(g.some())})
	case "repaired":
		n := g.node()
		for r := range w.f.State().PendingRepairs(n) {
			_ = w.try(fsm.RepairReport{ID: r.ID, Node: n, Attempt: r.Attempt, Failed: rapid.Bool().Draw(g.rt, "failed"), Instance: fsm.Instance{Node: n}})
			break
		}
	case "confirm":
		n := g.node()
		if of := w.f.State().Node(n); of != nil {
			_ = w.try(fsm.RemovalsConfirm{Node: n, Count: of.Removals.Held})
		}
	case "cancel":
		_ = w.try(fsm.DeploymentCancel{ID: w.id(g.some())})
	case "delete":
		_ = w.try(fsm.ProjectDelete{Name: g.one("blog", "shop", "wiki")})
	}
}

// through reports pending steps as done until the deployment ends or nothing is pending.
func (g *history) through(name string) {
	for d := g.w.deployment(name); d.Status == fsm.StatusRunning; d = g.w.deployment(name) {
		i := slices.IndexFunc(d.Steps, func(s fsm.Step) bool { return s.Phase == d.Phase && s.State == fsm.StepPending })
		if i < 0 {
			return
		}
		if err := g.w.report(name, d.Steps[i].Node, nil); err != nil {
			g.rt.Fatal(err)
		}
	}
}

// app queues a deployment of an image or a repository, or of an archive that has a Dockerfile.
func (g *history) app() {
	g.count++
	name, project := fmt.Sprintf("d%d", g.count), g.one("blog", "shop", "wiki")
	kind := fsm.SourceType(g.one("image", "git", "git"))
	g.w.images[name] = rapid.Bool().Draw(g.rt, "dockerfile")
	b := g.w.app(kind, name, project, fsm.Replicas(rapid.SampledFrom([]int{-1, 0, 0, 1, 2}).Draw(g.rt, "replicas")))
	b.Preview = rapid.IntRange(0, 3).Draw(g.rt, "preview") == 0
	b.Spec.RollbackWindow = fsm.Millis(rapid.SampledFrom([]int{0, 600_000}).Draw(g.rt, "window"))
	if rapid.IntRange(0, 2).Draw(g.rt, "volumes") == 0 {
		b.Spec.Container.Volumes, b.Spec.Container.Overlap = []fsm.Volume{{Name: "data", Path: "/data"}}, rapid.Bool().Draw(g.rt, "shared")
	}
	_ = g.w.try(b) // rejected for a preview with volumes, or several replicas with one volume
}

// request requests a replaced container. That requires two deployments, the first of which has stopped.
func (g *history) request() {
	project := g.one("blog", "shop", "wiki")
	for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning} {
		for d := range g.w.f.State().DeploymentsIn(status) {
			if d.Project == project {
				_ = g.w.try(fsm.DeploymentCancel{ID: d.ID})
			}
		}
	}
	for range 2 {
		g.count++
		name := fmt.Sprintf("d%d", g.count)
		b := g.w.app(fsm.SourceImage, name, project, fsm.Replicas(rapid.IntRange(1, 2).Draw(g.rt, "replicas")))
		b.Spec.RollbackWindow = fsm.Millis(rapid.SampledFrom([]int{0, 600_000}).Draw(g.rt, "window"))
		n := g.node()
		if g.w.try(b) != nil || g.w.try(fsm.DeploymentStart{ID: b.ID, Builder: n, Targets: []string{n}}) != nil {
			break // there is no such node
		}
		g.through(name)
	}
	for d := range g.w.f.State().DeploymentsOf(project, 0) {
		if d.Status != fsm.StatusSuperseded || !d.IsImage() {
			continue
		}
		for _, n := range g.nodes {
			for r := range g.w.f.State().PendingRepairs(n) {
				if r.Deployment == d.ID && r.Kind == fsm.RepairRetire {
					_ = g.w.try(fsm.RepairReport{ID: r.ID, Node: n, Attempt: r.Attempt})
				}
			}
		}
		if n := g.node(); g.w.try(fsm.ReleaseWanted{ID: d.ID}) == nil && rapid.Bool().Draw(g.rt, "placed") &&
			g.w.try(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: n, Project: project, Deployment: d.ID}) == nil {
			for r := range g.w.f.State().PendingRepairs(n) {
				if r.Deployment == d.ID {
					_ = g.w.try(fsm.RepairReport{ID: r.ID, Node: n, Attempt: r.Attempt, Instance: fsm.Instance{Node: n}})
				}
			}
		}
		return
	}
}

func (g *history) known(name string) bool { return g.w.f.State().Deployment(g.w.id(name)) != nil }

func (g *history) observe() Observation {
	long := func(what string, choices ...time.Duration) time.Duration {
		return rapid.SampledFrom(choices).Draw(g.rt, what)
	}
	o := Observation{Silent: map[string]time.Duration{}, Idle: map[string]time.Duration{}, InStep: map[StepID]time.Duration{}}
	for _, n := range g.nodes {
		if d := long("silent", 0, 0, 0, 1e9, 4e9, 60e9, -1); d >= 0 {
			o.Silent[n] = d
		}
	}
	for d := range g.w.f.State().DeploymentsIn(fsm.StatusRunning) {
		o.Idle[d.ID] = long("idle", 0, 1e9, 400e9)
		for _, s := range d.Steps {
			o.InStep[StepID{d.ID, s.Phase, s.Node, s.Attempt, s.State}] = long("in step", 0, 1e9, 400e9, 4000e9)
		}
	}
	o.SinceRequest = map[string]time.Duration{}
	for d := range g.w.f.State().OnDemand() {
		o.SinceRequest[d.ID] = long("unwanted", 0, 899e9, 900e9)
	}
	for d := range g.w.f.State().DeploymentsIn(fsm.StatusActive) {
		if rapid.IntRange(0, 3).Draw(g.rt, "failing") == 0 && d.Spec.RollbackWindow > 0 { // other deployments have no rollback window
			if o.Failing == nil {
				o.Failing = map[string]string{}
			}
			o.Failing[d.ID] = "it is ill"
		}
	}
	g.reports(&o)
	if rapid.Bool().Draw(g.rt, "scoped") {
		o.Scope = map[string]bool{"blog": true}
	}
	return o
}

// After any history, every running deployment that has made no progress for days is retried, reassigned or failed.
func TestNothingRunsForEver(t *testing.T) {
	testtier.Slow(t)
	rapid.Check(t, func(rt *rapid.T) {
		g := newHistory(t, rt)
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			g.step()
			for _, b := range Plan(g.w.f.State(), g.observe()) {
				_ = g.w.try(b) // a rollback has no name yet
			}
		}
		for i := range g.count {
			if name := fmt.Sprintf("d%d", i+1); g.known(name) && g.seldom("fails", 1) {
				_ = g.w.report(name, g.node(), &fsm.Failure{Code: errs.Unavailable, Message: "no", Transient: true})
			}
		}
		o, s := g.observe(), g.w.f.State()
		judged := map[string]bool{}
		for d := range s.DeploymentsIn(fsm.StatusRunning) {
			o.Idle[d.ID] = 48 * time.Hour
			for _, step := range d.Steps {
				o.InStep[StepID{d.ID, step.Phase, step.Node, step.Attempt, step.State}] = 48 * time.Hour
			}
		}
		for _, b := range Plan(s, o) {
			switch b := b.(type) {
			case fsm.DeploymentAssign:
				judged[b.ID] = true
			case fsm.DeploymentRetry:
				judged[b.ID] = true
			case fsm.DeploymentFail:
				judged[b.ID] = true
			}
		}
		for d := range s.DeploymentsIn(fsm.StatusRunning) {
			if !judged[d.ID] {
				rt.Fatalf("%s stays in %s for ever: %+v", g.w.named[d.ID], d.Phase, d.Steps)
			}
		}
	})
}
