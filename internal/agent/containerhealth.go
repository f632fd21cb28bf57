package agent

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/inventory"
)

// mostTries is how many checks in a row a container fails before it is unhealthy. The leader waits for the answer.
const mostTries = 3

const stateMissing = "missing" // of a container that is not there

// best gives the container that serves a part, among those of that part: one that runs before others, then one that has
// the name. nil when there is none.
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

// asOrdered fills in what can be told of a container without asking it anything.
func asOrdered(c *inventory.ContainerState, o inventory.ContainerOrder) *inventory.Container {
	if c == nil {
		return &inventory.Container{Name: o.Name, State: stateMissing, Health: fsm.HealthUnhealthy, Reason: "it does not exist"}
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
		{o.Name == "" || c.Name == o.Name, "its name is " + c.Name},
		{o.Image == "" || c.Image == o.Image, "it runs another image"},
		{o.Config == "" || c.Config == o.Config, "its configuration differs"},
		{!c.CutOff, "it is disconnected from its network"},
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

// serverHealth gives the health status of the server of the deployment's project.
func (a *Agent) serverHealth(ctx context.Context, d *fsm.Deployment, all []inventory.ContainerState) *inventory.Container {
	o, err := a.cfg.SiteServers.ServerOrder(d.Project, d.Spec.Health)
	if err != nil {
		a.cfg.Logger.Warn("the expected state of a server is not known", "project", d.Project, "error", err)
	}
	found := best(all, d.Project, "", o.Name)
	c := asOrdered(found, o)
	switch {
	case found == nil || !found.Running || found.CutOff:
	case found.Unhealthy:
		c.Reason = "its health check fails"
	case found.Starting && a.cfg.Prober.Probe(ctx, d) != nil: // the engine checks for the first time an interval after the start
		c.Health = fsm.HealthStarting
	default:
		c.Health = fsm.HealthHealthy
	}
	return c
}

// appHealth gives the health status of a deployment's container, false when it cannot be checked, as while its volumes are
// copied. A container that fails its checks within the start period, and has not passed one since its start, is starting.
func (a *Agent) appHealth(ctx context.Context, d *fsm.Deployment, all []inventory.ContainerState) (*inventory.Container, bool) {
	o, err := a.cfg.Apps.Containers.ContainerOrder(ctx, d)
	if err != nil && errs.CodeOf(err) != errs.ImageMissing {
		a.cfg.Logger.Warn("the expected state of a container is not known", "project", d.Project, "deployment", d.ID, "error", err)
	}
	if o.Image == "" && d.Artifact != nil && d.Artifact.Image != nil {
		o.Image = d.Artifact.Image.ID
	}
	found := best(all, d.Project, d.ID, o.Name)
	if found != nil && found.Copied {
		return nil, false
	}
	c := asOrdered(found, o)
	if found == nil || !found.Running || found.CutOff {
		return c, true
	}
	var failed error
	if found.Unhealthy {
		failed = errs.New(errs.Unhealthy, "its health check fails")
	} else if failed, err = a.checkTimes(ctx, d); err != nil {
		if ctx.Err() == nil {
			a.cfg.Logger.Warn("a container cannot be inspected", "project", d.Project, "deployment", d.ID, "error", err)
		}
		return nil, false
	}
	if failed == nil {
		c.Health = fsm.HealthHealthy
		return c, true
	}
	c.Reason = errs.ClipTo(a.maskedFor(ctx, d, failed.Error()), 500)
	if up := time.Since(found.Started); isYoung(failed) || !found.Unhealthy && !hasEnded(failed) && up < d.Spec.Health.StartPeriod.Std() && !a.passed.within(d.ID, up) {
		c.Health = fsm.HealthStarting
	}
	return c, true
}

// checkTimes checks a container until it passes or has failed often enough; what it failed with last is given first. The
// error says that it cannot be looked at.
func (a *Agent) checkTimes(ctx context.Context, d *fsm.Deployment) (failed, err error) {
	for try := 1; ; try++ {
		switch failed = a.checkApp(ctx, d); {
		case failed == nil:
			return nil, nil
		case errs.CodeOf(failed) != errs.Unhealthy:
			return nil, failed
		case hasEnded(failed) || try >= min(d.Spec.Health.Retries, mostTries):
			return failed, nil
		}
		if err := backoff.For(ctx, pauseAfter(try, d.Spec.Health.Interval.Std())); err != nil {
			return nil, err
		}
	}
}

// maskedFor hides the values of the deployment's environment in what a check said; when they cannot be opened nothing of it
// is told.
func (a *Agent) maskedFor(ctx context.Context, d *fsm.Deployment, text string) string {
	log := &stepLog{logger: a.cfg.Logger}
	if _, err := a.openEnv(ctx, d, log); err != nil {
		return "its health check fails"
	}
	return log.masked(text)
}

// passed remembers when containers passed a check. The zero value is ready.
type passed struct {
	mu sync.Mutex
	at map[string]time.Time // by deployment
}

func (p *passed) note(deployment string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at == nil || len(p.at) >= maxCopied {
		p.at = map[string]time.Time{}
	}
	p.at[deployment] = time.Now()
}

// within reports whether the deployment's container passed a check at most that long ago.
func (p *passed) within(deployment string, d time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, ok := p.at[deployment]
	return ok && time.Since(at) <= d
}

// isOf reports whether any of the containers is the one.
func isOf(all []inventory.ContainerState, id string) bool {
	return slices.ContainsFunc(all, func(c inventory.ContainerState) bool { return c.Container == id })
}
