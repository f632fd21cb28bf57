package agent

import (
	"context"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/inventory"
)

// prepareStop precedes the planned stop of a deployment's container. It returns the context for that stop, and a function to call after it.
// A Redis server saves its data when it stops, but the grace period may be too short for that, and a shell does not pass the signal on.
// d may be nil.
func (a *Agent) prepareStop(ctx context.Context, d *fsm.Deployment) (stopping context.Context, release func()) {
	if d == nil || a.cfg.Apps.BeforeStop == nil || !needsPreparedStop(d) {
		return ctx, func() {}
	}
	all, err := a.cfg.Apps.Containers.Containers(ctx, d.Project) // after an error, the stop may still succeed
	if c := best(all, d.Project, d.ID, ""); err == nil && (c == nil || !c.Running) {
		return ctx, func() {}
	}
	release, unsaved := a.cfg.Apps.BeforeStop(ctx, d)
	if unsaved != nil && !d.DataIsDisposable() {
		ctx = engine.OnKill(ctx, func() { a.cfg.Apps.LostMemory(d, unsaved) })
	}
	return ctx, release
}

// needsPreparedStop reports whether a workload is a database that keeps data in memory, or whose import does not switch atomically.
func needsPreparedStop(w *fsm.Deployment) bool {
	return w.DatabaseEngine() == fsm.EngineRedis || w.DatabaseEngine() == fsm.EngineMariaDB
}

// checkLoaded fails a deployment whose Redis or Valkey has started empty although its volume has data. Only the running server shows
// that, because appendonly may be in a configuration file.
func (a *Agent) checkLoaded(ctx context.Context, d *fsm.Deployment) error {
	s := a.cfg.Replica.State()
	if a.cfg.Apps.IgnoredKeys == nil || d.Status != fsm.StatusRunning || d.Preview || !replacesRedis(s, d) {
		return nil
	}
	if s.DataChange(s.LastStarted(s.Predecessor(d)).Keeping(), d.Keeping()) != "" { // checkVolumeChange has allowed that change
		return nil
	}
	keys, err := a.cfg.Apps.IgnoredKeys(ctx, d)
	if keys == 0 {
		return err
	}
	return &finalError{errs.New(errs.Conflict, "%s has started without the %d keys in its dump file, because appendonly is now on", d.DisplayName(), keys).
		WithHint("deploy with appendonly off, start the service if it is stopped, and run CONFIG SET appendonly yes in kontiki db shell; then turn it on again. " +
			"To start empty instead, run FLUSHALL and SAVE there")}
}

// checkHidden returns an error if a container that must be the only writer of its volumes still runs, although the engine no longer lists it.
// That happens with live-restore when Docker's image store, storage driver or data root changes. A workload may be nil.
func (a *Agent) checkHidden(ctx context.Context, workloads ...*fsm.Deployment) error {
	for _, w := range workloads {
		if w == nil || a.cfg.Apps.HasProcesses == nil || !w.Spec.Exclusive() {
			continue
		}
		i := slices.IndexFunc(w.Instances, func(i fsm.Instance) bool { return i.Node == a.cfg.Node })
		if i < 0 {
			continue
		}
		listed, err := a.cfg.Apps.Containers.Containers(ctx, w.Project)
		if err != nil {
			return fmt.Errorf("failed to list containers that use the same volumes: %w", err)
		}
		for _, id := range slices.Compact([]string{w.Instances[i].Container, w.Instances[i].Run.Container}) {
			if id == "" || slices.ContainsFunc(listed, func(c inventory.ContainerState) bool { return c.Container == id }) {
				continue
			}
			if running, err := a.cfg.Apps.HasProcesses(id); err != nil {
				return err
			} else if running { // the report of a repair has no hint
				return errs.New(errs.Conflict, "container %.12s still runs and writes to the volumes, but Docker no longer lists it; "+
					"restore Docker's previous image store, storage driver and data root, or reboot node %s", id, a.cfg.Node)
			}
		}
	}
	return nil
}
