package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/lock"
	"kontiki/internal/engine"
)

// Config configures an Agent.
type Config struct {
	Node        string // this node's ID
	Replica     Replica
	Proposer    Proposer
	Blobs       Blobs
	Sites       Sites
	SiteServers engine.SiteServers
	Prober      Prober
	Logs        Logs
	Inspector   Inspector
	Apps        Apps
	Logger      *slog.Logger
	// Hint notifies the leader that something on this node has changed in the given project. project is "" for a change
	// that affects the whole node. Hint may be nil.
	Hint func(project, what string)
	// Fenced reports whether a recovered cluster has replaced this one. It may be nil.
	Fenced func() bool
	// ChecksDir is the directory in which the agent saves which database containers have passed a health check, for the next
	// process. If it is "", nothing is saved.
	ChecksDir string
	// Heartbeat is the interval between the heartbeats of a running step (default 15 s).
	Heartbeat time.Duration
	// Jobs is the maximum number of concurrent jobs (default 32).
	Jobs int
}

// Apps holds the dependencies for running containers and for deploying from git or an image.
type Apps struct {
	Sources    Sources
	Images     engine.Images
	Containers engine.Containers
	Output     engine.Output
	Jobs       engine.Jobs     // nil if the node has no container engine
	Postgres   engine.Postgres // nil if the node has no container engine
	Secrets    Secrets
	Peers      Peers
	Traffic    Traffic // nil if the node has no container engine
	// BuildDifference returns why the image that was built from an archive with the settings from cannot stand in for one with
	// the settings to, or "". If it is nil, no built image is reused.
	BuildDifference func(ctx context.Context, archive Blob, format string, from, to fsm.Build) (string, error)
	// SealSecret encrypts the password of a replicated database.
	SealSecret func(ctx context.Context, scope, value string) (fsm.Sealed, error)
	// ReadyMembers asks the members of a replicated database, and returns the nodes of those that are ready. It may be nil.
	ReadyMembers func(context.Context, *fsm.DatabaseGroup) []string
	// PutBack restores backed-up data into the deployment's volumes before its first container starts on this node. It
	// may be nil.
	PutBack func(ctx context.Context, d *fsm.Deployment) error
	// Snapshot snapshots the project's volumes before a deployment, and returns the numbers of the snapshots. It may be nil.
	Snapshot func(ctx context.Context, d *fsm.Deployment) ([]uint64, error)
	// BeforeStop prepares a running database for a planned stop, after which release is called. unsaved says why the database could not
	// write the changes that it has only in memory. It may be nil.
	BeforeStop func(ctx context.Context, d *fsm.Deployment) (release func(), unsaved error)
	// LostMemory reports that such a database was then killed. It is required if BeforeStop is set.
	LostMemory func(d *fsm.Deployment, cause error)
	// IgnoredKeys returns the number of keys that a new Redis or Valkey container has in its volume, and has not loaded. It may be nil.
	IgnoredKeys func(ctx context.Context, d *fsm.Deployment) (int, error)
	// HasProcesses reports whether a container has processes on this machine, without asking the engine. It may be nil.
	HasProcesses func(container string) (bool, error)
	// FindVolumes looks up a project's volumes in the engine and returns one result per name, in order. It is nil if
	// the node has no container engine.
	FindVolumes func(ctx context.Context, project string, names []string) ([]fsm.FoundVolume, error)
	// CheckHostPaths returns errs.Conflict if the disk with one of a deployment's host paths is not mounted. It may be nil.
	CheckHostPaths func(*fsm.Deployment) error
	// CoveredHostPath returns the mount point of such a disk if the deployment's container has started without it. It may be nil.
	CoveredHostPath func(context.Context, *fsm.Deployment) string
	// PausedSince reports whether a pause on any node can explain a failed health check of the project that began at the given
	// time. It may be nil.
	PausedSince func(ctx context.Context, project string, since time.Time) bool
	// ArchiveWAL runs before the container of a stopped service with supervised PostgreSQL is removed. It may be nil.
	ArchiveWAL func(context.Context, *fsm.Deployment)
	// Importing reports whether a dump is being imported into a workload's database on this node. It may be nil.
	Importing func(workload string) bool
	// InspectProcess describes a deployment's container; see engine.Engine. It may be nil.
	InspectProcess func(ctx context.Context, d *fsm.Deployment) (engine.ContainerProcess, error)
	// Mask returns a function that redacts the given secret values from a text. If Mask is nil, the whole text is
	// redacted.
	Mask func(values []string) func(text string) string
	// Builds is the maximum number of concurrent image builds (default 1).
	Builds int
}

// Agent runs the work that the committed state assigns to one node.
type Agent struct {
	cfg         Config
	slots       *lock.Semaphore // limits concurrent deployment steps
	repairSlots *lock.Semaphore // limits concurrent repairs; separate from slots, so that repairs never block deployments
	fetches     *lock.Semaphore // limits repairs that must fetch an artifact first
	copies      *lock.Semaphore // limits blob fetches and removals
	drains      *lock.Semaphore // limits container drains and volume adoption, so that they do not block other jobs
	builds      chan struct{}   // limits image builds
	done        chan struct{}   // signals that a job has ended
	runEnded    chan struct{}   // signals that a job run has ended, so its container may need to be removed

	locks   *lock.Locks // per project: shared for normal work, exclusive for removals
	starts  lock.Locks  // start and task locks; see startLock and taskLock
	copied  copied
	jobs    map[jobKey]*job
	current map[string]placementKey // for each project, the placement that its current symlink points to
	seen    uint64                  // last log index that sweepActive has processed
	// described is the last log index that sweepImages has processed.
	described uint64
	kept      map[string]string // for each project, the deployment whose image volumes have been preserved
	settled   settled
	backOff   backOff

	// identified is the last log index that sweepVolumes has processed.
	identified uint64
	// filesSeen is the last log index that sweepFiles has processed.
	filesSeen uint64

	tasksSeen uint64          // last log index that sweepTasks has processed
	taskLocks map[string]bool // deployments whose task lock this node holds
	stopOrder stopOrder

	failingStandIns sync.Map // the IDs of the workloads that have failed checkStandIn

	checks     checkHistory
	liveChecks *liveChecks
	replaced   replacedProcesses
	verified   verified
	zombies    zombies
	recoveries atomic.Uint64 // see inventory.Report.Recoveries
}

// Kinds of jobs that run to completion. A state change does not cancel them.
const (
	jobSwitch = "switch"
	jobResume = "resume"
	// jobDescribe reports the paths that an image declares with VOLUME. jobKeep preserves the data that a container has
	// written to those paths.
	jobDescribe = "describe"
	jobKeep     = "keep"
	jobIdentify = "identify"  // reports the IDs of a deployment's volumes
	jobFiles    = "files"     // releases a copy of source files
	jobOldFiles = "old files" // releases those of a superseded workload
)

// jobKey identifies a job. Which fields are set depends on the job: deployment, phase and attempt for a step; the
// project for a symlink switch or a resume; ID and attempt for a repair.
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

// New returns a new agent.
func New(cfg Config) *Agent {
	cfg.Heartbeat = cmp.Or(cfg.Heartbeat, 15*time.Second)
	cfg.Jobs = cmp.Or(cfg.Jobs, 32)
	if cfg.Apps.Mask == nil { // without a masker, redact any text that may contain a secret
		cfg.Apps.Mask = func([]string) func(string) string { return func(string) string { return "(redacted)" } }
	}
	few := max(1, cfg.Jobs/8)
	locks := new(lock.Locks)
	return &Agent{cfg: cfg, locks: locks, slots: locks.Semaphore(cfg.Jobs),
		repairSlots: locks.Semaphore(few), fetches: locks.Semaphore(2 * few), copies: locks.Semaphore(few), drains: locks.Semaphore(cfg.Jobs), builds: make(chan struct{}, max(1, cfg.Apps.Builds)), done: make(chan struct{}, 1), runEnded: make(chan struct{}, 1),
		jobs: map[jobKey]*job{}, current: map[string]placementKey{}, kept: map[string]string{}, taskLocks: map[string]bool{}, liveChecks: newLiveChecks()}
}

// Run starts the jobs assigned to this node until ctx is done, then waits for them to return.
func (a *Agent) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer a.liveChecks.stop()
	defer a.drain()
	defer cancel()
	if a.cfg.Apps.Jobs != nil {
		wg.Go(func() { a.removeJobContainers(ctx) })
	}
	if a.cfg.Apps.FindVolumes != nil {
		wg.Go(func() { a.watchIdleVolumes(ctx) })
		wg.Go(func() { a.findUntrackedVolumes(ctx) })
	}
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

// EngineRecovered tells the agent that the Docker engine has recovered, so that failed repairs are retried immediately.
func (a *Agent) EngineRecovered() {
	a.recoveries.Add(1)
	a.backOff.retryNow()
}

func (a *Agent) drain() {
	for _, j := range a.jobs {
		j.cancel()
		<-j.ended
	}
}

// sweep starts the jobs that the state assigns to this node and cancels those that are no longer needed. It removes
// finished jobs first, so that any work that was waiting for them starts now instead of at the next state change.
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
	a.sweepWaiting(ctx, s)
	a.sweepDisplaced(ctx, s)
	a.sweepRepairs(ctx, s)
	a.sweepActive(ctx, s)
	a.sweepImages(ctx, s)
	a.sweepVolumes(ctx, s)
	a.sweepFiles(ctx, s)
	a.sweepTasks(ctx, s)
	a.sweepRuns(ctx, s)
	for key, j := range a.jobs {
		if !j.needed && !slices.Contains([]string{jobSwitch, jobResume, jobDescribe, jobKeep, jobIdentify, jobOldFiles}, key.kind) {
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
		a.start(ctx, key, func(ctx context.Context) { a.runWhenSlotFree(ctx, a.newStep(d, step.Attempt)) })
	}
}

func (a *Agent) sweepRepairs(ctx context.Context, s *fsm.State) {
	for r := range s.PendingRepairs(a.cfg.Node) {
		if awaitsRemoval(s, r) {
			continue
		}
		key := jobKey{kind: "repair", id: r.ID, attempt: r.Attempt}
		a.start(ctx, key, func(ctx context.Context) {
			if a.backOff.wait(ctx, r) != nil || a.awaitRevertTurn(ctx, r) != nil {
				return
			}
			switch r.Kind {
			case fsm.RepairCleanup:
				if d := s.Deployment(r.Deployment); d != nil && d.Status.InVain() && a.awaitDependents(ctx, d.ID) != nil {
					return
				}
				fallthrough
			case fsm.RepairPlace, fsm.RepairRestart, fsm.RepairForget, fsm.RepairRemove:
				// These repairs acquire their own slot, together with the project lock, because waiting for that lock
				// can take a long time.
				a.runRepair(ctx, r)
			case fsm.RepairRetire:
				if a.awaitDrained(ctx, r.Deployment) != nil || a.awaitDependents(ctx, r.Deployment) != nil {
					return
				}
				a.drains.Do(ctx, func() { a.runRepair(ctx, r) })
			default:
				a.copies.Do(ctx, func() { a.runRepair(ctx, r) })
			}
		})
	}
}

// start runs fn as a job, unless a job with that key already exists. It reports whether it started the job.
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

// propose commits a report. It retries with the same command ID until the state machine responds or ctx is done.
func (a *Agent) propose(ctx context.Context, b fsm.Body) error {
	cmd := fsm.NewCommand(b, fsm.NodeActor(a.cfg.Node))
	for {
		r, err := a.cfg.Proposer.Propose(ctx, cmd)
		if r.Err != nil {
			return r.Err // the state machine has accepted or rejected the report, so do not retry
		}
		if err == nil || ctx.Err() != nil || !errs.Transient(err) && errs.CodeOf(err) != errs.TooMany {
			return err
		}
		a.cfg.Logger.Debug("waiting for a leader before sending this node's status report", "command", b.Kind(), "error", err)
		if err := backoff.For(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// stale reports whether an error only means that the work is no longer needed.
func stale(err error) bool {
	return errs.CodeOf(err) == errs.StaleReport || errs.CodeOf(err) == errs.NotFound || errors.Is(err, context.Canceled)
}
