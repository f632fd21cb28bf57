package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/engine"
)

const (
	mismatchWarning = 2 * time.Second  // how long a process may listen at the wrong address before that is logged
	mismatchLimit   = 10 * time.Second // how long it may do so before that is taken to be final
	exitWait        = 10 * time.Second // how long a deployment waits for a container to exit; see fsm.Compose.AwaitExit
	firstEphemeral  = 32768            // ports from here on are usually chosen at random
)

// inspectProcess describes the deployment's container.
func (a *Agent) inspectProcess(ctx context.Context, d *fsm.Deployment) (engine.ContainerProcess, error) {
	if a.cfg.Apps.InspectProcess == nil {
		return engine.ContainerProcess{}, nil
	}
	p, err := a.cfg.Apps.InspectProcess(ctx, d)
	if err != nil {
		return p, fmt.Errorf("failed to inspect the container of deployment %s: %w", d.ID, err)
	}
	return p, nil
}

// startLimit returns how long a container may take to start if no setting limits that.
func (a *Agent) startLimit() time.Duration {
	return cmp.Or(a.cfg.Replica.State().Settings().Deadlines[fsm.PhaseHealthCheck], fsm.DefaultSettings().Deadlines[fsm.PhaseHealthCheck]).Std()
}

// addressWatch reports a process that listens on other addresses than the expected ones.
type addressWatch struct {
	log      *stepLog
	problem  string // "" if there is none
	loopback bool   // whether an expected port is open only on a loopback address
	since    time.Time
	logged   bool
}

// observe compares a process with the ports of which it should listen on one, and logs a lasting difference once.
func (w *addressWatch) observe(p engine.ContainerProcess, want ...uint16) {
	problem, loopback := "", false
	if ports := p.Ports(); !containsAny(ports, want) {
		if len(ports) > 0 {
			problem = fmt.Sprintf("the process listens on port %s, but not on port %s", joinPorts(ports, ", "), joinPorts(want, " or "))
		}
		for _, at := range p.Listening {
			if slices.Contains(want, at.Port()) {
				problem, loopback = fmt.Sprintf("the process listens only on %s, which is unreachable from outside the container", at), true
			}
		}
	}
	if problem != w.problem {
		*w = addressWatch{log: w.log, problem: problem, loopback: loopback, since: time.Now()}
	}
	if !w.logged && w.lasted(mismatchWarning) {
		w.log.line("info", "warning: "+problem)
		w.logged = true
	}
}

func (w *addressWatch) lasted(d time.Duration) bool {
	return w.problem != "" && time.Since(w.since) >= d
}

// explain returns the difference as an error, or failed if there is none.
func (w *addressWatch) explain(failed error) error {
	switch {
	case w.problem == "":
		return failed
	case w.loopback:
		return errs.New(errs.Unhealthy, "%s", w.problem).WithHint("make the application listen on 0.0.0.0")
	}
	return errs.New(errs.Unhealthy, "%s", w.problem).WithHint("change the port in the application, or in the compose file or kontiki.yaml")
}

func containsAny(ports, want []uint16) bool {
	return slices.ContainsFunc(want, func(port uint16) bool { return slices.Contains(ports, port) })
}

func joinPorts(ports []uint16, separator string) string {
	return errs.ClipTo(strings.ReplaceAll(strings.Trim(fmt.Sprint(ports), "[]"), " ", separator), 100)
}

// watchRoutedPort compares the container with the port that receives its HTTP requests. It returns an error if that port stays on
// a loopback address. Another port is not an error, because a slow application may open that one first.
func (a *Agent) watchRoutedPort(ctx context.Context, d *fsm.Deployment, w *addressWatch) error {
	p, err := a.inspectProcess(ctx, d)
	if err != nil || p.Port == 0 {
		return nil // the health check reports engine errors
	}
	// An image with a health check may initialize itself on the loopback address first.
	if w.observe(p, p.Port); w.loopback && !p.HasHealthcheck && w.lasted(mismatchLimit) {
		return &finalError{w.explain(nil)}
	}
	return nil
}

// replacedProcesses remembers the containers that new deployments replace, because those may have to stop first. The zero value
// is ready to use.
type replacedProcesses struct {
	mu sync.Mutex
	by map[string]engine.ContainerProcess // keyed by the ID of the new deployment
}

// replacedProcess returns what ran in the live container of d's service when it was first called for d. It is not observed if that
// container is on another node.
func (a *Agent) replacedProcess(ctx context.Context, d *fsm.Deployment) (engine.ContainerProcess, error) {
	live, r := a.cfg.Replica.State().ActiveFor(d), &a.replaced
	if live == nil || d.Status != fsm.StatusRunning || d.Preview || !d.Spec.Container.Options().Worker {
		return engine.ContainerProcess{}, nil
	}
	r.mu.Lock()
	p, known := r.by[d.ID]
	r.mu.Unlock()
	if known {
		return p, nil
	}
	p, err := a.inspectProcess(ctx, live)
	if err != nil {
		return p, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil || len(r.by) >= maxCopied {
		r.by = map[string]engine.ContainerProcess{}
	}
	r.by[d.ID] = p
	return p, nil
}

// portWait lists the ports that a service without routes or a health check must listen on before it receives connections.
type portWait struct {
	ports []uint16
	// required is set if the replaced container listened on the ports. All are then needed. Otherwise the compose file only declares
	// them, so that one is enough, and the wait ends after limit.
	required bool
	limit    time.Duration
}

// portsToAwait decides what the deployment's container must listen on.
func (a *Agent) portsToAwait(d *fsm.Deployment, replaced engine.ContainerProcess) portWait {
	s, declared := a.cfg.Replica.State(), d.Spec.Container.Options().Expose
	before := slices.DeleteFunc(replaced.Ports(), func(port uint16) bool {
		return !slices.Contains(declared, port) && (len(declared) > 0 || port >= firstEphemeral)
	})
	switch live, owner := s.ActiveFor(d), s.Owner(d); {
	case len(before) > 0 && owner != nil && owner.RollbackOf != "" && owner.Operation == "": // the earlier deployment may not have had the ports
		return portWait{ports: before, limit: a.startLimit() / 2}
	case len(before) > 0:
		return portWait{ports: before, required: true}
	case replaced.Observed && len(replaced.Ports()) == 0:
		return portWait{}
	case live != nil && !live.Stopped && !d.Preview:
		return portWait{ports: declared, limit: a.startLimit() / 2}
	case isBackend(owner, d.Service):
		return portWait{ports: declared, limit: d.Spec.Health.StartPeriod.Std()}
	}
	return portWait{}
}

// isBackend reports whether a service with routes depends on the named service.
func isBackend(d *fsm.Deployment, service string) bool {
	return d != nil && slices.ContainsFunc(d.AllServices(), func(m fsm.Member) bool {
		return len(m.Routes) > 0 && slices.ContainsFunc(m.DependsOn, func(dep fsm.Dependency) bool { return dep.Service == service })
	})
}

// awaitWorker waits until a Compose service that has neither routes nor a health check is ready: it listens on the ports that
// other services are known to use, or has had time to finish.
func (a *Agent) awaitWorker(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	c := d.Spec.Container.Compose
	if c == nil || !c.Worker || c.NoImageHealthcheck || d.Spec.Health.Type != "" {
		return nil
	}
	replaced, err := a.replacedProcess(ctx, d)
	if err != nil {
		return err
	}
	wait, watch := a.portsToAwait(d, replaced), addressWatch{log: log}
	if len(wait.ports) == 0 && !c.AwaitExit {
		return nil
	}
	notListening := func() error {
		a.logOutput(ctx, d, log)
		return &finalError{watch.explain(errs.New(errs.Unhealthy, "the service does not listen on port %s, unlike the container that it replaces", joinPorts(wait.ports, ", ")).
			WithHint("if it no longer needs to, give it a healthcheck, or set healthcheck.disable to true"))}
	}
	for try := 0; ; try++ {
		p, err := a.inspectProcess(ctx, d)
		if err == nil && !p.Observed && !p.Finished { // it may have exited
			if err = a.checkApp(ctx, d); isRestarting(err) {
				err = nil
			} else if err == nil || isStillStarting(err) {
				if p, err = a.inspectProcess(ctx, d); err == nil && !p.Observed && !p.Finished {
					return nil // this node cannot read its sockets
				}
			}
		}
		ports, up := p.Ports(), time.Since(p.Started)
		missing := slices.DeleteFunc(slices.Clone(wait.ports), func(port uint16) bool { return slices.Contains(ports, port) })
		if len(missing) > 0 {
			watch.observe(p, missing...)
		}
		switch {
		case hasEnded(err):
			a.logOutput(ctx, d, log)
			return &finalError{fmt.Errorf("the container stopped: %w", err)}
		case ctx.Err() != nil && wait.required, p.Finished && wait.required:
			return notListening()
		case err != nil:
			return err
		case p.Finished || p.HasHealthcheck:
			return nil
		case !p.Observed:
		case len(wait.ports) == 0:
			if len(ports) > 0 || up >= exitWait {
				return nil
			}
		case len(missing) == 0 || !wait.required && len(missing) < len(wait.ports):
			return nil
		case !wait.required && up >= wait.limit:
			log.line("info", "warning: continuing, although the service does not listen on port "+joinPorts(wait.ports, " or "))
			return nil
		case len(c.Expose) == 0 && !watch.loopback && watch.lasted(mismatchLimit) && len(ports) >= len(wait.ports) && !containsAny(ports, wait.ports):
			return nil // an undeclared port has changed
		}
		if err := backoff.For(ctx, pauseAfter(try, maxPause)); err != nil && !wait.required {
			return err
		} else if err != nil {
			return notListening()
		}
	}
}
