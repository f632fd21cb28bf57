package agent

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/inventory"
)

// maxTries is the maximum number of consecutive failed checks before a container is unhealthy. The limit is low because
// the leader is waiting for this node's inventory. A restart waits for all the retries in the spec.
const maxTries = 3

// retrySpan is the longest time over which those checks are spread for a container that has been healthy. It outlasts
// a brief failure, and the delay with which the engine reports an exit. All containers of an inventory share it.
const retrySpan = 2 * time.Second

// reportTime is how long before a request's deadline it stops waiting for checks, so that the leader still receives the inventory.
const reportTime = 2 * time.Second

const stateMissing = "missing" // state of a container that does not exist

// best returns the container that serves the given project and deployment, or nil. Among duplicates it prefers a
// running container, then a container with the expected name.
func best(all []inventory.ContainerState, project, deployment, name string) *inventory.ContainerState {
	var found *inventory.ContainerState
	rank := func(c *inventory.ContainerState) int {
		switch {
		case c.Running && !c.CutOff && c.Name == name:
			return 3
		case c.Running && !c.CutOff:
			return 2
		case c.Running || c.Name == name:
			return 1
		}
		return 0
	}
	for i := range all {
		c := &all[i]
		if c.Project == project && c.Deployment == deployment && (found == nil || rank(c) > rank(found)) {
			found = c
		}
	}
	return found
}

// compareContainer compares a container with its expected state, without running a health check.
func compareContainer(c *inventory.ContainerState, o inventory.ContainerOrder) *inventory.Container {
	if c == nil {
		return &inventory.Container{Name: o.Name, State: stateMissing, Health: fsm.HealthUnhealthy, Reason: "the container does not exist"}
	}
	out := &inventory.Container{ID: c.Container, Name: c.Name, State: c.State, Health: fsm.HealthUnhealthy, Restarts: c.Restarts, Image: c.Image,
		Reason: c.Reason, LastExit: c.LastExit}
	if !c.Started.IsZero() {
		out.StartedAt = fsm.Time(c.Started.UnixMilli())
	}
	if c.Endpoint != "" {
		out.Ports = []string{c.Endpoint}
	}
	var wrong []string
	for _, part := range []struct {
		right bool
		what  string
	}{
		{o.Name == "" || c.Name == o.Name, "the container is named " + c.Name + " instead of " + o.Name},
		{o.Image == "" || c.Image == o.Image, "the container runs a different image"},
		{o.Config == "" || c.Config == o.Config, "the container's configuration does not match the deployment"},
		{!c.CutOff, "the container is disconnected from its network"},
	} {
		if !part.right {
			wrong = append(wrong, part.what)
		}
	}
	out.AsSpec = len(wrong) == 0
	if out.Reason == "" && !c.Running {
		out.Reason = "it is " + c.State
	}
	if out.Reason == "" {
		out.Reason = strings.Join(wrong, ", ")
	}
	return out
}

// serverHealth returns the health of the project's web server container.
func (a *Agent) serverHealth(ctx context.Context, d *fsm.Deployment, all []inventory.ContainerState) *inventory.Container {
	o, err := a.cfg.SiteServers.ExpectedServer(d.Project, d.Spec.Health)
	if err != nil {
		a.cfg.Logger.Warn("cannot determine the expected state of a static site server", "project", d.Project, "error", err)
	}
	found := best(all, d.Project, "", o.Name)
	c := compareContainer(found, o)
	switch {
	case found == nil || !found.Running || found.CutOff:
	case found.Unhealthy:
		c.Reason = "health check failed"
	case found.Starting && a.cfg.Prober.Probe(ctx, d) != nil:
		// The engine runs its first health check only one interval after the start. Until then, probe the server
		// directly.
		c.Health = fsm.HealthStarting
	default:
		c.Health = fsm.HealthHealthy
	}
	return c
}

// appHealth returns the health of a deployment's container, or false if it cannot be checked, for example while its
// volumes are copied. A container is reported as starting if it is within its start period and has not yet passed a
// check. Retries are spread out only until the time spreadUntil.
func (a *Agent) appHealth(ctx context.Context, d *fsm.Deployment, all []inventory.ContainerState, spreadUntil time.Time) (*inventory.Container, bool) {
	o, err := a.cfg.Apps.Containers.ExpectedContainer(ctx, d)
	if err != nil && errs.CodeOf(err) != errs.ImageMissing {
		a.cfg.Logger.Warn("cannot determine the expected state of a container", "project", d.Project, "deployment", d.ID, "error", err)
	}
	if o.Image == "" && d.Artifact != nil && d.Artifact.Image != nil {
		o.Image = d.Artifact.Image.ID
	}
	found := best(all, d.Project, d.ID, o.Name)
	if found != nil && found.Copied {
		return nil, false
	}
	c := compareContainer(found, o)
	if d.Health.Finished() || found != nil && found.Finished {
		c.Health, c.Finished, c.Reason = fsm.HealthHealthy, true, fsm.ReasonFinished
		return c, true
	}
	if found != nil && found.LastExit != "" && found.Reason != found.LastExit { // the engine's error may quote the command
		c.Reason = a.maskedFor(ctx, d, c.Reason, found.LastExit)
	}
	if found == nil || !found.Running || found.CutOff {
		return c, true
	}
	var failed error
	started := a.checks.observeStart(d.ID, found.Started)
	a.syncPassed(d, found, started)
	if found.Unhealthy {
		failed = errs.New(errs.Unhealthy, "health check failed")
	} else if failed, err = a.checkTimes(ctx, d, started, spreadUntil); err != nil {
		if ctx.Err() == nil && err != errPaused && err != errCheckRunning {
			a.cfg.Logger.Warn("cannot inspect a container", "project", d.Project, "deployment", d.ID, "error", err)
		}
		return nil, false
	}
	if failed == nil {
		a.syncPassed(d, found, started)
		c.Health = fsm.HealthHealthy
		return c, true
	}
	// List the containers again, and start over if this one exited or restarted during the check. Otherwise the failure
	// would be reported with outdated container state, and the leader would order a needless restart.
	if fresh, err := a.cfg.Apps.Containers.Containers(ctx, d.Project); err == nil {
		if now := best(fresh, d.Project, d.ID, o.Name); now == nil || !now.Running || !now.Started.Equal(found.Started) {
			return a.appHealth(ctx, d, fresh, spreadUntil)
		}
	}
	c.Reason = errs.ClipTo(a.maskedFor(ctx, d, errs.From(failed).Message, "health check failed"), 500)
	period := d.Spec.Health.StartPeriod.Std()
	if isPending(failed) {
		period = max(period, a.startLimit())
	}
	wasHealthy := a.checks.passedSince(d.ID, started)
	if isStillStarting(failed) || !found.Unhealthy && !hasEnded(failed) && time.Since(started) < period && !wasHealthy {
		c.Health = fsm.HealthStarting
		return c, true
	}
	if hasEnded(failed) || d.Replicated() && isPending(failed) { // a member's supervisor does not respond
		return c, true
	}
	if d.ManagesData() { // a member's supervisor reports its recovery as starting
		c.Busy = c.AsSpec && !wasHealthy && !d.Replicated() || a.cfg.Apps.Importing != nil && a.cfg.Apps.Importing(d.ID)
	}
	if h := d.Spec.Health; c.AsSpec && !found.Unhealthy { // the engine counts the retries of its own checks
		c.Retrying = failed == errCheckOverdue || a.checks.fail(d.ID) < time.Duration(h.Retries-1)*h.Interval.Std()
	}
	return c, true
}

var (
	// errPaused is the result of a health check that does not count; see overlapsPause.
	errPaused       = errors.New("the health check was interrupted by a volume snapshot")
	errCheckRunning = errors.New("the health check is still running")
	// errCheckOverdue makes a container unhealthy, but does not count as a failed check; see maxCheckAge.
	errCheckOverdue = errors.New("the health check has been running for more than a minute")
)

// checkTimes checks a container until it passes, or runs out of retries or time. failed is the last check's failure. err
// is set if the container cannot be checked at all.
func (a *Agent) checkTimes(ctx context.Context, d *fsm.Deployment, started, spreadUntil time.Time) (failed, err error) {
	limited := ctx
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		limited, cancel = context.WithDeadline(ctx, deadline.Add(-reportTime))
		defer cancel()
	}
	tries, interval := min(d.Spec.Health.Retries, maxTries), d.Spec.Health.Interval.Std()
	check := func(ctx context.Context) error { return a.checkApp(ctx, d) }
	var began time.Time
	for try := 1; ; try++ {
		previous := failed
		began, failed = a.liveChecks.await(limited, containerStart{d.ID, started}, check)
		switch {
		case failed == nil:
			return nil, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case failed == errCheckRunning && previous != nil:
			return previous, nil
		case failed == errCheckRunning && time.Since(began) > maxCheckAge:
			return errCheckOverdue, nil
		case failed == errCheckRunning:
			return nil, failed
		case isStillStarting(failed) && !d.Replicated() && a.checks.passedSince(d.ID, started): // see newServiceUptime
			return nil, nil
		case a.overlapsPause(ctx, d, began, failed):
			return nil, errPaused
		case errs.CodeOf(failed) != errs.Unhealthy:
			return nil, failed
		case hasEnded(failed) || isRestarting(failed) || isStillStarting(failed) || try >= tries:
			return failed, nil
		}
		pause := pauseAfter(try, interval)
		if a.checks.passedSince(d.ID, started) {
			pause = max(pause, min(interval, time.Until(spreadUntil)/time.Duration(tries-try)))
		}
		if err := backoff.For(ctx, pause); err != nil {
			return nil, err
		}
	}
}

// maskedFor redacts the deployment's variables from the text. If they cannot be decrypted, it returns fallback.
func (a *Agent) maskedFor(ctx context.Context, d *fsm.Deployment, text, fallback string) string {
	log := &stepLog{logger: a.cfg.Logger}
	if _, err := a.openEnv(ctx, d, log); err != nil {
		return fallback
	}
	return log.masked(text)
}

// isOf reports whether the list contains the container with the given ID.
func isOf(all []inventory.ContainerState, id string) bool {
	return slices.ContainsFunc(all, func(c inventory.ContainerState) bool { return c.Container == id })
}
