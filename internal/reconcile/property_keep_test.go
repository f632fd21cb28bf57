package reconcile

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// reports generates node inventories, both accurate and wrong, including objects that the state does not account for.
func (g *history) reports(o *Observation) {
	o.Inventories, o.Zombies, o.Failures, o.Hosts = map[string]inventory.Report{}, map[string][]inventory.Zombie{}, map[InstanceID]map[string]Failures{}, map[string]placement.Host{}
	o.Complete = map[string]map[string]bool{}
	for _, n := range g.nodes {
		if g.seldom("says nothing", 2) {
			continue
		}
		r := inventory.Report{Deep: g.seldom("deep", 3)}
		o.Complete[n] = map[string]bool{}
		s := g.w.f.State()
		for _, d := range slices.AppendSeq(slices.Collect(s.DeploymentsIn(fsm.StatusActive)), s.OwnHostOnly()) {
			if g.seldom("is not mentioned", 4) {
				continue
			}
			h := g.holding(n, d)
			r.Holdings = append(r.Holdings, h)
			o.Complete[n][d.ID] = assess(&h).status == fsm.HealthHealthy
			if g.seldom("fell", 5) {
				f := Failures{Count: rapid.IntRange(1, 9).Draw(g.rt, "falls"), Since: time.Duration(rapid.IntRange(0, 600).Draw(g.rt, "since")) * time.Second}
				f.Consecutive = rapid.IntRange(0, f.Count).Draw(g.rt, "in a row")
				o.Failures[InstanceID{n, d.ID}] = map[string]Failures{g.one(fsm.ObjectRelease, fsm.ObjectCurrent, fsm.ObjectWebroot, fsm.ObjectContainer): f}
			}
		}
		for range rapid.SampledFrom([]int{0, 0, 1, 3, 8}).Draw(g.rt, "strays") {
			r.Zombies = append(r.Zombies, g.zombie())
		}
		for range rapid.IntRange(0, 2).Draw(g.rt, "damaged") {
			r.Damaged = append(r.Damaged, g.w.digest(g.one("a", "b", "d1.tar", "d1.manifest", "d2.image")))
		}
		down := time.Duration(0)
		if g.seldom("engine down", 6) {
			r.Engine, down = "no answer", time.Duration(rapid.SampledFrom([]int{0, 29, 30}).Draw(g.rt, "for"))*time.Second
			delete(o.Complete, n)
		}
		o.Inventories[n], o.Zombies[n] = r, r.Zombies
		o.Hosts[n] = placement.Host{Engine: r.Engine, Down: down, Disk: inventory.Disk{Total: 100 << 30, Free: rapid.SampledFrom([]int64{50, 50, 1}).Draw(g.rt, "free") << 30}}
	}
}

// seldom returns true about once in most+1 calls.
func (g *history) seldom(what string, most int) bool {
	return rapid.IntRange(0, most).Draw(g.rt, what) == 0
}

func (g *history) holding(node string, d *fsm.Deployment) inventory.Holding {
	yes := func(what string) bool { return !g.seldom(what, 5) }
	h := inventory.Holding{Project: d.Project, Deployment: d.ID, Release: true, Current: true, Webroot: true, Server: yes("server")}
	if !d.IsImage() {
		h.Release, h.Current, h.Webroot = yes("release"), yes("current"), yes("webroot")
		if yes("no container") {
			return h
		}
	}
	h.Container = &inventory.Container{ID: hash(node + d.ID), State: g.one("running", "running", "exited", "dead", "missing", "paused", "restarting"),
		Health: fsm.HealthStatus(g.one("healthy", "healthy", "unhealthy", "starting")), AsSpec: yes("as ordered"), Reason: g.one("", "exit code 1", "a\x00b"),
		Restarts: rapid.IntRange(0, 3).Draw(g.rt, "restarts")}
	return h
}

func (g *history) zombie() inventory.Zombie {
	n := rapid.IntRange(1, g.count+3).Draw(g.rt, "stray")
	x := inventory.Zombie{Kind: inventory.ZombieKind(g.one("container", "server", "release", "build", "image", "volume")), ID: hash(fmt.Sprint("stray", n)),
		Project: g.one("blog", "shop", "old"), Deployment: g.w.id(fmt.Sprintf("d%d", n))}
	switch x.Kind {
	case inventory.ZombieRelease:
		x.ID = x.Deployment
	case inventory.ZombieImage:
		x.ID, x.Deployment = g.w.digest(fmt.Sprintf("d%d.config", n)), ""
	case inventory.ZombieServer:
		x.Deployment = ""
	}
	return x
}

// Repeated planning with the same observation converges instead of oscillating.
func TestPlansConverge(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		g := newHistory(t, rt)
		for range rapid.IntRange(5, 40).Draw(rt, "steps") {
			g.step()
		}
		o := g.observe()
		o.Failing = nil // the loop polls again before it plans again
		for round := 0; ; round++ {
			bodies := Plan(g.w.f.State(), o)
			if len(bodies) == 0 {
				return
			}
			if round > 30 {
				rt.Fatalf("after %d plans there is still: %v", round, g.w.describe(bodies))
			}
			for _, b := range bodies {
				if err := g.w.try(b); err != nil {
					rt.Fatalf("the plan's %s %+v is refused: %v", b.Kind(), b, err)
				}
			}
		}
	})
}
