package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// Deployments with new volumes fail, volumes and their project are deleted, and the trash is restored and purged, all under
// the faults of TestSimulation. Then the trash expires. The engines check that no other data disappears, that a new project
// starts empty, and that two instances of a service never share a volume.
func TestSimulationOfTheTrash(t *testing.T) {
	testtier.Slow(t)
	total, all := newTally(), list(*seeds/8)
	t.Run("seeds", func(t *testing.T) {
		for _, seed := range all {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { total.add(play(t, seed, simulateTrash).Tally) })
		}
	})
	t.Log(total)
	for _, what := range []string{"project.delete", "volume.delete", "trash.restore", "trash.purge", "expired"} {
		if len(all) >= 25 && total.n[what] == 0 {
			t.Errorf("the simulation had no %q", what)
		}
	}
}

func simulateTrash(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, 3)
		defer w.stop()
		w.formWithEngines()
		all := &clients{w: w, stop: make(chan struct{}), acked: map[string]uint64{}, deployed: map[string]string{}}
		c := &client{clients: all, name: "client", rng: rand.New(rand.NewPCG(seed, 10))}
		c.deployShopUntilLive("1")
		all.wg.Go(c.operateVolumes)
		for range 8 { // long outages would leave time for few operations
			w.injectFaults(15 * time.Second)
			w.recover()
			time.Sleep(5 * time.Second)
		}
		all.finish()
		w.until(10*ended, "every deployment is terminal", w.running)
		c.deployShopUntilLive("last")
		w.until(patience, "exactly the live services run", w.servicesAsCommitted)
		w.until(patience, "the state lists exactly the data that exists", w.volumesAsCommitted)
		w.expireTrash()
		p = played{Tally: w.tally.n, Story: w.book.events()}
	})
	return p
}

// operateVolumes performs a sequence of operations determined only by the seed.
func (c *client) operateVolumes() {
	for n := uint64(1); !c.stopped(); n++ {
		c.rng = rand.New(rand.NewPCG(c.w.seed, 1_000_000+n))
		files := []string{"files", "uploads", emptyVolume}[c.rng.IntN(3)]
		switch at := c.rng.IntN(14); {
		case at < 3:
			c.deployShop(fmt.Sprint(n), "1 "+files, false)
		case at < 5:
			c.deployShop(brokenVersion, "1 "+files, false)
		case at < 6:
			c.cancel()
		case at < 7:
			c.submit(fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", ConfirmStateful: true})
		case at < 9:
			c.submit(fsm.ProjectDelete{Name: "shop"})
		case at < 11:
			c.submit(fsm.ProjectStop{Project: "shop"})
			c.submit(fsm.VolumeDelete{Project: "shop", Name: []string{"data", files}[at%2]})
		case at < 13:
			c.submit(fsm.ProjectStop{Project: "shop"})
			if t, v := c.chooseTrash(); t != nil {
				c.allow(&v.restored, fsm.TrashRestore{Project: "shop", IDs: []string{t.ID}})
			}
		default:
			if t, v := c.chooseTrash(); t != nil {
				c.allow(&v.purgeable, fsm.TrashPurge{Project: "shop", ID: t.ID})
			}
		}
		time.Sleep(time.Duration(c.rng.IntN(8000)) * time.Millisecond)
	}
}

// submit commits a command, and reports whether it was accepted.
func (c *client) submit(b fsm.Body) bool {
	accepted := c.write(string(b.Kind()), func(*node) (fsm.Body, error) { return b, nil }).Err == nil
	if accepted {
		c.w.tally.count(string(b.Kind()))
	}
	return accepted
}

// allow sets a flag of a volume and submits the command that justifies it. It resets the flag if the command is rejected.
func (c *client) allow(flag *bool, b fsm.Body) {
	set := func(to bool) (was bool) {
		c.w.engines.mu.Lock()
		defer c.w.engines.mu.Unlock()
		was, *flag = *flag, to
		return was
	}
	if was := set(true); !c.submit(b) {
		set(was)
	}
}

// chooseTrash returns a random entry and its volume, or nil.
func (c *client) chooseTrash() (*fsm.TrashEntry, *dockerVolume) {
	e, n := c.w.engines, c.w.nodes[c.rng.IntN(len(c.w.nodes))]
	if !n.running() {
		return nil, nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if all := n.fsm.State().Trash(); len(all) > 0 {
		t := all[c.rng.IntN(len(all))]
		if v := e.volume(t.Node, t.Name, t.Generation); v != nil {
			return t, v
		}
	}
	return nil, nil
}

// expireTrash checks that the trash is intact after the clocks have jumped past its retention, and empty once the cluster's
// uptime has followed.
func (w *world) expireTrash() {
	entries := w.nodes[0].fsm.State().Trash()
	w.stop()
	time.Sleep(fsm.TrashRetention + time.Hour)
	w.recover()
	time.Sleep(10 * time.Second)
	w.engines.mu.Lock()
	for _, t := range entries {
		if v := w.engines.volume(t.Node, t.Name, t.Generation); v != nil { // removeVolume has reported the others
			v.purgeable = true
			w.tally.count("expired")
		}
	}
	w.engines.mu.Unlock()
	w.propose(fsm.ClusterUptime{Uptime: fsm.Millis(fsm.TrashRetention.Milliseconds()) + fsm.UptimeStep})
	w.until(patience, "the trash is empty", func() string {
		if s := w.nodes[0].fsm.State(); s.Project("shop") == nil || len(s.Trash()) > 0 {
			return fmt.Sprintf("at index %d, it has %d entries", s.Index, len(s.Trash()))
		}
		return w.volumesAsCommitted()
	})
}
