package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// brokenVersion is the version of the shop whose migration fails.
const brokenVersion = "broken"

// shopServices returns a web service with two replicas, a worker and a migration at one version, and a database at another.
// Unless files is empty, the migration and the worker share a volume of that name.
func shopServices(app, db, files string) []fsm.Service {
	service := func(name, version string, after ...fsm.Dependency) fsm.Service {
		return fsm.Service{ServiceConfig: fsm.ServiceConfig{Name: name, DependsOn: after}, Spec: fsm.DefaultSpec(), Input: name + ":" + version,
			Image: &fsm.Image{Reference: "registry.example.org/" + name + ":" + version}}
	}
	migrated := fsm.Dependency{Service: "migrate", Condition: fsm.ServiceCompleted}
	database, migrate := service("db", db), service("migrate", app, fsm.Dependency{Service: "db", Condition: fsm.ServiceHealthy})
	web, worker := service("web", app, migrated), service("worker", app, migrated)
	database.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	if files != "" {
		migrate.Spec.Container.Volumes = []fsm.Volume{{Name: files, Path: "/files"}}
		worker.Spec.Container.Volumes = migrate.Spec.Container.Volumes
	}
	migrate.OneShot, web.Spec.Replicas, web.Routes = true, 2, []fsm.Route{{}}
	return []fsm.Service{database, migrate, web, worker}
}

// A project with services is deployed, rolled back and repaired under the same faults as the sites of TestSimulation. The
// engines check that a migration or a database never runs twice, and that nothing stops or deletes a carried-over database.
func TestSimulationOfServices(t *testing.T) {
	testtier.Slow(t)
	total, all := newTally(), list(*seeds/4)
	t.Run("seeds", func(t *testing.T) {
		for _, seed := range all {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { total.add(play(t, seed, simulateServices).Tally) })
		}
	})
	t.Log(total)
	for _, what := range []string{"kill leader", "migrations", "superseded", "failed", "cancelled", "rollbacks", "carried over", "crashes"} {
		if len(all) >= 10 && total.n[what] == 0 {
			t.Errorf("the simulation had no %q", what)
		}
	}
}

func simulateServices(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, 3)
		defer w.stop()
		w.formWithEngines()
		all := &clients{w: w, stop: make(chan struct{}), acked: map[string]uint64{}, deployed: map[string]string{}}
		c := &client{clients: all, name: "client", rng: rand.New(rand.NewPCG(seed, 10))}
		c.deployShopUntilLive("1")
		all.wg.Go(c.operateShop)
		w.injectFaults(90 * time.Second)
		w.recover()
		all.finish()
		w.until(10*ended, "every deployment is terminal", w.running)
		w.until(patience, "exactly the live services run", w.servicesAsCommitted)
		c.deployShopUntilLive("last")
		w.until(patience, "exactly the live services run", w.servicesAsCommitted)
		s := w.nodes[0].fsm.State()
		w.checkWrites(s, all)
		w.checkOriginalDatabase(s)
		for d := range s.DeploymentsOf("shop", 0) {
			w.tally.count(string(d.Status))
			if m := d.Member("db"); m != nil && !d.Status.InVain() && !d.Replaces(*m) {
				w.tally.count("carried over")
			}
		}
		p = played{Tally: w.tally.n, Story: w.book.events()}
	})
	return p
}

// operateShop performs a sequence of operations determined only by the seed.
func (c *client) operateShop() {
	for n := uint64(1); !c.stopped(); n++ {
		c.rng = rand.New(rand.NewPCG(c.w.seed, 1_000_000+n))
		switch at := c.rng.IntN(12); {
		case at < 4:
			c.deployShop(fmt.Sprint(n), "1", false)
		case at < 5:
			c.deployShop(fmt.Sprint(n), fmt.Sprint(n), false)
		case at < 6:
			c.deployShop(brokenVersion, fmt.Sprint(1+c.rng.IntN(2)), false)
		case at < 7:
			c.deployShop(fmt.Sprint(n), "1", true)
		case at < 9:
			b := fsm.DeploymentRollback{Project: "shop", ConfirmStateful: at == 7}
			if c.write("rollback", func(*node) (fsm.Body, error) { b.ID = fsm.NewID(); return b, nil }).Err == nil {
				c.w.tally.count("rollbacks")
			}
		case at < 10:
			c.cancel()
		case at < 11:
			c.drain()
		default:
			c.w.engines.crash(c.rng)
		}
		time.Sleep(time.Duration(c.rng.IntN(10_000)) * time.Millisecond)
	}
}

// deployShop queues a deployment and returns its ID, or "" if it was rejected.
func (c *client) deployShop(app, db string, preview bool) string {
	r := c.write("deploy", func(n *node) (fsm.Body, error) {
		if spec := c.w.engines.spec; len(spec.Container.Volumes) > 0 { // the shop is only its database, as a single container
			return fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Create: true, Spec: spec,
				Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/db:" + db}}}, nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
		defer cancel()
		held, err := (&blobs{n: n, client: n.net.Client()}).Put(ctx, bytes.NewReader([]byte(app+db)))
		return fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Create: true, Preview: preview, Spec: c.w.engines.spec, Nodes: held.Nodes, ClusterWide: true,
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: held.Digest, Size: held.Size, Format: "tar", Label: app + " " + db}}, err
	})
	var created fsm.DeploymentCreated
	if r.Err != nil || r.Decode(&created) != nil {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deployed[created.ID] = "shop"
	return created.ID
}

// deployShopUntilLive deploys without faults of the disks, and requires the deployment to go live.
func (c *client) deployShopUntilLive(app string) {
	c.w.calm(true)
	defer c.w.calm(false)
	id := c.deployShop(app, "1", false)
	c.w.until(3*ended, "the shop goes live", func() string {
		if d := c.w.nodes[0].fsm.State().Deployment(id); d == nil || d.Status != fsm.StatusActive {
			return fmt.Sprintf("%+v; %s", d, c.w.running())
		}
		return ""
	})
}

// crash stops a random container that is not a task.
func (e *engines) crash(rng *rand.Rand) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := e.w.nodes[rng.IntN(len(e.w.nodes))]
	if all := (nodeEngine{engines: e, n: n}).list(); len(all) > 0 {
		if c := e.containers[[2]string{n.id, all[rng.IntN(len(all))].Deployment}]; c.taskEnd.IsZero() {
			c.stopped = true
			e.w.tally.count("crashes")
		}
	}
}

// checkOriginalDatabase checks that the database has the volume of the first deployment.
func (w *world) checkOriginalDatabase(s *fsm.State) {
	w.engines.mu.Lock()
	defer w.engines.mu.Unlock()
	p := s.Project("shop")
	db := s.Workload(s.ActiveOf(p), "db")
	if v := w.engines.containers[[2]string{db.Instances[0].Node, db.ID}].mounts[0]; len(p.Volumes) != 1 || s.Deployment(v.Deployment).Number != 1 {
		w.t.Errorf("seed %d: the database does not have its original volume: %+v, recorded as %+v", w.seed, v, p.Volumes)
	}
}

// servicesAsCommitted describes how the engines differ from the live services, or returns "" if they match.
func (w *world) servicesAsCommitted() string {
	e, s := w.engines, w.nodes[0].fsm.State()
	e.mu.Lock()
	defer e.mu.Unlock()
	for at, c := range e.containers {
		if d := s.Deployment(at[1]); d == nil || !d.Live() || !d.Serves(at[0]) {
			return fmt.Sprintf("%s has a container of %s of #%d, which is not live there; its repairs were%s", at[0], c.d.Service, c.d.Number, repairsOf(s, at[0], at[1]))
		}
	}
	p := s.Project("shop")
	for _, d := range s.ActiveWorkloads(p) {
		if len(d.Instances) != 1 {
			return fmt.Sprintf("%s of #%d has the instances %+v", d.Service, d.Number, d.Instances)
		}
		if c := e.containers[[2]string{d.Instances[0].Node, d.ID}]; c == nil || !c.running() {
			return fmt.Sprintf("%s of #%d is not running; its repairs were%s", d.Service, d.Number, repairsOf(s, d.Instances[0].Node, d.ID))
		}
	}
	if p.Health.Status != fsm.HealthHealthy {
		return fmt.Sprintf("the project is %+v", p.Health)
	}
	return w.unrepaired()
}

// calm turns the random failures of all disks off or on.
func (w *world) calm(on bool) {
	for _, n := range w.nodes {
		n.disk.mu.Lock()
		n.disk.calm = on
		n.disk.mu.Unlock()
	}
}
