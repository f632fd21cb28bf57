package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// A database accepts writes while its volume is snapshotted, restored, moved, failed over and deleted, under the faults of
// TestSimulation and outages of its node. The seed selects a single container or services, and manual or automatic
// failover. The ledger checks that only a restore, a deletion or a failover loses acknowledged writes, and only those that it names.
func TestSimulationOfVolumeData(t *testing.T) {
	testtier.Slow(t)
	total, all := newTally(), list(*seeds/8)
	t.Run("seeds", func(t *testing.T) {
		for _, seed := range all {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { total.add(play(t, seed, simulateData).Tally) })
		}
	})
	t.Log(total)
	for _, what := range []string{"snapshots", "restores complete", "moves complete", "moves failed", "incremental copies", "manual failovers",
		"automatic failovers", "containers fenced", "deletions", "restores from the trash", "upgrades"} {
		if len(all) >= 25 && total.n[what] == 0 {
			t.Errorf("the simulation had no %q", what)
		}
	}
}

func simulateData(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, 3)
		defer w.stop()
		w.startBelowNewest(fsm.Level8)
		w.formWithEngines()
		if spec := &w.engines.spec; seed%4 >= 2 {
			spec.Replicas, spec.Container.Volumes = 1, []fsm.Volume{{Name: "data", Path: "/data"}}
		}
		if spec := &w.engines.spec; seed%2 == 1 {
			spec.Snapshots.Every, spec.Failover = 60_000, fsm.FailoverPolicy{MaxLoss: 120_000, Lease: 15_000}
		}
		defer w.startLedger()()
		all := &clients{w: w, stop: make(chan struct{}), acked: map[string]uint64{}, deployed: map[string]string{}}
		c := &client{clients: all, name: "client", rng: rand.New(rand.NewPCG(seed, 10))}
		operator := &client{clients: all, name: "operator", rng: rand.New(rand.NewPCG(seed, 11))}
		c.deployShopUntilLive("1")
		c.snapshot()
		all.wg.Go(c.operateData)
		all.upgradeWithin(time.Minute)
		for range 6 {
			if operator.rng.IntN(3) == 0 && w.latest().Level() >= fsm.Level9 { // before, a failover may choose replaced data
				operator.loseDatabaseNode()
			} else {
				w.injectFaults(12 * time.Second)
			}
			w.recover()
			time.Sleep(15 * time.Second)
		}
		all.finish()
		w.until(10*ended, "every operation has ended", w.operating)
		w.calm(true)
		c.submit(fsm.ProjectStart{ID: fsm.NewID(), Project: "shop"}) // a deployment leaves stopped services stopped
		w.until(patience, "every operation has ended", w.operating)
		c.deployShopUntilLive("last")
		w.until(patience, "exactly the live services run", w.servicesAsCommitted)
		c.snapshot()
		w.until(patience, "the state lists exactly the data that exists", w.volumesAsCommitted)
		w.until(patience, "every operation has ended", w.operating)
		time.Sleep(2 * writeInterval) // the next write checks the final content
		p = played{Tally: w.tally.n, Story: w.book.events()}
	})
	return p
}

// latest returns the newest committed state.
func (w *world) latest() *fsm.State {
	w.engines.mu.Lock()
	defer w.engines.mu.Unlock()
	return w.engines.ledger.state
}

// operateData performs a sequence of operations determined only by the seed.
func (c *client) operateData() {
	for n := uint64(1); !c.stopped(); n++ {
		c.rng = rand.New(rand.NewPCG(c.w.seed, 1_000_000+n))
		s, to := c.w.latest(), ""
		if c.rng.IntN(2) == 0 {
			to = c.w.nodes[c.rng.IntN(len(c.w.nodes))].id
		}
		p, snapshots := s.Project("shop"), s.VolumeSnapshots("shop")
		switch at := c.rng.IntN(26); {
		case at < 3, p == nil || p.Active == "":
			c.deployShop(fmt.Sprint(n), fmt.Sprint(1+c.rng.IntN(2)), false)
		case at < 7:
			c.snapshot()
		case at < 12 && len(snapshots) > 0:
			c.submit(fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: snapshots[c.rng.IntN(len(snapshots))].Number, To: to})
		case at < 19:
			c.submit(fsm.MoveStart{ID: fsm.NewID(), Project: "shop", To: to})
		case at < 21:
			_ = c.submit(fsm.MoveCancel{Project: "shop"}) || c.submit(fsm.RestoreCancel{Project: "shop"})
		case at < 22 && len(snapshots) > 0:
			c.submit(fsm.SnapshotDelete{Project: "shop", Number: snapshots[c.rng.IntN(len(snapshots))].Number})
		case s.Level() < fsm.Level9: // it has no trash
		case at < 23:
			c.submit(fsm.ProjectDelete{Name: "shop"})
		default:
			c.replaceVolume(at < 24)
		}
		time.Sleep(time.Duration(c.rng.IntN(10_000)) * time.Millisecond)
	}
}

// replaceVolume stops the shop, deletes its volume or restores one from the trash, and starts it again.
func (c *client) replaceVolume(remove bool) {
	t, v := c.chooseTrash()
	if !c.submit(fsm.ProjectStop{Project: "shop"}) {
		return
	}
	time.Sleep(time.Duration(c.rng.IntN(5000)) * time.Millisecond)
	if remove || t == nil {
		c.submit(fsm.VolumeDelete{Project: "shop", Name: "data"})
	} else {
		c.allow(&v.restored, fsm.TrashRestore{Project: "shop", IDs: []string{t.ID}})
	}
	c.submit(fsm.ProjectStart{ID: fsm.NewID(), Project: "shop"})
}

// snapshot requests a snapshot and waits for it for a while. Unless something else is in progress, the database must not be stopped.
func (c *client) snapshot() {
	e := c.w.engines
	stops := func() int {
		e.mu.Lock()
		defer e.mu.Unlock()
		return e.ledger.stops
	}
	before, s := stops(), c.w.latest()
	idle := unfinished(s) == "" && !hasRepairs(s)
	if !c.submit(fsm.SnapshotCreate{Project: "shop"}) {
		return
	}
	for range 20 {
		if time.Sleep(time.Second); unfinished(c.w.latest()) == "" {
			break
		}
	}
	failover := func(s *fsm.State) (id string) {
		if p := s.Project("shop"); p != nil && p.Failover != nil {
			id = p.Failover.ID
		}
		return id
	}
	if idle && failover(s) == failover(c.w.latest()) {
		if c.w.tally.count("undisturbed snapshots"); stops() != before {
			c.w.t.Errorf("seed %d: the database was stopped during a snapshot, between indexes %d and %d", c.w.seed, s.Index, c.w.latest().Index)
		}
	}
}

func hasRepairs(s *fsm.State) bool {
	for n := range s.Nodes() {
		for range s.PendingRepairs(n.ID) {
			return true
		}
	}
	return false
}

// loseDatabaseNode makes the database's node unreachable, usually for long enough that it fails over. The operator requests a
// failover only if the node is off, as the command requires.
func (c *client) loseDatabaseNode() {
	w := c.w
	p := w.latest().Project("shop")
	if p == nil || len(p.Volumes) == 0 {
		return
	}
	n := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == p.Volumes[0].Node })]
	if w.engines.spec.Failover.Enabled() {
		outages := []func(){n.powerOff, n.kill, n.pause, func() { w.net.Isolate(n.id) }}
		outages[c.rng.IntN(len(outages))]()
		time.Sleep(time.Duration(28_000+c.rng.IntN(12_000)) * time.Millisecond)
	} else {
		n.powerOff()
		for range 5 {
			if time.Sleep(4 * time.Second); c.submit(fsm.FailoverStart{ID: fsm.NewID(), Project: "shop", From: n.id}) {
				break
			}
		}
	}
	w.injectFaults(time.Duration(c.rng.IntN(8000)) * time.Millisecond)
	n.machine.off = false
}

// unfinished describes an operation that is in progress, or returns "".
func unfinished(s *fsm.State) string {
	for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning} {
		for d := range s.DeploymentsIn(status) {
			return fmt.Sprintf("deployment #%d is %s in %s, steps %+v", d.Number, d.Status, d.Phase, d.Steps)
		}
	}
	for _, v := range s.VolumeSnapshots("") {
		if v.Status == fsm.SnapshotPending {
			return fmt.Sprintf("snapshot %+v", v)
		}
	}
	switch p := s.Project("shop"); {
	case p == nil:
	case p.Restore.Active():
		return fmt.Sprintf("restore %+v", p.Restore)
	case p.Failover.Active():
		return fmt.Sprintf("failover %+v", p.Failover)
	case slices.ContainsFunc(p.StaleVolumes, func(v fsm.StaleVolume) bool { return v.Deleting }):
		return fmt.Sprintf("the deletion of one of %+v", p.StaleVolumes)
	}
	return ""
}

// operating is like unfinished, and also describes staged data that no operation has removed.
func (w *world) operating() string {
	w.engines.mu.Lock()
	defer w.engines.mu.Unlock()
	if what := unfinished(w.engines.ledger.state); what != "" {
		return what
	}
	for _, n := range w.nodes {
		if len(n.machine.stages) > 0 {
			return fmt.Sprintf("%s has the stages %+v", n.id, n.machine.stages)
		}
	}
	return ""
}
