package reconcile

import (
	"fmt"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// engineWarmUp is how long a recovered engine may be too slow for work, because it is starting all its containers.
const engineWarmUp = time.Minute

// engineShutdown is how long an engine that is shutting down may fail some calls while it still responds to others.
const engineShutdown = 3 * time.Second

// Outage records the attempts of a step that failed because of an engine outage. These lost attempts do not count
// against the attempt limit.
type Outage struct {
	Lost    int       // number of the last attempt that failed in an outage; only later attempts count
	Unclear bool      // set until it is known whether an outage caused the latest failure
	since   time.Time // when the first attempt failed in an outage
}

// stepOf identifies a node's step in a phase, regardless of attempt and state.
func stepOf(d *fsm.Deployment, step *fsm.Step) StepID {
	return StepID{Deployment: d.ID, Phase: step.Phase, Node: step.Node}
}

// ofEngine reports whether the step's last failure was a Docker engine error.
func ofEngine(step *fsm.Step) bool {
	return step.Failure != nil && (step.Failure.Code == errs.DockerTimeout || step.Failure.Code == errs.DockerError)
}

// awaitsRetry reports whether the step failed with a transient error and is waiting for a retry.
func awaitsRetry(step *fsm.Step) bool {
	return step.State == fsm.StepFailed && step.Failure != nil && step.Failure.Transient
}

// outage returns the step's lost attempts. A failure is attributed to the engine while the engine is down or has just
// recovered, but for no longer than limit, so that a flapping engine cannot keep a deployment running forever. A new
// leader has no engine history, so it restarts the attempt count of a step whose last failure was an engine error.
func (w *Watch) outage(d *fsm.Deployment, step *fsm.Step, failed, now time.Time, limit time.Duration) Outage {
	x, h := w.outages[stepOf(d, step)], w.hosts[step.Node]
	x.Unclear = awaitsRetry(step) && ofEngine(step) && h.Polled.Before(failed.Add(engineShutdown)) && now.Sub(failed) < pollTimeout
	if w.outages == nil && ofEngine(step) {
		x.Lost, x.since = step.Attempt-1, now
	}
	if x.Lost == step.Attempt || !awaitsRetry(step) || !h.Unstable(now, engineWarmUp) {
		return x
	}
	if x.since.IsZero() {
		x.since = now
	}
	if now.Sub(x.since) < limit {
		x.Lost = step.Attempt
	}
	return x
}

// pollEngines schedules a poll of the nodes where an attempt failed, because the next action depends on whether their
// engine is down.
func (l *pollSchedule) pollEngines(d *fsm.Deployment, now time.Time) {
	if d.Status != fsm.StatusRunning {
		return
	}
	for i := range d.Steps {
		if s := &d.Steps[i]; s.Phase == d.Phase && awaitsRetry(s) {
			l.schedulePoll(s.Node, d.Project, now.Add(engineShutdown))
		}
	}
}

// attempts returns the number of the step's attempts that count against the limit.
func (p *planner) attempts(d *fsm.Deployment, step *fsm.Step) int {
	return step.Attempt - p.o.Outages[stepOf(d, step)].Lost
}

// follows returns the message that announces the next attempt. The CLI recognizes a retry by the suffix " follows".
func (p *planner) follows(d *fsm.Deployment, step *fsm.Step) string {
	lost := p.o.Outages[stepOf(d, step)].Lost
	words := fmt.Sprintf("attempt %d of %d follows", step.Attempt+1, p.settings.MaxAttempts+lost)
	if lost == step.Attempt {
		words = "the Docker engine has recovered: " + words
	}
	return words
}

// waitsForEngine reports whether the step failed and its node's engine is down, so that a retry would fail too.
func (p *planner) waitsForEngine(step *fsm.Step) bool {
	return awaitsRetry(step) && p.o.Hosts[step.Node].Engine != ""
}

// canContinue reports whether a node can continue with the current phase. It cannot if it is unreachable, or if its
// step is waiting for an engine that has been down for the node-lost timeout.
func (p *planner) canContinue(d *fsm.Deployment, node string) bool {
	step := d.Step(d.Phase, node)
	return (p.ready(node) || p.s.GroupOf(d).Holds(p.node(node))) && (step == nil || !p.waitsForEngine(step) || !p.o.Hosts[node].EngineDownFor(p.settings.NodeLost.Std()))
}
