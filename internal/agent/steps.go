package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

// step is a running attempt of this node's work in one phase.
type step struct {
	a   *Agent
	d   *fsm.Deployment
	key fsm.StepKey
	log *stepLog
}

// newStep returns a step whose log is not open yet.
func (a *Agent) newStep(d *fsm.Deployment, attempt int) *step {
	logger := a.cfg.Logger.With("project", d.Project, "deployment", d.ID, "phase", d.Phase, "attempt", attempt)
	return &step{a: a, d: d, key: fsm.StepKey{Deployment: d.ID, Phase: d.Phase, Attempt: attempt, Node: a.cfg.Node}, log: &stepLog{logger: logger}}
}

// runWhenSlotFree waits for a slot and runs the step. It sends heartbeats while it waits; otherwise the step would count as
// stuck, and its retry would start at the back of the queue.
func (a *Agent) runWhenSlotFree(ctx context.Context, st *step) {
	stop := st.heartbeat(ctx)
	defer stop()
	a.slots.Do(ctx, func() {
		stop()
		a.runStep(ctx, st)
	})
}

// runStep runs one attempt of a step and reports the result.
func (a *Agent) runStep(ctx context.Context, st *step) {
	logger := st.log.logger
	st.log = openStepLog(a.cfg.Logs, st.key, logger)
	defer st.log.Close()
	if _, err := a.openEnv(ctx, st.d, st.log); err != nil {
		// The step can continue: variables that cannot be decrypted cannot leak into the log either.
		logger.Warn("cannot decrypt the deployment's variables", "error", err)
	}

	report, err := st.attempt(ctx)
	if ctx.Err() != nil || errors.Is(err, errNotNeeded) {
		return // the node is shutting down or the step is no longer needed: nothing to report
	}
	if err == nil {
		if err = st.report(ctx, report); err != nil && !stale(err) && report.Then != nil {
			// Report again without the result of the phase that ran early (see runAhead). If that result caused the
			// rejection, the phase fails again when it runs as a regular step.
			report.Then = nil
			err = st.report(ctx, report)
		}
		if err == nil || stale(err) || ctx.Err() != nil {
			return
		}
		// The report was rejected, so report a failure below. Otherwise the step would stay pending forever.
	}
	st.reportWarnings(ctx)
	failure := st.failure(err) // built before the last log line, which repeats the error
	st.log.line("error", "failed: "+err.Error())
	if err := st.report(ctx, fsm.StepReport{Failure: failure}); err != nil && !stale(err) && ctx.Err() == nil {
		logger.Error("cannot report that a deployment step failed", "error", err)
	}
}

// reportWarnings records the warnings of a step that has failed, because one may name the cause.
func (st *step) reportWarnings(ctx context.Context) {
	r := fsm.StepReport{Metadata: maps.Clone(st.log.metadata)}
	if delete(r.Metadata, fsm.MetadataSnapshot); len(r.Metadata) > 0 { // the failure's hint names the snapshot
		st.sign(&r)
		_ = st.a.propose(ctx, fsm.StepProgress{StepKey: st.key, Metadata: r.Metadata}) // the log has them too
	}
}

func (st *step) report(ctx context.Context, r fsm.StepReport) error {
	st.sign(&r)
	if err := fault.Point("agent.report.before"); err != nil {
		return err
	}
	if err := st.a.propose(ctx, r); err != nil && (ctx.Err() == nil || st.isPending()) {
		return err
	}
	// Committing a report cancels the step that sent it. On a follower this often happens before the response arrives,
	// and is not a failure.
	return fault.Point("agent.report.after")
}

// sign sets the report's step key and redacts its metadata.
func (st *step) sign(r *fsm.StepReport) {
	r.StepKey = st.key
	for k, v := range r.Metadata {
		r.Metadata[k] = st.log.masked(v)
	}
}

// isPending reports whether this attempt is still pending in the state.
func (st *step) isPending() bool {
	d := st.a.cfg.Replica.State().Deployment(st.key.Deployment)
	if d == nil || d.Status != fsm.StatusRunning || d.Phase != st.key.Phase {
		return false
	}
	s := d.Step(st.key.Phase, st.key.Node)
	return s != nil && s.State == fsm.StepPending && s.Attempt == st.key.Attempt
}

var errNotNeeded = errs.New(errs.StaleReport, "the deployment step is no longer needed")

// attempt runs the step within the phase's deadline and sends heartbeats meanwhile.
func (st *step) attempt(ctx context.Context) (report fsm.StepReport, err error) {
	work := ctx
	if limit := st.a.cfg.Replica.State().PhaseDeadline(st.d).Std(); limit > 0 {
		var cancel context.CancelFunc
		work, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
		defer func() {
			if err != nil && work.Err() != nil && ctx.Err() == nil {
				err = errs.New(errs.Deadline, "%s took longer than %s: %w", st.d.Phase, limit, err).WithHint("increase the phase's timeout: kontiki settings set deadlines.<phase>=<duration>")
			}
		}()
	}
	defer st.heartbeat(work)() // keep sending heartbeats: a removal may hold the project's lock for a long time
	unlock, err := st.a.locks.Shared(work, st.d.Project, nil)
	if err != nil {
		return report, err
	}
	defer unlock()
	if !st.isPending() {
		return report, errNotNeeded // a removal may have run first, and nothing must be recreated
	}
	if report, err = st.run(work, st.ensure); err == nil {
		st.runAhead(work, &report)
	}
	return report, err
}

// run runs the work of a phase and logs its start and end. A panic becomes a failure with its stack.
func (st *step) run(ctx context.Context, work func(context.Context) (fsm.StepReport, error)) (report fsm.StepReport, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &panicError{value: p, stack: errs.New(errs.Internal, "panic").Stack()}
		}
	}()
	st.log.line("info", "started "+string(st.key.Phase))
	began := time.Now()
	report, err = work(ctx)
	if err == nil && !report.Skip && len(st.log.metadata) > 0 { // for clients that follow the deployment without reading its log
		kept := maps.Clone(st.log.metadata)
		maps.Copy(kept, report.Metadata)
		report.Metadata = kept
	}
	if err == nil {
		st.log.line("info", fmt.Sprintf("done in %s", time.Since(began).Round(time.Millisecond)))
	}
	return report, err
}

type panicError struct {
	value any
	stack string
}

func (e *panicError) Error() string { return fmt.Sprintf("panic: %v", e.value) }

// heartbeat periodically reports the step's progress until stop is called.
func (st *step) heartbeat(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for backoff.For(ctx, st.a.cfg.Heartbeat) == nil {
			p := fsm.StepProgress{StepKey: st.key, Percent: int(st.log.percent.Load())}
			if err := st.a.propose(ctx, p); err != nil && !stale(err) {
				st.log.logger.Warn("the cluster rejected a progress report for a deployment step", "error", err)
			}
		}
	}()
	return func() { cancel(); <-ended }
}

// ensure brings this node to the state that the phase requires. On a target node, each phase first repeats the earlier
// target phases. A node therefore catches up if it was assigned late, or lost files or containers between phases.
func (st *step) ensure(ctx context.Context) (fsm.StepReport, error) {
	switch st.d.Phase {
	case fsm.PhasePullingSource:
		if st.d.IsImage() { // nothing is built
			return st.withPreviewDatabases(ctx, st.ensurePulled)
		}
		return st.ensurePulled(ctx)
	case fsm.PhaseBuilding:
		return st.withPreviewDatabases(ctx, st.ensureBuilt)
	}
	inst, held, err := st.ensureCopied(ctx)
	if err != nil {
		return fsm.StepReport{}, err
	}
	report := fsm.StepReport{Instance: &inst, Held: held}
	if st.d.OneShot {
		return report, nil
	}
	for _, next := range []struct {
		phase  fsm.Phase
		ensure func(context.Context, *fsm.Deployment, *stepLog) error
	}{
		{fsm.PhaseCreatingSymlinks, st.a.ensureLinked},
		{fsm.PhaseUpdatingRoutes, st.a.ensureRouted},
		{fsm.PhaseHealthCheck, st.a.ensureHealthy},
	} {
		if st.d.Phase.Order() < next.phase.Order() {
			break
		}
		if err := next.ensure(ctx, st.d, st.log); err != nil {
			return fsm.StepReport{}, err
		}
	}
	return report, nil
}
