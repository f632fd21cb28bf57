package reconcile

import (
	"fmt"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// Plan gives the commands that bring the cluster nearer to what it should be. Equal input gives equal output, and when
// the commands have been applied the same observation gives none of them again.
func Plan(s *fsm.State, o Observation) []fsm.Body { return plan(s, o).out }

// plan makes a planner that has planned.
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
	if o.Scope == nil || p.toldOfZombies() {
		r.strangers = true
		p.planRetention(r)
		p.planBlobs(r)
		p.planZombies(r)
	}
	r.flush()
	return p
}

// toldOfZombies reports whether a node has just named one.
func (p *planner) toldOfZombies() bool {
	for _, r := range p.o.Inventories {
		if len(r.Zombies) > 0 {
			return true
		}
	}
	return false
}

// Targets gives the nodes a new deployment of the project with the spec would run on now, sorted; image says that it
// runs containers. Before its source is looked at nobody may know, and what it comes to is decided then.
func Targets(s *fsm.State, project string, spec fsm.Spec, image bool) []string {
	p := &planner{s: s}
	for n := range s.Nodes() {
		p.nodes = append(p.nodes, n)
	}
	d := &fsm.Deployment{Project: project, Spec: spec}
	if image {
		d.Source.Type = fsm.SourceImage
	}
	return p.pickTargets(d)
}

type planner struct {
	s        *fsm.State
	o        Observation
	settings fsm.Settings
	nodes    []*fsm.Node
	load     map[string]int // deployments being built, by builder, with those being started
	index
	out    []fsm.Body
	braked []fsm.RepairOrder // removals that wait for an operator
}

func (p *planner) emit(b fsm.Body) { p.out = append(p.out, b) }

// stateOf gives the state of a node by its silence.
func (p *planner) stateOf(n *fsm.Node) (fsm.NodeState, string) {
	silent, known := p.o.Silent[n.ID]
	switch {
	case n.State == fsm.NodeLeaving:
		return n.State, n.Reason // that it is away lets it go, and does not bring it back
	case !known && n.State == fsm.NodeReady:
		return fsm.NodeAway, "it is not in contact yet"
	case !known:
		return n.State, n.Reason
	case silent >= p.settings.NodeLost.Std():
		return fsm.NodeLost, fmt.Sprintf("no contact for %s", p.settings.NodeLost.Std())
	case silent >= p.settings.NodeAway.Std():
		if n.State == fsm.NodeLost {
			return fsm.NodeLost, n.Reason // a new leader counts anew; lost stays lost until there is contact
		}
		return fsm.NodeAway, fmt.Sprintf("no contact for %s", p.settings.NodeAway.Std())
	case silent > 0:
		return n.State, n.Reason
	}
	return fsm.NodeReady, "in contact"
}

// planNodes commits changes of contact; what follows in this plan goes by the new state already.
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

// planRunning looks at every running deployment: who works on it, what failed, what is stuck.
func (p *planner) planRunning() {
	for d := range p.s.DeploymentsIn(fsm.StatusRunning) {
		if failure := p.lacking(d); failure != nil {
			p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
			continue
		}
		if d.RoleIn(d.Phase) == fsm.RoleBuilder {
			p.load[d.Builder]++ // once it has built, a deployment takes no builder's room
		}
		if !p.reassign(d) {
			p.planSteps(d)
		}
	}
}

// reassign replaces participants of the phase at hand that are gone and reports whether it did. A builder hands over at
// once. Targets are left out while others remain (they get the release when they are back), replaced when none does. What
// has taken as many nodes as there may be attempts fails: it may be what ends them, and would end every node in turn.
func (p *planner) reassign(d *fsm.Deployment) bool {
	builder, targets := d.Builder, d.Targets
	switch d.RoleIn(d.Phase) {
	case fsm.RoleBuilder:
		if p.able(d, builder) {
			return false
		}
		builder = p.pickBuilder(d, targets)
		targets = p.only(targets, func(n string) bool { return p.node(n) != nil })
	case fsm.RoleTarget:
		targets = p.only(targets, func(n string) bool { return p.able(d, n) })
		if len(targets) == len(d.Targets) {
			return false
		}
		if p.s.Parted(d, targets...) {
			targets = nil // who is left would go on with empty volumes
		}
	}
	if times := handovers(d); times >= p.settings.MaxAttempts && (d.RoleIn(d.Phase) == fsm.RoleBuilder || len(targets) == 0) {
		last := d.Builder
		if d.RoleIn(d.Phase) == fsm.RoleTarget {
			last = d.Targets[0]
		}
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Phase: d.Phase, Node: last, Code: errs.NodeLost,
			Message: fmt.Sprintf("%s failed: the cluster gave it to other nodes %d times, and they were lost again: %s", d.Phase, times, p.gone(d)),
			Hint:    "look at the logs of those nodes: the deployment itself may crash them"}})
		return true
	}
	if len(targets) == 0 {
		targets = p.pickTargets(d)
	}
	if failure := p.bereft(d); failure != nil && len(targets) == 0 {
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
		return true
	}
	if builder == "" || len(targets) == 0 {
		return false // nobody is there to take over: wait for somebody
	}
	if p.node(builder) == nil {
		builder = targets[0] // the builder has done its part and was removed since; the name must be a member's
	}
	p.load[builder]++
	p.emit(fsm.DeploymentAssign{ID: d.ID, Phase: d.Phase, Builder: builder, Targets: targets, Reason: p.gone(d)})
	return true
}

// handovers counts how often nodes have been taken out of the phase at hand.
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

// gone says in words which participants are not there.
func (p *planner) gone(d *fsm.Deployment) string {
	var away, engines []string
	for _, id := range append([]string{d.Builder}, d.Targets...) {
		switch {
		case slices.Contains(away, id) || slices.Contains(engines, id):
		case !p.ready(id):
			away = append(away, id)
		case !p.able(d, id):
			engines = append(engines, id)
		}
	}
	slices.Sort(away)
	slices.Sort(engines)
	if len(engines) > 0 {
		return fmt.Sprintf("no engine that answers: %v", engines)
	}
	return fmt.Sprintf("not in contact: %v", away)
}

// planSteps retries or gives up the steps of the phase at hand that failed, took too long or went silent.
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

// retryAfter orders another attempt once the back-off is over; it doubles with each attempt, up to a minute. While the
// node's engine is away it waits for that. It says why there can be none when the node or its engine has been gone for as long as a
// step may be silent, and nobody could take over.
func (p *planner) retryAfter(d *fsm.Deployment, step *fsm.Step) *fsm.Failure {
	wait := backoff.Doubled(p.settings.RetryBackoff.Std(), step.Attempt, time.Minute)
	since := p.o.InStep[StepID{d.ID, step.Phase, step.Node, step.Attempt, step.State}]
	switch {
	case !step.Failure.Transient:
		return step.Failure
	case p.attempts(d, step) >= p.settings.MaxAttempts:
		if p.o.Outages[stepOf(d, step)].Unclear {
			return nil // whether this attempt counts is known in a moment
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
			Hint:    "deploy again when the node is back, or when another node can run it"}
	}
	return nil
}

// overdue says why a pending step must not go on as it is, nil when it may.
func (p *planner) overdue(d *fsm.Deployment, step *fsm.Step) *fsm.Failure {
	idle, stuck := p.o.Idle[d.ID], p.settings.StuckAfter(d.Phase).Std()
	inStep := p.o.InStep[StepID{d.ID, step.Phase, step.Node, step.Attempt, step.State}]
	if deadline := p.settings.Deadlines[d.Phase].Std(); deadline > 0 && inStep >= deadline+stuck {
		return &fsm.Failure{Phase: d.Phase, Node: step.Node, Code: errs.Deadline,
			Message: fmt.Sprintf("%s on node %s took longer than %s", d.Phase, step.Node, deadline),
			Hint:    "give the phase more time: kontiki settings set deadlines.<phase>=<duration>"}
	}
	if idle < stuck || inStep < stuck {
		return nil
	}
	return &fsm.Failure{Phase: d.Phase, Node: step.Node, Code: errs.Stuck,
		Message: fmt.Sprintf("stuck: no progress or heartbeat from node %s for %s", step.Node, stuck),
		Hint:    "look at the node's log"}
}

// pickBuilder chooses one of the builders with room for another build: one that holds the source, or is to run the
// image, then the least loaded, then by name. "" when there is none.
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
	Rank(room, In(held), func(n *fsm.Node) uint64 { return uint64(p.load[n.ID]) })
	return room[0].ID
}

// withRoom gives the builders with room for another build.
func (p *planner) withRoom(d *fsm.Deployment) []*fsm.Node {
	return slices.DeleteFunc(p.builders(d), func(n *fsm.Node) bool { return p.load[n.ID] >= p.settings.Builds })
}

// pickTargets chooses the ready nodes a deployment is to run on, sorted, as many as it wants replicas: those that have its
// volumes, or serve the project now, stay, then others in an order that spreads projects over the nodes. There are none while
// all that have its volumes are away.
func (p *planner) pickTargets(d *fsm.Deployment) []string {
	stay := p.s.VolumeNodes(d)
	if active := p.s.ActiveOf(p.s.Project(d.Project)); active != nil && len(stay) == 0 {
		for _, i := range active.Instances {
			stay = append(stay, i.Node)
		}
	}
	ready := slices.DeleteFunc(slices.Clone(p.nodes), func(n *fsm.Node) bool { return !p.takes(n) || !fits(d, n) })
	Rank(ready, In(stay), turnOf(d.Project))
	targets := idsOf(ready[:min(len(ready), wants(d, len(ready)))])
	slices.Sort(targets)
	if p.s.Parted(d, targets...) {
		return nil
	}
	return targets
}
