package lease

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/lock"
	"kontiki/internal/engine"
)

// Replica is this node's view of the committed state.
type Replica interface {
	State() *fsm.State
	Changed() <-chan struct{}
}

// Config configures a Keeper.
type Config struct {
	Node    string
	Dir     string // shared with the watchdog; an absolute path
	Replica Replica
	CatchUp func(ctx context.Context) error // waits until Replica has applied everything that is committed
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Engine  engine.Leases
	Logger  *slog.Logger
	// Sync, if set, replaces the request to the watchdog's socket in dir; see Watchdog.Sync.
	Sync func(ctx context.Context, dir string) (Instant, error)
}

const (
	renewalsPerLease = 9
	retryDelay       = 500 * time.Millisecond
	attemptTimeout   = 5 * time.Second // for a request to the leader
)

// Keeper holds a node's leases. It is safe for concurrent use.
type Keeper struct {
	cfg   Config
	sync  func(ctx context.Context, dir string) (Instant, error)
	clock func() (Instant, error) // the watchdog's clock, for the time until it first responds

	writing   sync.Mutex                           // held while the file is written; readers never wait for it, because the disk may hang
	listed    grants                               // what this process last wrote to containersFile; guarded by writing
	grants    atomic.Pointer[grants]               // the content of the file
	deadlines atomic.Pointer[map[string]time.Time] // the expiries on this process's clock, as of the watchdog's last response

	replacing       chan struct{} // holds a token while the watchdog is started or removed
	watchdogCurrent atomic.Bool   // whether this process has checked the watchdog's version
	dirty           atomic.Bool   // whether there may be a watchdog to remove

	policies lock.Locks // by container ID; keeps cover from disabling a restart policy that has just been restored

	// Only the goroutine that renews uses these.
	guarded   map[string]bool // the projects whose existing containers are under their lease
	unwritten bool            // whether the last committed renewal could not be written
	// unrestored holds, by project, the containers of released leases whose restart policy has yet to be restored.
	unrestored map[string][]string
}

// NewKeeper returns a Keeper that continues with the leases of the node's previous process.
func NewKeeper(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, sync: syncAny, clock: hostClock, guarded: map[string]bool{}, unrestored: map[string][]string{}, replacing: make(chan struct{}, 1)}
	if cfg.Sync != nil {
		k.sync = cfg.Sync
	}
	all, _, err := readGrants(cfg.Dir)
	if err != nil {
		cfg.Logger.Warn("treating this node's failover leases as expired", "error", err)
	}
	k.grants.Store(&all)
	k.deadlines.Store(new(map[string]time.Time))
	_, err = os.Stat(cfg.Dir)
	k.dirty.Store(err == nil)
	return k
}

// Run renews and enforces the leases until ctx is done. The watchdog keeps running afterwards.
func (k *Keeper) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { every(ctx, time.Second, func() { k.enforce(ctx) }) })
	wg.Go(func() { k.keepCovered(ctx) })
	renewed := make(chan struct{}, 1)
	wg.Go(func() { k.upgradeWatchdog(ctx, renewed) })
	var next time.Time
	var logged string
	var partial bool
	for ctx.Err() == nil {
		changed, s := k.cfg.Replica.Changed(), k.cfg.Replica.State()
		wanted, held := s.WantedLeases(k.cfg.Node), s.Lease(k.cfg.Node)
		var due <-chan time.Time
		if k.dirty.Load() || len(wanted)+len(held.Projects)+len(held.Revoked) > 0 {
			if began := time.Now(); !began.Before(next) || !partial && (!maps.Equal(wanted, held.Projects) || len(held.Revoked) > 0) {
				err := k.renew(ctx)
				if partial = errors.Is(err, errPartial); partial { // each attempt is a write to the log
					next = began.Add(min(interval(wanted), attemptTimeout))
				}
				switch {
				case err == nil:
					next, logged = began.Add(interval(wanted)), ""
					select {
					case renewed <- struct{}{}:
					default:
					}
				case ctx.Err() == nil && err.Error() != logged:
					logged = err.Error()
					k.cfg.Logger.Warn("cannot renew the lease of services with automatic failover", "error", err)
				}
			}
			due = time.After(time.Until(next))
		}
		_ = backoff.For(ctx, retryDelay) // the loop checks ctx
		select {
		case <-changed:
		case <-due:
		case <-ctx.Done():
		}
	}
}

// interval returns the time between renewals.
func interval(leases map[string]fsm.Millis) time.Duration {
	if len(leases) == 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Values(leases))).Std() / renewalsPerLease
}

// renew makes the node's promises true, commits them, and only then extends or releases the leases.
func (k *Keeper) renew(ctx context.Context) error {
	if err := withTimeout(ctx, k.cfg.CatchUp); err != nil {
		if k.hasGrants() { // keep the watchdog running without a leader too
			_, failed := k.watchdogClock(ctx)
			err = errors.Join(err, failed)
		}
		return err
	}
	s := k.cfg.Replica.State()
	wanted, held := s.WantedLeases(k.cfg.Node), s.Lease(k.cfg.Node)
	unconfirmed, incomplete := failing(ctx, held, held.Revoked, k.kill)
	var began Instant
	if len(wanted) > 0 {
		var err error
		if began, err = k.grant(ctx, wanted, held); err != nil {
			return errors.Join(incomplete, err)
		}
	}
	unguarded, err := failing(ctx, held, slices.Sorted(maps.Keys(wanted)), k.ensureGuarded)
	renewal := fsm.LeaseRenew{Node: k.cfg.Node, Projects: maps.Clone(wanted), Seen: held.ModifyIndex, Unconfirmed: unconfirmed}
	for _, project := range slices.Concat(unconfirmed, unguarded) {
		delete(renewal.Projects, project)
	}
	if incomplete = errors.Join(incomplete, err); incomplete != nil && !canRenewWithout(s, renewal, wanted, held) {
		return incomplete
	}
	if k.unwritten && len(wanted) > 0 { // a renewal that does not reach the watchdog would only prevent the failover
		if err := k.rewrite(); err != nil {
			return err
		}
	}
	if len(wanted)+len(held.Projects)+len(held.Revoked) > 0 {
		if err := k.commit(ctx, renewal); err != nil {
			return err
		}
	}
	if len(wanted) > 0 {
		err := k.update(ctx, func(all grants) {
			for project, duration := range renewal.Projects {
				all[project] = grant{began.add(duration.Std()), all[project].Containers}
			}
		})
		if k.unwritten = err != nil; err != nil {
			return err
		}
	}
	if err := k.release(ctx, wanted, unconfirmed); err != nil || incomplete == nil {
		return err
	}
	return fmt.Errorf("%w: %w", errPartial, incomplete)
}

// errPartial means that a renewal has left out the projects for which the engine failed.
var errPartial = errors.New("only the other projects' leases were renewed")

// failing calls fn for each project, and returns those for which it has failed.
func failing(ctx context.Context, held fsm.Lease, projects []string, fn func(context.Context, string) error) (failed []string, cause error) {
	ctx, cancel := withinLeases(ctx, held.Projects)
	defer cancel()
	for _, project := range projects {
		if err := fn(ctx, project); err != nil {
			failed, cause = append(failed, project), errors.Join(cause, err)
		}
	}
	return failed, cause
}

// ensureGuarded puts a project's existing containers under its lease, unless that has been done.
func (k *Keeper) ensureGuarded(ctx context.Context, project string) (err error) {
	if !k.guarded[project] {
		err = k.guardExisting(ctx, project)
		k.guarded[project] = err == nil
	}
	return err
}

// canRenewWithout reports whether a renewal that leaves out some projects is of use, and releases no lease that is still wanted.
func canRenewWithout(s *fsm.State, renewal fsm.LeaseRenew, wanted map[string]fsm.Millis, held fsm.Lease) bool {
	for project := range wanted {
		if renewal.Projects[project] == 0 && held.Expiry(project) != 0 {
			return false
		}
	}
	return len(renewal.Projects) > 0 && (renewal.Unconfirmed == nil || s.Has(feature.PartialRenewals))
}

// withinLeases limits requests to the engine, so that a hung one does not delay the next renewal until the leases expire.
func withinLeases(ctx context.Context, leases map[string]fsm.Millis) (context.Context, context.CancelFunc) {
	if len(leases) == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, interval(leases)*renewalsPerLease/6)
}

// upgradeWatchdog replaces the watchdog of another version after a renewal. Renewals do not wait for that, because the engine may hang.
func (k *Keeper) upgradeWatchdog(ctx context.Context, renewed <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-renewed:
		}
		if k.watchdogCurrent.Load() || !k.hasGrants() {
			continue
		}
		if err := k.ensureWatchdog(ctx); err != nil && ctx.Err() == nil {
			k.cfg.Logger.Warn("cannot replace the lease watchdog", "error", err)
			_ = backoff.For(ctx, time.Minute) // the loop checks ctx
		}
	}
}

func withTimeout(ctx context.Context, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return fn(ctx)
}

func (k *Keeper) commit(ctx context.Context, b fsm.LeaseRenew) error {
	if err := fault.Point("lease.renew.before"); err != nil {
		return err
	}
	err := withTimeout(ctx, func(ctx context.Context) error {
		_, err := k.cfg.Propose(ctx, fsm.NewCommand(b, fsm.NodeActor(k.cfg.Node)))
		return err
	})
	if err != nil {
		return err
	}
	return fault.Point("lease.renew.after")
}

// watchdogClock reads the watchdog's clock. It starts a watchdog if none responds.
func (k *Keeper) watchdogClock(ctx context.Context) (Instant, error) {
	if now, err := k.sync(ctx, k.cfg.Dir); err == nil {
		return now, nil
	}
	if err := k.ensureWatchdog(ctx); err != nil {
		return Instant{}, err
	}
	return k.sync(ctx, k.cfg.Dir)
}

// ensureWatchdog starts this version's watchdog, and replaces any other.
func (k *Keeper) ensureWatchdog(ctx context.Context) error {
	k.replacing <- struct{}{}
	defer func() { <-k.replacing }()
	k.watchdogCurrent.Store(false)
	k.dirty.Store(true)
	if err := os.MkdirAll(k.cfg.Dir, 0o700); err != nil {
		return fmt.Errorf("failed to create the lease directory: %w", err)
	}
	if err := k.cfg.Engine.EnsureWatchdog(ctx, k.cfg.Dir, Check); err != nil {
		return fmt.Errorf("failed to start the watchdog: %w", err)
	}
	k.watchdogCurrent.Store(true)
	return nil
}

// grant writes leases for the projects that expire no later than a renewal would make them. It returns an instant
// from before that renewal, from which the leases count.
func (k *Keeper) grant(ctx context.Context, wanted map[string]fsm.Millis, held fsm.Lease) (Instant, error) {
	now, err := k.watchdogClock(ctx)
	if err != nil {
		return now, err
	}
	return now, k.update(ctx, func(all grants) {
		for project, duration := range wanted {
			g, known := all[project]
			// The previous process guarded the containers before it renewed the lease, so a restart does not depend on the engine.
			if _, checked := k.guarded[project]; !checked {
				k.guarded[project] = known && held.Expiry(project) != 0 && now.until(g.Expires) > 0
			}
			// A new lease is valid before it is committed, because until then the leader cannot fail the project over.
			isNew := held.Expiry(project) == 0 && (!known || !k.guarded[project] && !slices.Contains(held.Revoked, project))
			if isNew || now.until(g.Expires) > duration.Std() {
				g.Expires = now.add(duration.Std())
			}
			all[project] = g
		}
	})
}

// guardExisting puts a project's existing containers under its lease, and forgets removed ones. Admit handles any container that
// it misses, because the project already has a grant.
func (k *Keeper) guardExisting(ctx context.Context, project string) error {
	before := k.snapshot()[project].Containers
	ids, err := k.containers(ctx, project)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := k.cfg.Engine.SetAutoRestart(ctx, id, false); err != nil {
			return err
		}
	}
	return k.update(ctx, func(all grants) {
		admitted := slices.DeleteFunc(slices.Clone(all[project].Containers), func(id string) bool { return slices.Contains(before, id) || slices.Contains(ids, id) })
		all[project] = grant{all[project].Expires, append(admitted, ids...)}
	})
}

// containers returns the IDs of the project's containers that need a lease, in any state.
func (k *Keeper) containers(ctx context.Context, project string) (ids []string, err error) {
	users, err := k.cfg.Engine.VolumeUsers(ctx, project)
	for _, c := range users {
		if k.needsLease(c) {
			ids = append(ids, c.ID)
		}
	}
	return ids, err
}

// needsLease reports whether the container's volumes may hold the project's data, and not only scratch data.
func (k *Keeper) needsLease(c engine.VolumeUser) bool {
	d := k.cfg.Replica.State().Deployment(c.Deployment)
	return d == nil || d.Keeping().HasVolumes() && !d.HasPreviewVolumes() && !d.Replicated()
}

// kill stops a project's containers through the engine.
func (k *Keeper) kill(ctx context.Context, project string) error {
	ids, err := k.containers(ctx, project)
	for _, id := range ids {
		err = errors.Join(err, k.cfg.Engine.KillContainer(ctx, id))
	}
	return err
}

// release ends the leases that the state no longer lists, and removes the watchdog with the last one. Those of the unconfirmed
// projects are left to expire, so that the watchdog stops their containers.
func (k *Keeper) release(ctx context.Context, wanted map[string]fsm.Millis, unconfirmed []string) error {
	engineCtx, cancel := withinLeases(ctx, wanted)
	defer cancel()
	level := slog.LevelDebug // only the first failure is a warning
	for project, g := range k.snapshot() {
		if _, keep := wanted[project]; keep || slices.Contains(unconfirmed, project) {
			if delete(k.unrestored, project); len(g.Containers) >= maxContainers {
				_ = k.guardExisting(engineCtx, project) // the next renewal tries again
			}
			continue
		}
		delete(k.guarded, project)
		if err := k.write(func(all grants) { delete(all, project) }); err != nil {
			return err
		}
		_, _ = k.remaining(ctx) // a watchdog that does not respond reads the file when it starts
		k.unrestored[project], level = append(k.unrestored[project], g.Containers...), slog.LevelWarn
	}
	// The grants end first. On a hung engine they would expire, and the watchdog would kill healthy containers.
	if err := k.restorePolicies(engineCtx); err != nil {
		if len(wanted) == 0 {
			return err
		}
		k.cfg.Logger.Log(ctx, level, "cannot restore the restart policy of containers whose lease has ended", "error", err)
	}
	if len(wanted) > 0 || !k.dirty.Load() {
		return nil
	}
	k.replacing <- struct{}{}
	defer func() { <-k.replacing }()
	k.watchdogCurrent.Store(false)
	if err := k.cfg.Engine.RemoveWatchdog(ctx); err != nil {
		return err
	}
	k.dirty.Store(false)
	return os.RemoveAll(k.cfg.Dir)
}

// restorePolicies restores the restart policy of the containers of released leases.
func (k *Keeper) restorePolicies(ctx context.Context) error {
	for project, ids := range k.unrestored {
		users, err := k.cfg.Engine.VolumeUsers(ctx, project)
		if err != nil {
			return err
		}
		for _, id := range ids {
			// If its volumes have left this node, the engine must never start the old container again.
			restart := slices.ContainsFunc(users, func(c engine.VolumeUser) bool { return c.ID == id && k.hasVolumes(project, c) })
			unlock, err := k.policies.Exclusive(ctx, id, nil)
			if err != nil {
				return err
			}
			err = k.cfg.Engine.SetAutoRestart(ctx, id, restart)
			if unlock(); err != nil {
				return err
			}
		}
		delete(k.unrestored, project)
	}
	return nil
}

// hasVolumes reports whether this node has a volume of the container or, if its deployment is unknown, of the project.
func (k *Keeper) hasVolumes(project string, c engine.VolumeUser) bool {
	s := k.cfg.Replica.State()
	p, d := s.Project(project), s.Deployment(c.Deployment)
	return p != nil && slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool {
		return r.Node == k.cfg.Node && (d == nil || slices.ContainsFunc(d.Keeping().Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == r.Name }))
	})
}

// maxContainers is the number of containers under one lease from which each renewal forgets those that were removed.
const maxContainers = 64

// snapshot returns the leases. The caller must not modify them.
func (k *Keeper) snapshot() grants { return *k.grants.Load() }

func (k *Keeper) hasGrants() bool { return len(k.snapshot()) > 0 }

// write changes the leases in the file. edit must not modify a grant's slice.
func (k *Keeper) write(edit func(grants)) error {
	k.writing.Lock()
	defer k.writing.Unlock()
	all := maps.Clone(k.snapshot())
	edit(all)
	if all.equal(k.snapshot()) {
		return nil
	}
	if err := k.store(all); err != nil {
		return err
	}
	k.grants.Store(&all)
	return nil
}

// rewrite writes the unchanged leases, to check that the file is writable.
func (k *Keeper) rewrite() error {
	k.writing.Lock()
	defer k.writing.Unlock()
	return k.store(k.snapshot())
}

// store writes the leases. It syncs to disk only if their containers have changed. The caller holds k.writing.
func (k *Keeper) store(all grants) error {
	if expired := all.expired(); k.listed == nil || !expired.equal(k.listed) {
		k.listed = nil // a write that fails may still replace the file
		if err := writeContainers(k.cfg.Dir, expired); err != nil {
			return err
		}
		k.listed = expired
	}
	return writeGrants(k.cfg.Dir, all)
}

// update is like write, and returns once the watchdog enforces the result.
func (k *Keeper) update(ctx context.Context, edit func(grants)) error {
	if err := k.write(edit); err != nil {
		return err
	}
	_, err := k.remaining(ctx)
	return err
}

// remaining makes the watchdog read the leases, and returns how long each is still valid.
func (k *Keeper) remaining(ctx context.Context) (map[string]time.Duration, error) {
	all, asked := k.snapshot(), time.Now()
	now, err := k.sync(ctx, k.cfg.Dir)
	if err != nil {
		return nil, err
	}
	left, deadlines := map[string]time.Duration{}, map[string]time.Time{}
	for project, g := range all {
		left[project] = now.until(g.Expires)
		deadlines[project] = asked.Add(left[project])
	}
	k.deadlines.Store(&deadlines)
	return left, nil
}

// enforce kills the containers of expired leases if the watchdog cannot.
func (k *Keeper) enforce(ctx context.Context) {
	all := k.snapshot()
	if len(all) == 0 {
		return
	}
	if _, err := k.remaining(ctx); err == nil || ctx.Err() != nil {
		return
	}
	now, _ := k.clock() // without it, only the deadlines count
	deadlines := *k.deadlines.Load()
	for project, g := range all {
		if deadline, known := deadlines[project]; time.Now().Before(deadline) || !known && now.until(g.Expires) > 0 {
			continue
		}
		for _, id := range g.Containers {
			if err := k.cfg.Engine.KillContainer(ctx, id); err != nil {
				k.cfg.Logger.Debug("cannot kill a container whose lease has expired", "project", project, "container", id, "error", err)
			}
		}
	}
}
