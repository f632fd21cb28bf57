package reconcile

import (
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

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

// planNodes commits changes in node reachability. The rest of the plan uses the new node states without waiting for the
// commit.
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

// reassign replaces the unavailable nodes of the current phase and reports whether it did. A builder is replaced
// immediately. An unavailable target node is dropped if other targets remain, and catches up when it returns. If no
// target remains, new targets are chosen. After MaxAttempts reassignments the deployment fails, because the deployment
// itself may be crashing the nodes one after another.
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
			targets = nil // choose new targets: none of the remaining ones has the volume data
		}
	}
	if times := handovers(d); times >= p.settings.MaxAttempts && (d.RoleIn(d.Phase) == fsm.RoleBuilder || len(targets) == 0) {
		last := d.Builder
		if d.RoleIn(d.Phase) == fsm.RoleTarget {
			last = d.Targets[0]
		}
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Phase: d.Phase, Node: last, Code: errs.NodeLost,
			Message: fmt.Sprintf("%s failed: each node that ran it was lost (%s), and it was rescheduled as often as max_attempts allows (%d)", d.Phase, p.describeUnavailable(d), times),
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
		// The builder has finished and was then removed from the cluster. The command must name a member, so use a
		// target.
		builder = targets[0]
	}
	p.load[builder]++
	if d.RoleIn(d.Phase) == fsm.RoleTarget {
		p.scheduler().Reserve(d, p.only(targets, func(n string) bool { return !slices.Contains(d.Targets, n) })...)
	}
	p.emit(fsm.DeploymentAssign{ID: d.ID, Phase: d.Phase, Builder: builder, Targets: targets, Reason: p.describeUnavailable(d)})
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

// describeUnavailable describes which of the deployment's nodes are unavailable.
func (p *planner) describeUnavailable(d *fsm.Deployment) string {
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

// counts reports whether the node's instances count as replicas. They do not count if the node is lost, leaving or
// draining, or if its Docker engine has been down for the node-lost timeout.
func (p *planner) counts(n *fsm.Node) bool {
	return placement.Retained(n) && n.Drain == "" && !p.o.Hosts[n.ID].EngineDownFor(p.settings.NodeLost.Std())
}

// keeps reports whether the deployment's instance on the node counts as a replica.
func (p *planner) keeps(d *fsm.Deployment, n *fsm.Node) bool {
	return n != nil && (p.counts(n) && placement.Fits(d, n) && !p.cannotStart(d, n.ID) || p.stays(d, n))
}

// cannotStart reports whether the node keeps failing to start its stateless instance of the deployment. The instance stays
// assigned, and its repair pending; once that succeeds, planBalance retires the surplus replica. A new leader waits for the
// node's report, which may list a database in the container.
func (p *planner) cannotStart(d *fsm.Deployment, node string) bool {
	attempts := func(kind fsm.RepairKind) int { return p.orders().orders[order{node, kind, d.ID, ""}] }
	return max(attempts(fsm.RepairPlace), attempts(fsm.RepairRestart)) > manyAttempts && p.o.Complete[node] != nil && p.scheduler().CannotStart(d, node)
}

// stays reports whether the deployment's instance stays on the node even if that is drained.
func (p *planner) stays(d *fsm.Deployment, n *fsm.Node) bool {
	return placement.Pinned(d, n) || n.Drain != "" && placement.Anchor(p.s, d, n) != nil
}

// planImmovable checks a running service that cannot be reassigned. The service fails when its node is lost or removed;
// until then the service's steps may be retried.
func (p *planner) planImmovable(d *fsm.Deployment) {
	for _, id := range d.Targets {
		if placement.Retained(p.node(id)) || p.s.GroupOf(d).Holds(p.node(id)) || d.OneShot && d.WaitingFor != "" {
			continue
		}
		why, hint := "the node stores the service's volumes", p.recoveryHint(d, id)
		if d.OneShot {
			why, hint = "the service may still be running on that node", fsm.TaskLockHint(id)
		}
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Phase: d.Phase, Node: id, Code: errs.NodeLost,
			Message: fmt.Sprintf("node %s is lost or being removed, and the service cannot move: %s", id, why), Hint: hint}})
		return
	}
	p.planSteps(d)
}
