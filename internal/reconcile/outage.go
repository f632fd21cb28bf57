package reconcile

import (
	"fmt"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// justBack is for how long an engine that answers again may be too slow for work: it starts all its containers then.
const justBack = time.Minute

// goingDown is for how long an engine that is being stopped may fail calls and still answer others.
const goingDown = 3 * time.Second

// Outage is what a step has lost to an engine that was away.
type Outage struct {
	Lost    int       // the last attempt that was lost: attempts are counted from there
	Unclear bool      // nobody knows yet whether the step has just failed for that reason
	since   time.Time // when the first attempt was lost
}

// stepOf names a node's step in the phase at hand, whatever its attempt and state.
func stepOf(d *fsm.Deployment, step *fsm.Step) StepID {
	return StepID{Deployment: d.ID, Phase: step.Phase, Node: step.Node}
}

// ofEngine reports whether the step's last failure says that the engine failed.
func ofEngine(step *fsm.Step) bool {
	return step.Failure != nil && (step.Failure.Code == errs.DockerTimeout || step.Failure.Code == errs.DockerError)
}

// failedForNow reports whether the step waits for another attempt.
func failedForNow(step *fsm.Step) bool {
	return step.State == fsm.StepFailed && step.Failure != nil && step.Failure.Transient
}

// outage gives what the step has lost by now. A failure counts as the engine's while that is away or just back, for as long as a
// step may be silent: an engine that comes and goes must not keep a deployment for good. A new leader does not know how engines
// were before: what failed there last has its attempts counted anew.
func (w *Watch) outage(d *fsm.Deployment, step *fsm.Step, failed, now time.Time, limit time.Duration) Outage {
	x, h := w.outages[stepOf(d, step)], w.hosts[step.Node]
	x.Unclear = failedForNow(step) && ofEngine(step) && h.asked.Before(failed.Add(goingDown)) && now.Sub(failed) < surveyLimit
	if w.outages == nil && ofEngine(step) {
		x.Lost, x.since = step.Attempt-1, now
	}
	if x.Lost == step.Attempt || !failedForNow(step) || !h.unsteady(now) {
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

// unsteady reports whether the engine is away or just back.
func (h Host) unsteady(now time.Time) bool {
	return h.Engine != "" || !h.back.IsZero() && now.Sub(h.back) < justBack
}

// lookAtEngines has nodes asked soon where an attempt has failed: whether their engines are away decides what follows.
func (l *looks) lookAtEngines(d *fsm.Deployment, now time.Time) {
	if d.Status != fsm.StatusRunning {
		return
	}
	for i := range d.Steps {
		if s := &d.Steps[i]; s.Phase == d.Phase && failedForNow(s) {
			l.look(s.Node, d.Project, now.Add(goingDown))
		}
	}
}

// attempts is how many attempts of the step count.
func (p *planner) attempts(d *fsm.Deployment, step *fsm.Step) int {
	return step.Attempt - p.o.Outages[stepOf(d, step)].Lost
}

// follows says in words which attempt is next.
func (p *planner) follows(d *fsm.Deployment, step *fsm.Step) string {
	lost := p.o.Outages[stepOf(d, step)].Lost
	words := fmt.Sprintf("attempt %d of %d follows", step.Attempt+1, p.settings.MaxAttempts+lost)
	if lost == step.Attempt {
		words = "the engine answers again: " + words
	}
	return words
}

// waitsForEngine reports whether the step has failed and its node's engine is away: another attempt would fail as well.
func (p *planner) waitsForEngine(step *fsm.Step) bool {
	return failedForNow(step) && p.o.Hosts[step.Node].Engine != ""
}

// able reports whether a participant of the phase at hand can go on with it: it is in contact, and does not wait for an engine
// that counts as lost.
func (p *planner) able(d *fsm.Deployment, node string) bool {
	step := d.Step(d.Phase, node)
	return p.ready(node) && (step == nil || !p.waitsForEngine(step) || !p.o.Hosts[node].dead(p.settings.NodeLost.Std()))
}
