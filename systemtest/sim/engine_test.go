package sim

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/engine"
	"kontiki/internal/secret"
	"kontiki/internal/secret/credential"
	"kontiki/internal/volume/lease"
	"kontiki/inventory"
)

// engines holds the containers and volumes of all nodes, so that it can check what must hold across them.
type engines struct {
	w    *world
	keys *secret.Keyring // of all nodes
	spec fsm.Spec        // of the shop

	mu         sync.Mutex
	containers map[[2]string]*container // by node and deployment
	volumes    []*dockerVolume
	ledger     *ledger // nil unless the database accepts writes
}

type container struct {
	d       *fsm.Deployment
	mounts  []*dockerVolume
	stopped bool
	started time.Time // zero until then
	taskEnd time.Time // zero unless it is a task
}

func (c *container) running() bool {
	return !c.stopped && (c.taskEnd.IsZero() || time.Now().Before(c.taskEnd))
}

func (c *container) isDatabase() bool { return c.d.Service == "db" || !c.d.IsChild() }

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
		return effect()
	})
}

func (e nodeEngine) key(name string) [2]string { return [2]string{e.n.id, name} }

// run creates a container unless it exists, and starts it once the node's leases admit it. A task starts only once.
func (e nodeEngine) run(ctx context.Context, d *fsm.Deployment, task bool) error {
	var c *container
	err := e.do(ctx, func() error {
		if old := e.containers[e.key(d.ID)]; old == nil || old.started.IsZero() || !task && !old.running() {
			c = &container{d: d, stopped: true, mounts: e.mount(d)}
			e.containers[e.key(d.ID)] = c
		}
		return nil
	})
	if err != nil || c == nil {
		return err
	}
	if len(c.mounts) > 0 && e.leases.Active() {
		if err := e.leases.Admit(ctx, engine.VolumeUser{ID: containerID(d.ID), Project: d.Project, Deployment: d.ID}); err != nil {
			return err
		}
	}
	return e.do(ctx, func() error {
		if e.containers[e.key(d.ID)] != c {
			return errs.New(errs.DockerError, "the container was removed")
		}
		e.checkAlone(c)
		e.w.book.logEvent("%s starts %q of #%d", e.n.id, d.Service, d.Number)
		if c.stopped, c.started = false, time.Now(); task {
			c.taskEnd = c.started.Add(2 * time.Second)
			e.w.tally.count("migrations")
		}
		return nil
	})
}

// checkAlone checks that a container that starts shares no volume with another instance of its service, and that no migration
// runs twice.
func (e nodeEngine) checkAlone(c *container) {
	d := c.d
	for at, other := range e.containers {
		if !other.running() || other.d.Service != d.Service {
			continue
		}
		if d.OneShot && !d.Preview && !other.d.Preview {
			e.w.t.Errorf("seed %d: service %s of #%d starts on %s while that of #%d runs on %s", e.w.seed, d.Service, d.Number, e.n.id, other.d.Number, at[0])
		}
		for _, v := range c.mounts {
			if slices.Contains(other.mounts, v) {
				e.w.t.Errorf("seed %d: service %s of #%d and #%d both write to %+v", e.w.seed, d.Service, d.Number, other.d.Number, v)
			}
		}
	}
}

func containerID(deployment string) string { return digestOf([]byte(deployment))[len("sha256:"):] }

func (e nodeEngine) EnsureContainer(ctx context.Context, d *fsm.Deployment, _ map[string]string) (fsm.Instance, error) {
	return fsm.Instance{Node: e.n.id, Container: containerID(d.ID)}, e.run(ctx, d, false)
}

func (e nodeEngine) StartTask(ctx context.Context, d *fsm.Deployment, _ int, _ map[string]string) error {
	return e.run(ctx, d, true)
}

type exitError struct{ error }

func (exitError) Ended() bool { return true }

func (e nodeEngine) WaitTask(ctx context.Context, _, deployment string, _ func(string)) error {
	e.mu.Lock()
	c := e.containers[e.key(deployment)]
	e.mu.Unlock()
	if c == nil || c.started.IsZero() {
		return errs.New(errs.NotFound, "no task was started")
	}
	pause(ctx, time.Until(c.taskEnd))
	return e.do(ctx, func() error {
		if strings.HasSuffix(c.d.Input, brokenVersion) {
			return exitError{errs.New(errs.Unhealthy, "exited with code 1")}
		}
		return nil
	})
}

func (e nodeEngine) CheckContainer(ctx context.Context, d *fsm.Deployment) (bool, error) {
	return false, e.do(ctx, func() error {
		if c := e.containers[e.key(d.ID)]; c == nil || !c.running() {
			return errs.New(errs.Unhealthy, "%w", exitError{errs.New(errs.Unhealthy, "the container is not running")})
		}
		return nil
	})
}

func (e nodeEngine) StopContainer(ctx context.Context, _, deployment string, _ time.Duration) error {
	return e.do(ctx, func() error { e.remove(deployment); return nil })
}

// remove removes a container, which must not be that of a database that no deployment has tried to replace.
func (e nodeEngine) remove(deployment string) {
	c := e.containers[e.key(deployment)]
	if c == nil {
		return
	}
	defer delete(e.containers, e.key(deployment))
	e.w.book.logEvent("%s removes %q of #%d", e.n.id, c.d.Service, c.d.Number)
	if !c.isDatabase() || c.stopped {
		return
	}
	if e.ledger != nil { // it knows which operations may stop the database
		e.ledger.write()
		e.ledger.stops++
		return
	}
	s := e.n.fsm.State()
	if d := s.Deployment(deployment); d == nil || d.Status != fsm.StatusActive || d.Stopped {
		return
	}
	for w := range s.WorkloadsOf(c.d.Project) {
		if w.Service == "db" && w.Number > c.d.Number && !w.Preview {
			return
		}
	}
	e.w.t.Errorf("seed %d: %s stops the database of #%d, which is carried over", e.w.seed, e.n.id, c.d.Number)
}

func (e nodeEngine) Containers(ctx context.Context, _ ...string) (out []inventory.ContainerState, err error) {
	return out, e.do(ctx, func() error { out = e.list(); return nil })
}

func (e nodeEngine) list() (out []inventory.ContainerState) {
	for _, at := range slices.SortedFunc(maps.Keys(e.containers), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		if c := e.containers[at]; at[0] == e.n.id {
			state := inventory.ContainerState{Project: c.d.Project, Deployment: c.d.ID, Container: containerID(c.d.ID), Image: c.d.Artifact.Image.ID, State: "exited"}
			if c.running() {
				state.State, state.Running = "running", true
			}
			out = append(out, state)
		}
	}
	return out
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
func (nodeEngine) UnusedFilesCopies(context.Context, string) ([]engine.FilesCopy, error) {
	return nil, nil
}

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

// composeUploads treats every upload as the shop, at the versions in the deployment's label.
type composeUploads struct{ uploads }

// Inspect implements agent.Sources.
func (u composeUploads) Inspect(ctx context.Context, _ agent.Blob, d *fsm.Deployment) (agent.Inspection, error) {
	app, db, _ := strings.Cut(d.Source.Label, " ")
	db, files, _ := strings.Cut(db, " ")
	declare := func(context.Context, map[string]string, agent.Secrets, func(context.Context, io.Reader) (fsm.Held, error)) (agent.Declaration, error) {
		return agent.Declaration{Services: shopServices(app, db, files)}, nil
	}
	return agent.Inspection{Declare: declare}, u.d.do(ctx, func() error { return nil })
}
