package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

const (
	firstPause = 10 * time.Millisecond  // initial delay between checks, so that a fast start is detected quickly
	maxPause   = 500 * time.Millisecond // maximum delay between checks
	outputTime = 3 * time.Second        // timeout for reading a container's output
	exitTime   = 10 * time.Second       // timeout for reading a container's exit status
	outputTail = 10                     // lines of container output that are logged for a failed check
)

// recoveryPoll is the maximum delay between the checks of a database that may be recovering.
const recoveryPoll = 2 * time.Second

// newServiceUptime is how long a new service without a port or health check must run to count as healthy. It applies
// only if the service replaces no container. It can be shorter than the usual minimum uptime, because passing the check
// does not stop a working container.
const newServiceUptime = time.Second

// ensureHealthy checks the deployment through the real serving path until it passes.
func (a *Agent) ensureHealthy(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	if err := fault.Point("agent.health_check.before"); err != nil {
		return err
	}
	if a.finished(d) {
		return nil
	}
	check := a.ensureSiteHealthy
	if d.IsImage() {
		check = a.ensureAppHealthy
	}
	if err := check(ctx, d, log); err != nil {
		return err
	}
	if err := a.checkLoaded(ctx, d); err != nil {
		return err
	}
	if err := a.awaitWorker(ctx, d, log); err != nil {
		return err
	}
	if err := a.checkInferredRoute(ctx, d); err != nil {
		return err
	}
	return fault.Point("agent.health_check.after")
}

// ensureSiteHealthy checks a site up to the spec's number of retries. There is no start period, because the server is
// already running and a static release has nothing to start.
func (a *Agent) ensureSiteHealthy(ctx context.Context, d *fsm.Deployment, _ *stepLog) error {
	h := d.Spec.Health
	for try := 1; ; try++ {
		err := a.cfg.Prober.Probe(ctx, d)
		if err == nil {
			return nil
		}
		if try >= h.Retries {
			return fmt.Errorf("health check %d of %d failed: %w", try, h.Retries, err)
		}
		if err := backoff.For(ctx, min(h.Interval.Std(), time.Second)); err != nil {
			return err
		}
	}
}

// ensureAppHealthy checks the container frequently until it passes, so that a fast start goes live quickly. Failures
// within the start period do not count. After the start period, one failure counts per interval, up to the spec's
// number of retries. A container that may just be slow has until the phase's deadline. One that has exited fails immediately.
func (a *Agent) ensureAppHealthy(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	h, began := d.Spec.Health, time.Now()
	failures, counts := 0, began.Add(h.StartPeriod.Std())
	var ended error   // the last exit, if the restart policy has restarted the container
	var pending error // the last failure, if it is not final
	watch := addressWatch{log: log}
	mayRecover, recovering := a.cfg.Replica.State().MayRecover(d), false
	interrupted := func(err error) error {
		if pending != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) { // another attempt would only wait as long again
			a.warnOfInitialization(d, log)
			return &finalError{a.interruptCheck(ctx, d, log, ended, watch.explain(pending))}
		}
		return a.interruptCheck(ctx, d, log, ended, err)
	}
	for try := 0; ; try++ {
		checked := time.Now()
		err := a.checkApp(ctx, d)
		if isRestarting(err) {
			ended = err
		}
		if err == nil || isStillStarting(err) && ended == nil && time.Since(began) >= newServiceUptime && d.Service != "" && a.cfg.Replica.State().ActiveFor(d) == nil {
			a.checks.pass(d.ID, checked)
			return nil
		}
		if ctx.Err() != nil {
			return interrupted(err)
		}
		if pending = nil; isPending(err) && time.Since(began) < a.startLimit() {
			pending = err
		}
		if wasInterrupted(err) { // the step's next attempt restarts the container
			return err
		}
		if now := time.Now(); !now.Before(counts) && !isStillStarting(err) && !a.overlapsPause(ctx, d, checked, err) {
			failures++
			// An engine error says nothing about the application, so the step is retried.
			if errs.CodeOf(err) == errs.Unhealthy {
				counts = now.Add(h.Interval.Std())
			}
		}
		if isRefused(err) {
			a.logOutput(ctx, d, log)
			return &finalError{err}
		}
		if hasEnded(err) {
			a.logOutput(ctx, d, log)
			return &finalError{fmt.Errorf("the container stopped: %w", err)}
		}
		if time.Since(began) >= time.Second && !isStillStarting(err) {
			if err := a.watchRoutedPort(ctx, d, &watch); err != nil {
				a.logOutput(ctx, d, log)
				return err
			}
		}
		if failures >= h.Retries && mayRecover && a.mayBeRecovering(ctx, d, err) {
			if !recovering {
				log.line("info", fmt.Sprintf("warning: the database is not healthy yet (%s). It has at least an hour, because it may be recovering its data. To give up, run: kontiki cancel %s",
					errs.From(err).Message, d.CreatedBy()))
			}
			pending, recovering = err, true
		}
		if failures >= h.Retries && pending == nil {
			a.logOutput(ctx, d, log)
			a.warnOfInitialization(d, log)
			err = fmt.Errorf("health check failed %s after the container started: %w", time.Since(began).Round(time.Second), a.explainCheck(ctx, d, ended, watch.explain(err)))
			if errs.CodeOf(err) == errs.Unhealthy {
				return &finalError{err} // the start period and the retries are exhausted
			}
			return err
		}
		pause := pauseAfter(try, h.Interval.Std())
		if recovering {
			pause = min(h.Interval.Std(), recoveryPoll)
		}
		if left := newServiceUptime - time.Since(began); isStillStarting(err) && left > 0 {
			pause = min(pause, left)
		}
		if err := backoff.For(ctx, pause); err != nil {
			return interrupted(err)
		}
	}
}

// warnOfInitialization precedes the failure of a database's first deployment. The images run their initialization scripts only on an
// empty volume, so the next deployment would accept what those have left. A supervisor starts over instead.
func (a *Agent) warnOfInitialization(d *fsm.Deployment, log *stepLog) {
	s, engine := a.cfg.Replica.State(), d.DatabaseEngine()
	if engine == "" || engine == fsm.EngineRedis || d.Supervised() || d.Attached != "" || d.Preview || !d.HasVolumes() || s.Predecessor(d) != nil {
		return
	}
	for _, r := range s.Volumes(s.Project(d.Project)) { // the data of a removed service, or of a restore, is not new
		if slices.ContainsFunc(d.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == r.Name }) {
			return
		}
	}
	log.warn(fsm.MetadataDatabaseWarning, "if the database was still running its initialization scripts, its data is incomplete, and they will not run again. "+
		"In that case, raise the health check's start_period, and delete the new volume before you deploy again; see: kontiki volume list "+d.Project)
}

// mayBeRecovering reports whether a failed check of a database can be due to its recovery.
func (a *Agent) mayBeRecovering(ctx context.Context, d *fsm.Deployment, failed error) bool {
	if errs.CodeOf(failed) != errs.Unhealthy || d.Supervised() && (!isPending(failed) || d.Replicated() && a.memberReport(ctx, d).Damaged != "") {
		return false
	}
	all, err := a.cfg.Apps.Containers.Containers(ctx, d.Project)
	c := best(all, d.Project, d.ID, "")
	return err != nil || c != nil && (c.Running || c.Copied) && c.Restarts == 0
}

// explainCheck returns the container's crash as the cause of a failed check, if it has crashed. seen is the last exit that a
// check observed, if any. Checks can miss every exit, because the engine restarts the container between two checks.
func (a *Agent) explainCheck(ctx context.Context, d *fsm.Deployment, seen, failed error) error {
	if seen == nil {
		seen = a.lastExit(ctx, d)
	}
	if seen == nil {
		return failed
	}
	return fmt.Errorf("the container is in a crash loop: %w", seen)
}

// lastExit returns an error that describes the last crash of the deployment's container, or nil if no crash is known.
func (a *Agent) lastExit(ctx context.Context, d *fsm.Deployment) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), exitTime)
	defer cancel()
	all, err := a.cfg.Apps.Containers.Containers(ctx, d.Project)
	if err != nil {
		return nil // the caller reports the failed check without a cause
	}
	c := best(all, d.Project, d.ID, "")
	if c == nil || c.LastExit == "" || c.Running && c.Restarts == 0 { // a running container that the engine never restarted did not crash
		return nil
	}
	return errs.New(errs.Unhealthy, "%s", c.LastExit).WithHint("see the container's output: kontiki logs %s", d.ID)
}

// interruptCheck returns the error for health checks that were interrupted. If the phase has timed out or the
// deployment has ended, it logs the container's output. After a timeout it also adds the container's crash, if any, to
// the error. If the node is shutting down instead, the node repeats the checks after its restart.
func (a *Agent) interruptCheck(ctx context.Context, d *fsm.Deployment, log *stepLog, seen, err error) error {
	now := a.cfg.Replica.State().Deployment(d.ID)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) || now == nil || now.Status != fsm.StatusRunning {
		a.logOutput(ctx, d, log)
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		if crash := a.explainCheck(ctx, d, seen, nil); crash != nil {
			return fmt.Errorf("%w: %s", err, crash.Error())
		}
	}
	return err
}

// pauseAfter returns the delay after a failed check; try counts from 0. The delay grows, but stays a small fraction of
// the time spent checking.
func pauseAfter(try int, interval time.Duration) time.Duration {
	return min(firstPause<<min(try/2, 10), maxPause, interval)
}

// overlapsPause reports whether a check that began at the given time may have failed because a snapshot or backup paused the
// container, or another one that it may depend on. Such a check does not count.
func (a *Agent) overlapsPause(ctx context.Context, d *fsm.Deployment, began time.Time, failed error) bool {
	paused := a.cfg.Apps.PausedSince
	return paused != nil && !hasEnded(failed) && !isStillStarting(failed) && paused(ctx, d.Project, began)
}

// checkApp runs one health check of the deployment's container, of the type in its spec.
func (a *Agent) checkApp(ctx context.Context, d *fsm.Deployment) error {
	began := time.Now()
	http, err := a.cfg.Apps.Containers.CheckContainer(ctx, d)
	if err == nil && http {
		err = a.cfg.Prober.Probe(ctx, d)
	}
	if err == nil {
		a.checks.pass(d.ID, began)
	}
	return err
}

// hasEnded reports whether a check found that the container has exited.
func hasEnded(err error) bool {
	var e interface{ Ended() bool }
	return errors.As(err, &e) && e.Ended()
}

// wasInterrupted reports whether a check found that the container was stopped by an engine shutdown.
func wasInterrupted(err error) bool {
	var e interface{ Interrupted() bool }
	return errors.As(err, &e) && e.Interrupted()
}

// isRestarting reports whether a check found that the container has exited and is about to be restarted.
func isRestarting(err error) bool {
	var e interface{ Restarting() bool }
	return errors.As(err, &e) && e.Restarting()
}

// isStillStarting reports whether a check found that the container has not run long enough to count as healthy.
func isStillStarting(err error) bool {
	var e interface{ Young() bool }
	return errors.As(err, &e) && e.Young()
}

// isPending reports whether a check found that the container may just be slow to start.
func isPending(err error) bool {
	var e interface{ Pending() bool }
	return errors.As(err, &e) && e.Pending()
}

// logOutput copies the container's last output lines to the step's log, and thus to the step's failure report. It does
// so even after the step has timed out, because that is when users need the output.
func (a *Agent) logOutput(ctx context.Context, d *fsm.Deployment, log *stepLog) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), outputTime)
	defer cancel()
	if _, err := a.openEnv(ctx, d, log); err != nil {
		log.line("error", "container output omitted because its secrets cannot be masked: "+err.Error())
		return
	}
	lines, err := a.cfg.Apps.Output.Tail(ctx, d.Project, d.ID, outputTail)
	if err != nil {
		log.line("error", "cannot read the container's output: "+err.Error())
	}
	for _, l := range lines {
		log.line("info", "| "+l)
	}
}
