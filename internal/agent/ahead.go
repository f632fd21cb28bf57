package agent

import (
	"context"
	"fmt"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

const (
	aheadFor  = time.Second // that a phase may take when it is done ahead: its beginning is not to be told late
	aheadMost = 8 << 20     // bytes of an upload that is looked through ahead
)

// errLater is why a phase is left for its own time.
var errLater = errs.New(errs.Unavailable, "it may take long")

// goOn does the work of the phase that follows as well when that is sure to be quick, and adds it to the report: a static
// deployment takes fewer log entries so. What fails or takes long is not told of: it is done in its own phase, by the same
// functions, and fails there.
func (st *step) goOn(ctx context.Context, report *fsm.StepReport) {
	phase := st.a.cfg.Replica.State().Level().Next(st.key.Phase)
	work := st.ahead(phase)
	if work == nil {
		return
	}
	next := &step{a: st.a, d: st.d, key: st.key}
	next.key.Phase, next.key.Attempt = phase, 1
	next.log = openStepLog(st.a.cfg.Logs, next.key, st.log.logger.With("ahead", next.key.Phase))
	defer next.log.Close()
	if _, err := st.a.openEnv(ctx, st.d, next.log); err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, aheadFor)
	defer cancel()
	r, err := next.run(ctx, func(ctx context.Context) (fsm.StepReport, error) { return work(next, ctx) })
	if err != nil {
		next.log.line("info", fmt.Sprintf("left for later: %v", err))
		return
	}
	next.sign(&r)
	report.Then = &r
}

// ahead gives the work of the phase that follows if that may be done ahead, or nil.
func (st *step) ahead(next fsm.Phase) func(*step, context.Context) (fsm.StepReport, error) {
	target := func(ensure func(context.Context, *fsm.Deployment, *stepLog) error) func(*step, context.Context) (fsm.StepReport, error) {
		return func(next *step, ctx context.Context) (fsm.StepReport, error) {
			return fsm.StepReport{}, ensure(ctx, next.d, next.log)
		}
	}
	switch next {
	case fsm.PhaseBuilding:
		if st.d.Source.Type == fsm.SourceUpload && st.d.Source.Size <= aheadMost {
			return (*step).ensureBuilt
		}
	case fsm.PhaseCreatingSymlinks:
		if !st.d.IsImage() {
			return target(st.a.ensureLinked)
		}
	case fsm.PhaseHealthCheck:
		if !st.d.IsImage() {
			return target(st.a.ensureHealthyNow)
		}
	}
	return nil
}

// early reports whether the step's phase has not begun.
func (st *step) early() bool { return st.key.Phase != st.d.Phase }

// ensureHealthyNow is ensureHealthy with one try.
func (a *Agent) ensureHealthyNow(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	once := *d
	once.Spec.Health.Retries = 1
	return a.ensureHealthy(ctx, &once, log)
}
