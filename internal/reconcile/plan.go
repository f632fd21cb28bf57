package reconcile

import (
	"fmt"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/reconcile/placement"
)

// Plan returns the commands that move the cluster toward its desired state. It is deterministic, and once the commands
// are applied, the same observation does not produce them again.
func Plan(s *fsm.State, o Observation) []fsm.Body { return plan(s, o).out }

// plan runs all planning steps and returns the planner with their results.
func plan(s *fsm.State, o Observation) *planner {
	p := &planner{s: s, o: o, settings: s.Settings(), load: map[string]int{}}
	for n := range s.Nodes() {
		p.nodes = append(p.nodes, n)
	}
	p.planNodes()
	p.planRunning()
	p.startQueued()
	p.planOnDemand()
	p.planPlacement()
	p.planRepairs()
	p.planHealth()
	p.planRollbacks()
	p.planLeaving()
	r := p.removals()
	p.planDrains(r)
	p.planEngines(r)
	p.planBalance(r)
	if o.Scope == nil || p.orphansReported() {
		r.complete = true
		p.planRetention(r)
		p.planBlobs(r)
		p.planOrphans(r)
	}
	r.flush()
	return p
}

// orphansReported reports whether any new report lists an orphan.
func (p *planner) orphansReported() bool {
	for _, r := range p.o.Inventories {
		if len(r.Zombies) > 0 {
			return true
		}
	}
	return false
}

// Targets returns the sorted nodes on which a new deployment of the project would run now. image is whether it runs
// containers. That may be unknown until the source is inspected, and the final placement is decided then.
func Targets(s *fsm.State, project string, spec fsm.Spec, image bool) []string {
	d := &fsm.Deployment{Project: project, Spec: spec}
	if image {
		d.Source.Type = fsm.SourceImage
	}
	return placement.Scheduler{State: s, Nodes: slices.Collect(s.Nodes())}.Targets(d)
}

type planner struct {
	s        *fsm.State
	o        Observation
	settings fsm.Settings
	nodes    []*fsm.Node
	load     map[string]int // builds per node, including those that this plan starts
	index
	out      []fsm.Body
	heldBack []fsm.RepairOrder // removals that wait for an operator
}

func (p *planner) emit(b fsm.Body) { p.out = append(p.out, b) }

// stateOf returns a node's state and the reason for it, based on how long the node has been unreachable.
func (p *planner) stateOf(n *fsm.Node) (fsm.NodeState, string) {
	silent, known := p.o.Silent[n.ID]
	switch {
	case n.State == fsm.NodeLeaving:
		return n.State, n.Reason // an unreachable leaving node is removed; it never returns to another state
	case !known && n.State == fsm.NodeReady:
		return fsm.NodeAway, "no contact yet"
	case !known:
		return n.State, n.Reason
	case silent >= p.settings.NodeLost.Std():
		return fsm.NodeLost, fmt.Sprintf("no contact for %s", p.settings.NodeLost.Std())
	case silent >= p.settings.NodeAway.Std():
		if n.State == fsm.NodeLost {
			return fsm.NodeLost, n.Reason // a new leader restarts the timer, but a lost node stays lost until it reconnects
		}
		return fsm.NodeAway, fmt.Sprintf("no contact for %s", p.settings.NodeAway.Std())
	case silent > 0:
		return n.State, n.Reason
	}
	return fsm.NodeReady, "in contact"
}

// planNodes commits changes in node reachability. The rest of the plan already uses the new states.
func (p *planner) planNodes() {
	for i, n := range p.nodes {
		state, reason := p.stateOf(n)
		if state == n.State {
			continue
		}
		p.emit(fsm.NodeStatus{ID: n.ID, State: state, Reason: reason})
		c := *n
		c.State = state
		p.nodes[i] = &c
	}
}

func (p *planner) node(id string) *fsm.Node {
	for _, n := range p.nodes {
		if n.ID == id {
			return n
		}
	}
	return nil
}

func (p *planner) ready(id string) bool {
	n := p.node(id)
	return n != nil && n.State == fsm.NodeReady
}

// planRunning checks every running deployment for missing content, lost nodes, and failed or stuck steps.
func (p *planner) planRunning() {
	building := map[string]bool{} // parents whose services hold a build slot
	for d := range p.s.DeploymentsIn(fsm.StatusRunning) {
		if d.WaitingFor != "" && d.Phase == fsm.PhaseBuilding {
			continue // no node is working on it; its nodes are checked when it starts
		}
		if failure := p.missingContent(d); failure != nil {
			p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
			continue
		}
		if d.RoleIn(d.Phase) == fsm.RoleBuilder && !building[d.Parent] {
			p.load[d.Builder]++ // a deployment occupies a build slot only until it is built
			building[d.Parent] = d.IsChild()
		}
		if d.Immovable() {
			p.planImmovable(d)
		} else if !p.reassign(d) {
			p.planSteps(d)
		}
	}
}

// reassign replaces the unavailable nodes of the current phase and reports whether it did. A builder is replaced
// immediately. Targets are dropped while others remain (they catch up when they return) and replaced when none does.
// After MaxAttempts reassignments the deployment fails, because it may be what crashes the nodes and would crash each
// in turn.
func (p *planner) reassign(d *fsm.Deployment) bool {
	builder, targets := d.Builder, d.Targets
	switch d.RoleIn(d.Phase) {
	case fsm.RoleBuilder:
		if p.canContinue(d, builder) {
			return false
		}
		builder = p.pickBuilder(d, targets)
		targets = p.only(targets, func(n string) bool { return p.node(n) != nil })
	case fsm.RoleTarget:
		targets = p.only(targets, func(n string) bool { return p.canContinue(d, n) })
		if len(targets) == len(d.Targets) {
			return false
		}
		if p.s.Parted(d, targets...) {
			targets = nil // the remaining nodes would continue with empty volumes
		}
	}
	if times := handovers(d); times >= p.settings.MaxAttempts && (d.RoleIn(d.Phase) == fsm.RoleBuilder || len(targets) == 0) {
		last := d.Builder
		if d.RoleIn(d.Phase) == fsm.RoleTarget {
			last = d.Targets[0]
		}
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Phase: d.Phase, Node: last, Code: errs.NodeLost,
			Message: fmt.Sprintf("%s failed: it was reassigned %d times, and each time the new node was lost: %s", d.Phase, times, p.gone(d)),
			Hint:    "check the logs of those nodes: the deployment itself may be crashing them"}})
		return true
	}
	if len(targets) == 0 {
		targets = p.scheduler().Targets(d)
	}
	if failure := p.volumesUnavailable(d); failure != nil && len(targets) == 0 {
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
		return true
	}
	if builder == "" || len(targets) == 0 {
		return false // no node can take over; wait for one
	}
	if p.node(builder) == nil {
		builder = targets[0] // the builder finished and has since been removed; the command must name a current node
	}
	p.load[builder]++
	p.emit(fsm.DeploymentAssign{ID: d.ID, Phase: d.Phase, Builder: builder, Targets: targets, Reason: p.gone(d)})
	return true
}

// handovers returns how many times the current phase has been reassigned.
func handovers(d *fsm.Deployment) int {
	var attempts []int
	for _, s := range d.Steps {
		if s.Phase == d.Phase && s.State == fsm.StepAbandoned && !slices.Contains(attempts, s.Attempt) {
			attempts = append(attempts, s.Attempt)
		}
	}
	return len(attempts)
}

func (p *planner) only(nodes []string, keep func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return !keep(n) })
}

// gone describes which of the deployment's nodes are unavailable.
func (p *planner) gone(d *fsm.Deployment) string {
	var away, engines []string
	for _, id := range append([]string{d.Builder}, d.Targets...) {
		switch {
		case slices.Contains(away, id) || slices.Contains(engines, id):
		case !p.ready(id):
			away = append(away, id)
		case !p.canContinue(d, id):
			engines = append(engines, id)
		}
	}
	slices.Sort(away)
	slices.Sort(engines)
	if len(engines) > 0 {
		return fmt.Sprintf("Docker engine not responding: %v", engines)
	}
	return fmt.Sprintf("unreachable: %v", away)
}

// planSteps retries or fails the steps of the current phase that failed, timed out or stopped sending heartbeats.
func (p *planner) planSteps(d *fsm.Deployment) {
	for i := range d.Steps {
		step := &d.Steps[i]
		if step.Phase != d.Phase {
			continue
		}
		var failure *fsm.Failure
		switch step.State {
		case fsm.StepFailed:
			if failure = p.retryAfter(d, step); failure == nil {
				continue
			}
		case fsm.StepPending:
			if failure = p.overdue(d, step); failure == nil {
				continue
			}
			if p.attempts(d, step) < p.settings.MaxAttempts && p.ready(step.Node) && failure.Code == errs.Stuck {
				p.emit(fsm.DeploymentRetry{ID: d.ID, Phase: d.Phase, Node: step.Node, Attempt: step.Attempt, Reason: failure.Message,
					Code: failure.Code})
				continue
			}
		default:
			continue
		}
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
		return
	}
}

// retryAfter orders another attempt once the backoff is over; the delay doubles with each attempt, up to a minute. It
// waits while the node's engine is down. It returns a failure if the step cannot be retried. That is also the case
// if the node or its engine has been down for the stuck timeout and no other node can take over.
func (p *planner) retryAfter(d *fsm.Deployment, step *fsm.Step) *fsm.Failure {
	wait := backoff.Exponential(p.settings.RetryBackoff.Std(), step.Attempt, time.Minute)
	since := p.o.InStep[StepID{d.ID, step.Phase, step.Node, step.Attempt, step.State}]
	switch {
	case !step.Failure.Transient:
		return step.Failure
	case p.attempts(d, step) >= p.settings.MaxAttempts:
		if p.o.Outages[stepOf(d, step)].Unclear {
			return nil // the next poll shows whether this attempt counts
		}
		return step.Failure
	case since < wait:
	case p.ready(step.Node) && p.waitsForEngine(step):
		if since >= p.settings.StuckAfter(d.Phase).Std() {
			return step.Failure
		}
	case p.ready(step.Node):
		p.emit(fsm.DeploymentRetry{ID: d.ID, Phase: d.Phase, Node: step.Node, Attempt: step.Attempt,
			Reason: p.follows(d, step)})
	case since >= p.settings.StuckAfter(d.Phase).Std():
		return &fsm.Failure{Phase: d.Phase, Node: step.Node, Code: errs.NodeLost,
			Message: fmt.Sprintf("node %s is lost and no other node can take over; its attempt %d had failed: %s", step.Node, step.Attempt, step.Failure.Message),
			Hint:    "redeploy when the node is back or another node is available"}
	}
	return nil
}

// overdue returns a failure if a pending step has timed out or is stuck, and nil otherwise.
func (p *planner) overdue(d *fsm.Deployment, step *fsm.Step) *fsm.Failure {
	idle, stuck := p.o.Idle[d.ID], p.settings.StuckAfter(d.Phase).Std()
	inStep := p.o.InStep[StepID{d.ID, step.Phase, step.Node, step.Attempt, step.State}]
	if deadline := p.settings.Deadlines[d.Phase].Std(); deadline > 0 && inStep >= deadline+stuck {
		return &fsm.Failure{Phase: d.Phase, Node: step.Node, Code: errs.Deadline,
			Message: fmt.Sprintf("%s on node %s took longer than %s", d.Phase, step.Node, deadline),
			Hint:    "increase the phase's timeout: kontiki settings set deadlines.<phase>=<duration>"}
	}
	if idle < stuck || inStep < stuck {
		return nil
	}
	return &fsm.Failure{Phase: d.Phase, Node: step.Node, Code: errs.Stuck,
		Message: fmt.Sprintf("stuck: no progress or heartbeat from node %s for %s", step.Node, stuck),
		Hint:    "check the node's log"}
}

// pickBuilder chooses a builder with a free build slot, or returns "" if there is none. It prefers a node that has the
// source or will run the image, then the lowest load, then the first name.
func (p *planner) pickBuilder(d *fsm.Deployment, targets []string) string {
	var held []string
	if d.IsImage() {
		held = targets
	} else if b := p.s.Blob(d.Source.Digest); b != nil {
		held = b.Nodes
	}
	room := p.withRoom(d)
	if len(room) == 0 {
		return ""
	}
	placement.Rank(room, placement.In(held), func(n *fsm.Node) uint64 { return uint64(p.load[n.ID]) })
	return room[0].ID
}

// withRoom returns the builders with a free build slot.
func (p *planner) withRoom(d *fsm.Deployment) []*fsm.Node {
	return slices.DeleteFunc(p.scheduler().Builders(d), func(n *fsm.Node) bool { return p.load[n.ID] >= p.settings.Builds })
}
