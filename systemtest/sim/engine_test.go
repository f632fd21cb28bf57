package sim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/secret"
	"kontiki/internal/secret/credential"
	"kontiki/internal/volume/lease"
	"kontiki/inventory"
)

// engines holds the containers and volumes of all nodes, so that it can check what must hold across them.
type engines struct {
	w       *world
	shop    shop
	keys    *secret.Keyring // of all nodes
	secrets *secret.Sealer  // for the user and the checks

	mu          sync.Mutex
	containers  []*container
	volumes     []*dockerVolume
	copies      []*filesCopy
	jobRuns     map[string]string // the container that ran each scheduled time or requested run
	spareWanted bool              // the user has tried to start or scale the service with 0 replicas
	ledger      *ledger
	auditor     *auditor
	postgres    *postgres // nil unless the store may be replicated
}

type container struct {
	node, id string
	d        *fsm.Deployment
	job      *engine.JobContainer // nil unless it runs a job
	mounts   []*dockerVolume
	address  string // of a member's PostgreSQL
	stopped  bool   // it has not started, or was killed
	paused   bool
	started  time.Time // zero until then
	taskEnd  time.Time // zero unless it is a task, a job or a service that finishes
	mayStop  bool      // an operation or a fault justifies stopping it; see auditor
}

func (c *container) String() string {
	return fmt.Sprintf("%q of #%d on %s", c.d.Service, c.d.Number, c.node)
}

// service treats a single container as the database.
func (c *container) service() string { return cmp.Or(c.d.Service, "db") }

func (c *container) running() bool {
	return !c.stopped && (c.taskEnd.IsZero() || time.Now().Before(c.taskEnd))
}

// finished reports whether a service has exited by itself.
func (c *container) finished() bool {
	return c.d.Spec.Container.Options().MayFinish && !c.stopped && !c.running()
}

func (c *container) kill() { c.stopped = c.stopped || c.running() }

func (c *container) hasVersion(version string) bool {
	return strings.HasSuffix(c.d.Source.Image.Reference, ":"+version)
}

// container returns nil if there is no such container.
func (e *engines) container(node, id string) *container {
	for _, c := range e.containers {
		if c.node == node && c.id == id {
			return c
		}
	}
	return nil
}

// database returns the running container of the Compose application's database, or nil.
func (e *engines) database() *container {
	for _, c := range e.containers {
		if c.d.Service == "db" && !c.d.Preview && c.running() {
			return c
		}
	}
	return nil
}

// databaseDown says so if a migration would fail because the live database is not running, and otherwise returns "".
func (e *engines) databaseDown() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.ledger.state
	if db := s.Workload(s.ActiveOf(s.Project("shop")), "db"); db != nil && !db.Stopped && e.database() == nil {
		return fmt.Sprintf("it has the instances %+v", db.Instances)
	}
	return ""
}

// nodeEngine is one node's Docker engine, with a registry that has every image. Like the disk, it outlives the process.
type nodeEngine struct {
	engine.None
	*engines
	n      *node
	leases *lease.Keeper // set only for the agent
}

func (e nodeEngine) do(ctx context.Context, effect func() error) error {
	return e.n.disk.do(ctx, func() error {
		e.mu.Lock()
		defer e.mu.Unlock()
		if time.Now().Before(e.n.machine.engineBack) {
			return errs.New(errs.DockerError, "cannot connect to the Docker daemon")
		}
		return effect()
	})
}

// local returns the node's containers.
func (e nodeEngine) local() []*container {
	return slices.DeleteFunc(slices.Clone(e.containers), func(c *container) bool { return c.node != e.n.id })
}

func (e nodeEngine) lookUp(id string) *container {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.container(e.n.id, id)
}

// create creates a container, in place of a stopped one with the same ID.
func (e nodeEngine) create(id string, d *fsm.Deployment) (*container, error) {
	p := e.n.fsm.State().Project(d.Project)
	for _, v := range d.Spec.Container.Volumes { // as engine.Config.VolumeRecorded
		if p.HasVolumeRecord(v.Name, e.n.id) && e.volume(e.n.id, v.Name, p.VolumeGeneration(v.Name, e.n.id)) == nil {
			return nil, errs.New(errs.Conflict, "volume %s is missing", v.Name)
		}
	}
	e.remove(id)
	c := &container{node: e.n.id, id: id, d: d, stopped: true, mounts: e.mount(d)}
	e.containers = append(e.containers, c)
	e.mountFiles(d)
	return c, nil
}

// run creates a deployment's container unless it exists, and starts it. A task starts only once.
func (e nodeEngine) run(ctx context.Context, d *fsm.Deployment, task bool) error {
	// The node's own state decides: a drain can start a service elsewhere at the moment when it finishes.
	if now := e.n.fsm.State().Deployment(d.ID); now != nil && now.Live() && now.Health.Finished() {
		e.w.fatalf("%q of #%d runs again on %s, although it has finished", d.Service, d.Number, e.n.id)
	}
	var c *container
	err := e.do(ctx, func() (err error) {
		if old := e.container(e.n.id, containerID(d.ID)); old != nil && !old.started.IsZero() && (task || old.running() || old.finished()) &&
			(!d.Replicated() || old.mounts[0].Generation == e.n.fsm.State().Project(d.Project).VolumeGeneration(old.mounts[0].Name, e.n.id)) {
			return nil
		}
		c, err = e.create(containerID(d.ID), d)
		return err
	})
	if err != nil || c == nil {
		return err
	}
	return e.start(ctx, c, func() {
		if e.checkAlone(c); d.Service == "spare" && !e.spareWanted {
			e.w.fatalf("%s starts, although it has 0 replicas", c)
		}
		if c.stopped = !task && c.hasVersion(failsToStart); task {
			c.taskEnd = c.started.Add(2 * time.Second)
			e.w.tally.count("migrations")
		} else if d.Spec.Container.Options().MayFinish {
			c.taskEnd = c.started.Add(3 * time.Second)
			e.w.tally.count("services that finish")
		}
	})
}

// start starts a new container once the node's leases admit it, and then calls started.
func (e nodeEngine) start(ctx context.Context, c *container, started func()) error {
	if len(c.mounts) > 0 && e.leases.Active() {
		if err := e.leases.Admit(ctx, engine.VolumeUser{ID: c.id, Project: c.d.Project, Deployment: c.d.ID}); err != nil {
			return err
		}
	}
	return e.do(ctx, func() error {
		if e.container(e.n.id, c.id) != c {
			return errs.New(errs.NotFound, "the container was removed")
		}
		if !c.started.IsZero() {
			return nil
		}
		if s := e.n.fsm.State(); c.job != nil && s.Deployment(c.d.ID) != nil { // as engine.Config.CheckVolumes
			if err := s.CheckVolumePlacement(s.Deployment(c.d.ID), e.n.id); err != nil {
				return err
			}
		}
		e.w.book.logEvent("%s starts", c)
		c.stopped, c.started = false, time.Now()
		for _, v := range c.mounts {
			v.hasData = v.acceptsWrites()
		}
		if started(); e.postgres != nil {
			e.postgres.started(c, e.n.fsm.State())
		}
		d := e.ledger.state.Deployment(c.d.ID)
		c.mayStop = c.mayStop || d != nil && d.Stopped || e.auditor.mayStop(e.ledger.state, c) // the node may not know yet
		return nil
	})
}

// checkAlone checks that a container that starts shares no volume with another instance of its service, and that no migration
// runs twice.
func (e nodeEngine) checkAlone(c *container) {
	for _, other := range e.containers {
		if other == c || !other.running() || other.job != nil || other.service() != c.service() {
			continue
		}
		if c.d.OneShot && !c.d.Preview && !other.d.Preview {
			e.w.fatalf("%s starts while %s runs", c, other)
		}
		for _, v := range c.mounts {
			if slices.Contains(other.mounts, v) {
				e.w.fatalf("%s and %s both write to %+v", c, other, v)
			}
		}
	}
}

func containerID(deployment string) string { return digestOf([]byte(deployment))[len("sha256:"):] }

func (e nodeEngine) EnsureContainer(ctx context.Context, d *fsm.Deployment, _ map[string]string) (fsm.Instance, error) {
	if d.Replicated() {
		if err := e.attach(ctx, d); err != nil {
			return fsm.Instance{}, err
		}
	}
	return fsm.Instance{Node: e.n.id, Container: containerID(d.ID)}, e.run(ctx, d, false)
}

func (e nodeEngine) StartTask(ctx context.Context, d *fsm.Deployment, _ int, _ map[string]string) error {
	return e.run(ctx, d, true)
}

type exitError struct{ error }

func (exitError) Ended() bool { return true }

// wait calls exited once a task or job has ended.
func (e nodeEngine) wait(ctx context.Context, id string, exited func(*container) error) error {
	c := e.lookUp(id)
	if c == nil || c.started.IsZero() {
		return errs.New(errs.NotFound, "no such container was started")
	}
	pause(ctx, time.Until(c.taskEnd))
	return e.do(ctx, func() error { return exited(c) })
}

// WaitTask waits for a migration, which needs the database.
func (e nodeEngine) WaitTask(ctx context.Context, _, deployment string, _ func(string)) error {
	return e.wait(ctx, containerID(deployment), func(c *container) error {
		db := e.database()
		reachable := db != nil && e.ledger.state.Node(db.node).State == fsm.NodeReady
		if c.stopped || c.hasVersion(failsToMigrate) || c.d.OneShot && !c.d.Preview && !reachable {
			return exitError{errs.New(errs.Unhealthy, "exited with code 1 (stopped: %t, database: %v)", c.stopped, db)}
		}
		e.ledger.migrated[c.d.Number] = fsm.TimeOf(c.started)
		return nil
	})
}

// CheckContainer fails for a paused container, and for a web service whose database is paused.
func (e nodeEngine) CheckContainer(ctx context.Context, d *fsm.Deployment) (bool, error) {
	return false, e.do(ctx, func() error {
		switch c, db := e.container(e.n.id, containerID(d.ID)), e.database(); {
		case c != nil && c.finished():
		case c == nil || !c.running():
			return errs.New(errs.Unhealthy, "%w", exitError{errs.New(errs.Unhealthy, "the container is not running")})
		case c.paused:
			return errs.New(errs.Unhealthy, "the health check timed out")
		case d.Replicated():
			return checkMember(c, d)
		case d.Service == "web" && db != nil && db.paused:
			c.mayStop = c.mayStop || db.node != c.node && e.w.recentlyFaulty() // the node may be unable to learn of the pause
			e.w.tally.count("checks during a pause")
			return errs.New(errs.Unhealthy, "the database does not respond")
		}
		return nil
	})
}

func (e nodeEngine) StopContainer(ctx context.Context, _, deployment string, _ time.Duration) error {
	return e.do(ctx, func() error { e.remove(containerID(deployment)); return nil })
}

// HaltContainer removes the container, because simulated ones have no files of their own.
func (e nodeEngine) HaltContainer(ctx context.Context, project, deployment string, grace time.Duration) error {
	return e.StopContainer(ctx, project, deployment, grace)
}

func (e nodeEngine) remove(id string) {
	c := e.container(e.n.id, id)
	if c == nil {
		return
	}
	if e.w.book.logEvent("%s is removed", c); c.running() {
		e.ledger.write() // it finishes its requests
		e.auditor.checkStop(c)
	}
	c.kill()
	e.containers = slices.DeleteFunc(e.containers, func(o *container) bool { return o == c })
}

func (e nodeEngine) Containers(ctx context.Context, _ ...string) (out []inventory.ContainerState, err error) {
	err = e.do(ctx, func() error {
		for _, c := range e.local() {
			state := inventory.ContainerState{Project: c.d.Project, Deployment: c.d.ID, Container: c.id, Image: c.d.Artifact.Image.ID, State: "exited", Finished: c.finished()}
			if c.running() && c.paused {
				state.State, state.Copied = "paused", true
			} else if c.running() {
				state.State, state.Running = "running", true
			}
			if c.job == nil {
				out = append(out, state)
			}
		}
		return nil
	})
	return out, err
}

func (e nodeEngine) ListOwned(ctx context.Context) (out []inventory.Zombie, err error) {
	all, err := e.Containers(ctx)
	for _, c := range all {
		out = append(out, inventory.Zombie{Kind: inventory.ZombieContainer, ID: c.Container, Project: c.Project, Deployment: c.Deployment})
	}
	return out, err
}

func (e nodeEngine) RemoveZombie(ctx context.Context, z inventory.Zombie, grace time.Duration) error {
	return e.StopContainer(ctx, z.Project, z.Deployment, grace)
}

func (e nodeEngine) Pull(ctx context.Context, src fsm.Image, _ credential.Credential, _ engine.ProgressFunc) (fsm.ImageRef, error) {
	id := digestOf([]byte(src.Reference))
	return fsm.ImageRef{ID: id, Reference: "registry.example.org/app@" + id}, e.do(ctx, func() error { return nil })
}

func (nodeEngine) Has(context.Context, fsm.ImageRef) (bool, error)         { return true, nil }
func (nodeEngine) Volumes(context.Context, fsm.ImageRef) ([]string, error) { return nil, nil }
func (nodeEngine) Tag(context.Context, string, string, fsm.ImageRef) error { return nil }

func (nodeEngine) AdoptImageVolumes(context.Context, *fsm.Deployment) error { return nil }

func (nodeEngine) Provenance(context.Context, fsm.ImageRef) (engine.Provenance, error) {
	return engine.Provenance{}, nil
}

func (nodeEngine) RemoveImages(context.Context, *fsm.Deployment, func([]string) bool) error {
	return nil
}

func (nodeEngine) ExpectedContainer(_ context.Context, d *fsm.Deployment) (inventory.ContainerOrder, error) {
	return inventory.ContainerOrder{Image: d.Artifact.Image.ID}, nil
}
