package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/testtier"
)

// A user interleaves every operation on an application, while nodes, their engines and the network fail. The seed selects the
// application's shape, the mix of operations and the amount of faults. The ledger checks the data, the auditor checks what
// restarts and what status says, and the engines check what runs at the same time.
func TestSimulationOfApplications(t *testing.T) {
	testtier.Slow(t)
	total, all := newTally(), list(defaultSeeds/3)
	t.Run("seeds", func(t *testing.T) {
		for _, seed := range all {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { total.add(play(t, seed, simulateApplication).Tally) })
		}
	})
	t.Log(total)
	var want []string
	if len(all) >= 10 {
		want = []string{"kill leader", "restart engine", "crashes", "migrations", "superseded", "failed", "carried over", "snapshots", "job runs",
			"shared folders released", "services that finish", "databases changed"}
	}
	if len(all) >= 200 {
		want = append(want, "cancelled", "restores complete", "moves complete", "moves failed", "incremental copies", "manual failovers", "automatic failovers",
			"containers fenced", "restores from the trash", "restores from a backup", "expired", "upgrades")
		for _, op := range operations {
			want = append(want, op.name)
		}
	}
	for _, what := range want {
		if total.n[what] == 0 {
			t.Errorf("the simulation had no %q", what)
		}
	}
}

func simulateApplication(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, clusterSize(seed, 10, 3))
		defer w.end()
		rng := rand.New(rand.NewPCG(seed, 11))
		w.startBelowNewest(fsm.Level8)
		w.formWithEngines(newShop(rng))
		w.startModels()
		defer w.stopModels()
		all := w.newClients()
		user := &user{client: &client{clients: all, name: "user", rng: rand.New(rand.NewPCG(seed, 10))}, operations: operations}
		operator := &client{clients: all, name: "operator", rng: rng}
		user.deployUntilLive("1")
		if seed%3 == 1 { // the mix of operations may have no db add
			user.addDatabase(w.latest().Project("shop"), fsm.EnginePostgres, false)
		}
		all.wg.Go(user.run)
		all.upgradeWithin(time.Minute)
		operator.disturb()
		all.finish()
		user.finishOperations()
		w.checkWrites(w.nodes[0].fsm.State(), all)
		w.expireTrash()
		p = played{Tally: w.tally.n, Story: w.book.events()}
	})
	return p
}

// disturb alternates between faults and recovery, because a long outage would leave time for few operations. Some seeds have few
// faults or none, so that nothing excuses a restart.
func (c *client) disturb() {
	w, share := c.w, c.rng.IntN(6)
	for range 5 {
		switch {
		case c.rng.IntN(4) >= share:
			time.Sleep(12 * time.Second)
		case c.rng.IntN(2) == 0 && w.latest().Has(feature.Lineage): // without it, a failover may choose replaced data
			c.loseVolumeNode()
		default:
			w.injectFaults(12 * time.Second)
		}
		w.recover()
		time.Sleep(15 * time.Second)
	}
}

// loseVolumeNode makes a node with a volume unreachable, usually for long enough that it fails over. The operator requests a
// failover only if the node is off, as the command requires.
func (c *client) loseVolumeNode() {
	w := c.w
	p := w.latest().Project("shop")
	if p == nil || len(p.Volumes) == 0 {
		return
	}
	n := w.node(p.Volumes[c.rng.IntN(len(p.Volumes))].Node)
	if n == nil {
		return
	}
	w.faulty.Store(true)
	if c.rng.IntN(2) == 0 { // its last reports arrive after the failover
		n.delayReports(c.rng.Uint64())
		time.Sleep(time.Duration(c.rng.IntN(8000)) * time.Millisecond)
	}
	if w.engines.shop.spec.Failover.Enabled() {
		outages := []func(){n.powerOff, n.kill, n.pause, func() { w.isolate(n) }}
		outages[c.rng.IntN(len(outages))]()
		time.Sleep(time.Duration(28_000+c.rng.IntN(12_000)) * time.Millisecond)
	} else {
		n.powerOff()
		for range 4 { // the volumes may fail over in parts
			time.Sleep(4 * time.Second)
			c.submit(fsm.FailoverStart{ID: fsm.NewID(), Project: "shop", From: n.id})
		}
	}
	w.injectFaults(time.Duration(c.rng.IntN(8000)) * time.Millisecond)
}

// finishOperations requires that every operation ends once the faults have, and that the application then works.
func (u *user) finishOperations() {
	w := u.w
	w.until(10*ended, "every operation has ended", w.operating)
	w.calm(true)
	u.undrain()
	for _, name := range missingVolumes(w.latest().Project("shop")) {
		u.submit(fsm.VolumeAcceptEmpty{Project: "shop", Name: name})
	}
	u.submit(fsm.ProjectStart{ID: fsm.NewID(), Project: "shop"}) // a deployment leaves stopped services stopped
	w.until(patience, "every operation has ended", w.operating)
	w.until(patience, "the database runs", w.engines.databaseDown)
	w.until(patience, "each shared folder is on one node", w.foldersAsCommitted) // before a deployment places its services again
	if s := w.latest(); storeOf(s) == nil && s.Project("shop") != nil && s.Project("shop").VolumeWriters[storeVolume].Restored {
		u.submit(fsm.VolumeDelete{Project: "shop", Name: storeVolume}) // a deployment does not start without a restored database
	}
	u.deployUntilLive("last")
	u.submit(fsm.ProjectStart{ID: fsm.NewID(), Project: "shop"}) // the first start fails if a broken image went live while stopped
	w.until(patience, "every operation has ended", w.operating)
	w.until(patience+crashLoopMemory(w.latest()), "exactly the live services run", w.servicesAsCommitted)
	w.until(patience, "each shared folder is on one node", w.foldersAsCommitted)
	u.submit(fsm.SnapshotCreate{Project: "shop"})
	w.until(patience, "the state lists exactly the data that exists", w.volumesAsCommitted)
	w.until(patience, "every operation has ended", w.operating)
	time.Sleep(2 * writeInterval) // the next write checks the final content
	w.until(patience, "all nodes are at one index", w.apart)
}

// crashLoopMemory returns how long the project may stay degraded because faults have made a container fail five times.
func crashLoopMemory(s *fsm.State) time.Duration {
	for _, d := range s.ActiveWorkloads(s.Project("shop")) {
		if slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool { return i.InCrashLoop() }) {
			return 10 * time.Minute
		}
	}
	return 0
}

// unfinished describes an operation that is in progress, or returns "".
func unfinished(s *fsm.State) (what string) {
	for _, status := range []fsm.Status{fsm.StatusRunning, fsm.StatusQueued} {
		for d := range s.DeploymentsIn(status) {
			what += fmt.Sprintf("\ndeployment #%d of %q is %s in %s, waits for %q, steps %+v", d.Number, d.Service, d.Status, d.Phase, d.WaitingFor, d.Steps)
		}
	}
	if what != "" {
		return what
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
	case slices.ContainsFunc(p.Volumes, p.AwaitsRecovery):
		return fmt.Sprintf("the recovery of one of %+v", p.Volumes)
	case slices.ContainsFunc(p.StaleVolumes, func(v fsm.StaleVolume) bool { return v.Deleting }):
		return fmt.Sprintf("the deletion of one of %+v", p.StaleVolumes)
	}
	return ""
}

// operating is like unfinished, and also describes runs of jobs, and staged data that no operation has removed.
func (w *world) operating() string {
	s := w.latest()
	if what := unfinished(s); what != "" {
		return what + w.engines.describeDatabase()
	}
	for j := range s.Jobs() {
		if i := slices.IndexFunc(j.Runs, fsm.JobRun.Open); i >= 0 && (j.Runs[i].Status != fsm.JobPending || s.JobWaitsFor(j) == "") { // a start ends that wait
			return fmt.Sprintf("run %+v", j.Runs[i])
		}
	}
	w.engines.mu.Lock()
	defer w.engines.mu.Unlock()
	for _, n := range w.nodes {
		if len(n.machine.stages) > 0 {
			return fmt.Sprintf("%s has the stages %+v", n.id, n.machine.stages)
		}
	}
	return ""
}

// servicesAsCommitted describes how the engines differ from the live services, or returns "" if they match.
func (w *world) servicesAsCommitted() string {
	e, s := w.engines, w.nodes[0].fsm.State()
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.containers {
		if d := s.Deployment(c.d.ID); c.job != nil || d == nil || !d.Live() || !d.Serves(c.node) {
			return fmt.Sprintf("%s is not live there; its repairs were%s", c, repairsOf(s, c.node, c.d.ID))
		}
	}
	p := s.Project("shop")
	for _, d := range s.ActiveWorkloads(p) {
		if d.Health.Finished() || d.Service == "spare" && d.Stopped && len(d.Instances) == 0 {
			continue
		}
		want := int(d.Spec.Replicas)
		if d.Replicated() {
			want = fsm.DatabaseGroupSize
		} else if d.Spec.Replicas == fsm.ReplicasAuto {
			want = 1
		}
		if len(d.Instances) != want {
			return fmt.Sprintf("%q of #%d has the instances %+v", d.Service, d.Number, d.Instances)
		}
		for _, i := range d.Instances {
			if c := e.container(i.Node, containerID(d.ID)); c == nil || !c.running() {
				return fmt.Sprintf("%q of #%d is not running; its repairs were%s", d.Service, d.Number, repairsOf(s, i.Node, d.ID))
			}
		}
	}
	if p.Health.Status != fsm.HealthHealthy {
		return fmt.Sprintf("the project is %+v", p.Health)
	}
	return w.unrepaired()
}

// expireTrash checks that the trash is intact after the clocks have jumped past its retention, and empty once the cluster's
// uptime has followed.
func (w *world) expireTrash() {
	entries := w.latest().Trash()
	if len(entries) == 0 {
		return
	}
	w.faulty.Store(true)
	w.stopModels()
	w.book.observe.Store(nil)
	for _, n := range w.nodes {
		n.powerOff()
	}
	time.Sleep(fsm.TrashRetention + time.Hour)
	w.recover()
	time.Sleep(5 * time.Second)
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
