package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/lock"
)

// Config is what an Agent needs.
type Config struct {
	Node        string // this node's ID
	Replica     Replica
	Proposer    Proposer
	Blobs       Blobs
	Sites       Sites
	SiteServers SiteServers
	Prober      Prober
	Logs        Logs
	Inspector   Inspector
	Apps        Apps
	Logger      *slog.Logger
	// Hint tells the leader that something of a project has changed here, or with "" of the node as a whole; nil for nobody.
	Hint func(project, what string)
	// Heartbeat is how often a running step shows that it lives (default 15 s).
	Heartbeat time.Duration
	// Jobs is how many jobs run at a time (default 32).
	Jobs int
}

// Apps is what it takes to run applications in containers, and to deploy what was not uploaded.
type Apps struct {
	Sources    Sources
	Images     Images
	Containers Containers
	Output     Output
	Secrets    Secrets
	Peers      Peers
	// PutBack puts the data into the deployment's volumes that a restored cluster has kept for them, before its first container starts here;
	// nil for none.
	PutBack func(ctx context.Context, d *fsm.Deployment) error
	// FindVolumes returns what the engine has under each of the names of a project's volumes, in their order; nil without an engine.
	FindVolumes func(ctx context.Context, project string, names []string) ([]fsm.FoundVolume, error)
	// Mask makes a function that takes the secret values out of a text; without one such a text is left out whole.
	Mask func(values []string) func(text string) string
	// Builds is how many images are built at a time (default 1).
	Builds int
}

// Agent carries out what the committed state asks of one node.
type Agent struct {
	cfg     Config
	slots   *lock.Room    // for deployments' work
	upkeep  *lock.Room    // for repairs, which never hold up deployments
	fetches *lock.Room    // for repairs that place here what has to be fetched first
	copies  *lock.Room    // for blobs that are copied here or dropped
	drains  *lock.Room    // for containers that finish what they have, and for their data: they hold up nothing
	builds  chan struct{} // for builds of images
	done    chan struct{} // a job has ended

	locks   *lock.Locks // of projects: shared by work on them, alone for removals
	starts  lock.Locks  // of projects, held while one of a project's containers is started
	copied  copied
	jobs    map[jobKey]*job
	current map[string]placing // project → what its current link is known to name
	seen    uint64             // active deployments changed up to here have been looked at
	// described is up to where the images of deployments have been looked at.
	described uint64
	kept      map[string]string // project → the deployment whose container's data have been looked after
	settled   settled
	backOff   backOff

	// identified is the log index up to which sweepVolumes has examined deployments.
	identified uint64

	passed   passed
	verified verified
	zombies  zombies
}

// The jobs that end by themselves, whatever the state asks for by then.
const (
	jobSwitch = "switch"
	jobResume = "resume"
	// jobDescribe is for an image, jobKeep for a project whose container has data of its own image.
	jobDescribe = "describe"
	jobKeep     = "keep"
	jobIdentify = "identify" // for the volumes of a deployment
)

// jobKey names one piece of work. For a step: deployment, phase and attempt; for a switch and a resume the project; for a
// repair its ID and attempt.
type jobKey struct {
	kind    string
	id      string
	phase   fsm.Phase
	attempt int
}

type job struct {
	cancel context.CancelFunc
	ended  chan struct{}
	needed bool
}

// New makes an agent.
func New(cfg Config) *Agent {
	if cfg.Heartbeat == 0 {
		cfg.Heartbeat = 15 * time.Second
	}
	if cfg.Jobs == 0 {
		cfg.Jobs = 32
	}
	if cfg.Apps.Mask == nil { // where nobody says how, nothing that stands beside a secret is shown
		cfg.Apps.Mask = func([]string) func(string) string { return func(string) string { return "(left out)" } }
	}
	few := max(1, cfg.Jobs/8)
	locks := new(lock.Locks)
	return &Agent{cfg: cfg, locks: locks, slots: locks.Room(cfg.Jobs),
		upkeep: locks.Room(few), fetches: locks.Room(2 * few), copies: locks.Room(few), drains: locks.Room(cfg.Jobs), builds: make(chan struct{}, max(1, cfg.Apps.Builds)), done: make(chan struct{}, 1),
		jobs: map[jobKey]*job{}, current: map[string]placing{}, kept: map[string]string{}}
}

// Run works until ctx ends, then waits for its jobs.
func (a *Agent) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer a.drain()
	defer cancel()
	a.resumeAll(ctx, a.cfg.Replica.State())
	for ctx.Err() == nil {
		changed := a.cfg.Replica.Changed()
		a.sweep(ctx, a.cfg.Replica.State())
		select {
		case <-changed:
		case <-a.done:
		case <-ctx.Done():
		}
	}
}

// EngineAnswers is to be called when the node's engine answers again: repairs that failed for want of it are tried at once.
func (a *Agent) EngineAnswers() { a.backOff.ease() }

func (a *Agent) drain() {
	for _, j := range a.jobs {
		j.cancel()
		<-j.ended
	}
}

// sweep starts what the state asks of this node and is not under way, and cancels what it no longer asks for. Jobs that
// have ended are forgotten first: what they stood in the way of begins now, not with the next change of the state.
func (a *Agent) sweep(ctx context.Context, s *fsm.State) {
	for key, j := range a.jobs {
		j.needed = false
		select {
		case <-j.ended:
			delete(a.jobs, key)
		default:
		}
	}
	a.sweepSteps(ctx, s)
	a.sweepRepairs(ctx, s)
	a.sweepActive(ctx, s)
	a.sweepImages(ctx, s)
	a.sweepVolumes(ctx, s)
	for key, j := range a.jobs {
		if !j.needed && !slices.Contains([]string{jobSwitch, jobResume, jobDescribe, jobKeep, jobIdentify}, key.kind) {
			j.cancel()
		}
	}
}

func (a *Agent) sweepSteps(ctx context.Context, s *fsm.State) {
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		step := d.Step(d.Phase, a.cfg.Node)
		if step == nil || step.State != fsm.StepPending {
			continue
		}
		key := jobKey{"step", d.ID, d.Phase, step.Attempt}
		a.start(ctx, key, func(ctx context.Context) { a.runInTurn(ctx, a.newStep(d, step.Attempt)) })
	}
}

func (a *Agent) sweepRepairs(ctx context.Context, s *fsm.State) {
	for r := range s.PendingRepairs(a.cfg.Node) {
		key := jobKey{kind: "repair", id: r.ID, attempt: r.Attempt}
		a.start(ctx, key, func(ctx context.Context) {
			if a.backOff.wait(ctx, r) != nil {
				return
			}
			switch r.Kind {
			case fsm.RepairPlace, fsm.RepairRestart, fsm.RepairCleanup, fsm.RepairForget, fsm.RepairRemove: // take a slot with the project: they may wait long for that
				a.runRepair(ctx, r)
			case fsm.RepairRetire:
				if a.awaitAnswers(ctx, r.Project, r.Deployment) != nil {
					return
				}
				a.drains.Do(ctx, func() { a.runRepair(ctx, r) })
			default:
				a.copies.Do(ctx, func() { a.runRepair(ctx, r) })
			}
		})
	}
}

// placing is a deployment that was placed here. One that is retired and placed again is another placing.
type placing struct {
	deployment string
	at         uint64 // log index
}

// placingOf gives that of a deployment that serves here.
func (a *Agent) placingOf(d *fsm.Deployment) placing {
	at := slices.IndexFunc(d.Instances, func(i fsm.Instance) bool { return i.Node == a.cfg.Node })
	return placing{d.ID, d.Instances[at].PlacedIndex}
}

// sweepActive lets the current links follow the routes: they switch with the log entry, current a moment later. For a
// container the route is all there is.
func (a *Agent) sweepActive(ctx context.Context, s *fsm.State) {
	waits := uint64(0) // the first log index of which something is to be looked at again
	for d := range s.DeploymentsSince(a.seen) {
		if d.Status == fsm.StatusActive && d.Serves(a.cfg.Node) && !a.sweepCurrent(ctx, d) && waits == 0 {
			waits = d.ModifyIndex
		}
		a.seen = d.ModifyIndex
	}
	if waits > 0 {
		a.seen = waits - 1
	}
}

// sweepCurrent starts the switch to an active deployment that serves here, unless that was done; it reports false when another
// switch of the project is under way: then it is to be called again when that has ended.
func (a *Agent) sweepCurrent(ctx context.Context, d *fsm.Deployment) bool {
	placed, project := a.placingOf(d), d.Project
	if d.IsImage() {
		a.settled.follows(d)
	} else if a.current[project] != placed {
		key := jobKey{kind: jobSwitch, id: project}
		if a.jobs[key] != nil {
			return false
		}
		a.settled.behind(project)
		a.start(ctx, key, func(ctx context.Context) { a.runSwitch(ctx, project) })
	}
	a.current[project] = placed
	return true
}

// start runs fn unless a job of that key is there already, and reports whether it did.
func (a *Agent) start(ctx context.Context, key jobKey, fn func(context.Context)) bool {
	if j, ok := a.jobs[key]; ok {
		j.needed = true
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	j := &job{cancel: cancel, ended: make(chan struct{}), needed: true}
	a.jobs[key] = j
	go func() {
		defer a.wake()
		defer close(j.ended)
		defer cancel()
		fn(ctx)
	}()
	return true
}

func (a *Agent) wake() {
	select {
	case a.done <- struct{}{}:
	default:
	}
}

// propose commits a report, under one ID, until the state machine has answered or nobody wants it any more.
func (a *Agent) propose(ctx context.Context, b fsm.Body) error {
	cmd := fsm.NewCommand(b, fsm.NodeActor(a.cfg.Node))
	for {
		r, err := a.cfg.Proposer.Propose(ctx, cmd)
		if r.Err != nil {
			return r.Err // the state machine's answer, and final
		}
		if err == nil || ctx.Err() != nil || !errs.Transient(err) && errs.CodeOf(err) != errs.TooMany {
			return err
		}
		a.cfg.Logger.Debug("a report waits until there is a leader", "command", b.Kind(), "error", err)
		if err := backoff.For(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// stale reports whether an error only says that the work is no longer asked for.
func stale(err error) bool {
	return errs.CodeOf(err) == errs.StaleReport || errs.CodeOf(err) == errs.NotFound || errors.Is(err, context.Canceled)
}
