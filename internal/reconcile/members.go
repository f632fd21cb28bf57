package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
)

// The reconciler does not choose the nodes of a replicated database. It keeps a container on the node of each member of the group.

// polled reports whether the leader polls a node and repairs its containers. A leaving node's member may be needed for a long time.
func polled(s *fsm.State, n *fsm.Node) bool {
	if n == nil || n.State != fsm.NodeLeaving {
		return n != nil && n.State == fsm.NodeReady
	}
	return slices.ContainsFunc(slices.Collect(s.DatabaseGroups()), func(g *fsm.DatabaseGroup) bool { return g.Holds(n) })
}

// placeMembers starts the missing containers of a live workload's members, and retires those on other nodes.
func (p *planner) placeMembers(d *fsm.Deployment, g *fsm.DatabaseGroup) {
	for _, n := range p.nodes {
		switch m := g.MemberOn(n.ID); {
		case n.State != fsm.NodeReady && !g.Holds(n) || p.repairing(n.ID, d.ID):
		case m != nil && !d.Serves(n.ID) && n.Runs(d):
			p.start(d, n.ID, "the node has member "+m.Name+" of the database")
		case m == nil && d.Serves(n.ID) && p.servedElsewhere(d, n.ID):
			p.retire(d, n.ID, "the node has no member of the database", nil)
		}
	}
}

// dropAbsentMembers lets the update of a database continue without the members that cannot take part. It reports whether it
// changed the deployment's targets, or failed it.
func (p *planner) dropAbsentMembers(d *fsm.Deployment) bool {
	g := p.s.GroupOf(d)
	if g == nil || d.RoleIn(d.Phase) != fsm.RoleTarget {
		return false
	}
	for _, m := range g.Members {
		// The new container may be the cause, so the other members must not get it.
		if live := p.s.ActiveFor(d); m.State == fsm.MemberDiscarded && slices.Contains(d.Targets, m.Node) && live != nil && live.Live() {
			p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Phase: d.Phase, Node: m.Node, Code: errs.Unhealthy,
				Message: fmt.Sprintf("member %s on node %s failed during the update: %s", m.Name, m.Node, m.Reason),
				Hint:    "check the database's output with kontiki logs, and deploy again once the member has been rebuilt"}})
			return true
		}
	}
	targets := p.only(d.Targets, func(node string) bool {
		m := g.MemberOn(node)
		return m != nil && m.State != fsm.MemberDiscarded && p.canContinue(d, node)
	})
	reason, live := "a member of the database is unavailable", p.s.ActiveFor(d)
	starts := live != nil && live.Stopped
	lost := starts && g.Synchronous && !slices.ContainsFunc(p.s.Copies(g), func(m fsm.DatabaseMember) bool { return m.Name == g.Primary })
	switch primary := g.PrimaryNode(); {
	case lost: // a standby takes over
		targets, reason = p.only(targets, func(node string) bool { return node != primary }), "the database's primary has lost its data"
	case starts && !slices.Contains(d.Targets, primary) && p.ready(primary) && p.o.Hosts[primary].Engine == "":
		// No other container runs a stopped database's primary, and the standbys may be waiting for it.
		targets, reason = slices.Sorted(slices.Values(append(targets, primary))), "the node of the database's primary has returned"
	case p.s.UpdatesInTurn(d) && len(targets) > 0:
		if node := p.neededMember(d, g, targets); node != "" {
			targets, reason = slices.Sorted(slices.Values(append(targets, node))), "the database needs its member on node "+node
		}
	}
	if i := slices.IndexFunc(targets, func(node string) bool { return p.blocksStart(d, g, node) }); i >= 0 && len(targets) == fsm.DatabaseGroupSize {
		targets = slices.Delete(targets, i, i+1)
	}
	if failure := p.tooFewMembers(d, g, targets, lost); starts && g.Synchronous && failure != nil {
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
		return true
	}
	if len(targets) == 0 || slices.Equal(targets, d.Targets) {
		return false
	}
	p.emit(fsm.DeploymentAssign{ID: d.ID, Phase: d.Phase, Builder: targets[0], Targets: targets, Reason: reason})
	return true
}

// neededMember returns the node of a member that an update has left out, but cannot finish without: the primary, or a standby if only one
// member is left. Its container may have stopped, and is not repaired during the update. It returns "" if there is none, or if its node is down.
func (p *planner) neededMember(d *fsm.Deployment, g *fsm.DatabaseGroup, targets []string) string {
	for _, m := range g.Members {
		needed := m.State == fsm.MemberEligible && (m.Name == g.Primary || len(targets) == 1)
		if needed && !slices.Contains(d.Targets, m.Node) && p.ready(m.Node) && p.o.Hosts[m.Node].Engine == "" {
			return m.Node
		}
	}
	return ""
}

// tooFewMembers returns why a stopped database with synchronous commits cannot start on the targets, or nil. lost is set if its
// primary has no data.
func (p *planner) tooFewMembers(d *fsm.Deployment, g *fsm.DatabaseGroup, targets []string, lost bool) *fsm.Failure {
	left := targets
	if !slices.Contains(targets, g.PrimaryNode()) { // no standby can rejoin without the primary
		left = p.only(targets, func(node string) bool { return g.MemberOn(node).State == fsm.MemberEligible })
	}
	if len(left) == 0 && (lost || len(targets) > 0) {
		return &fsm.Failure{Phase: d.Phase, Code: errs.Unhealthy, Message: d.DisplayName() + " cannot start: no member with its data is available",
			Hint: "start a node that has its data. If there is none, remove any lost nodes, and run the restore command that `kontiki volume list " + g.Project + "` prints"}
	}
	if len(left) != 1 || isDone(d, left[0]) {
		return nil
	}
	step := d.Step(d.Phase, left[0])
	if len(targets) > 1 && step != nil && step.State == fsm.StepPending && p.o.InStep[StepID{d.ID, step.Phase, left[0], step.Attempt, step.State}] < p.settings.NodeLost.Std() {
		return nil // the last standby may yet report that its volume is empty too
	}
	return &fsm.Failure{Phase: d.Phase, Code: errs.Unhealthy,
		Message: fmt.Sprintf("%s cannot start: it requires two members, and only the one on node %s is left", d.DisplayName(), left[0]),
		Hint:    fmt.Sprintf("start the node of another eligible member. If there is none, run `kontiki db promote %s %s --accept-loss`, and start the database again", g.Project, g.Service)}
}

// isDone reports whether a node has completed the deployment's current phase.
func isDone(d *fsm.Deployment, node string) bool {
	step := d.Step(d.Phase, node)
	return step != nil && step.State == fsm.StepDone
}

// blocksStart reports whether a stopped database's standby has failed to start, or keeps the others waiting although they accept writes.
// The primary is never skipped, because only it runs the service's own health check.
func (p *planner) blocksStart(d *fsm.Deployment, g *fsm.DatabaseGroup, node string) bool {
	step := d.Step(d.Phase, node)
	if live := p.s.ActiveFor(d); live == nil || !live.Stopped || step == nil || step.State == fsm.StepDone || node == g.PrimaryNode() {
		return false
	}
	if step.State == fsm.StepFailed {
		return !step.Failure.Transient || p.attempts(d, step) >= p.settings.MaxAttempts
	}
	waiting := p.only(d.Targets, func(other string) bool { return !isDone(d, other) })
	slow := p.o.InStep[StepID{d.ID, step.Phase, node, step.Attempt, step.State}] >= p.settings.NodeLost.Std()
	// A member that is not eligible may be rewinding, which must not be interrupted.
	return d.Phase == fsm.PhaseCopyingFiles && slow && len(waiting) == 1 && g.MemberOn(node).State == fsm.MemberEligible
}

// groupHealth returns the health of a replicated database: whether it accepts writes, and whether it tolerates the loss of a node.
func (p *planner) groupHealth(d *fsm.Deployment, g *fsm.DatabaseGroup, instances []fsm.Instance) (fsm.HealthStatus, string) {
	if g.Routed() == nil && g.Phase == fsm.GroupAdopting {
		return fsm.HealthStarting, "the primary is starting"
	}
	if g.Routed() == nil {
		return fsm.HealthUnhealthy, "no primary: " + g.Reason
	}
	var primary fsm.Condition
	standbys, problem := 0, ""
	for _, m := range g.Members {
		c := fsm.Condition{Status: fsm.HealthStarting, Reason: "the container is starting"}
		if i := slices.IndexFunc(instances, func(i fsm.Instance) bool { return i.Node == m.Node }); i >= 0 {
			c = instances[i].Condition
		}
		switch n := p.node(m.Node); {
		case n == nil:
			c = fsm.Condition{Status: fsm.HealthUnhealthy, Reason: "the node was removed"}
		case n.State == fsm.NodeLost:
			c = fsm.Condition{Status: fsm.HealthUnknown, Reason: "the node is lost"}
		case p.unobservable(m.Node) != "":
			c = fsm.Condition{Status: fsm.HealthUnknown, Reason: p.unobservable(m.Node)}
		case c.Status.Serving() && p.o.Interrupted[InstanceID{m.Node, d.ID}] && p.displaced(d):
			c = fsm.Condition{Status: fsm.HealthStarting, Reason: "not running, and an update is in progress"}
			// An outage ends the order of the update. A new container that fails on a standby must not reach the primary that way.
			if w, _ := p.s.MemberContainer(g, m.Node); m.Name != g.Primary && w != nil && w.Status == fsm.StatusRunning && !w.Serves(m.Node) {
				c.Status = fsm.HealthDegraded
			}
		case c.Status == fsm.HealthHealthy && m.State != fsm.MemberEligible:
			c = fsm.Condition{Status: fsm.HealthDegraded, Reason: string(m.State)}
		}
		if m.Name == g.Primary {
			primary = c
		} else if c.Status.Serving() {
			standbys++
		}
		if c.Status != fsm.HealthHealthy {
			problem = cmp.Or(problem, fmt.Sprintf("member %s on %s: %s", m.Name, m.Node, c.Reason))
		}
	}
	switch {
	case !primary.Status.Serving():
		return primary.Status, "the primary on " + g.PrimaryNode() + ": " + primary.Reason
	case g.Synchronous && standbys == 0:
		return fsm.HealthUnhealthy, "writes are blocked until a standby returns; " + problem
	case len(g.Members) < fsm.DatabaseGroupSize:
		return fsm.HealthDegraded, fmt.Sprintf("not protected yet: %d of %d members", len(g.Members), fsm.DatabaseGroupSize)
	case g.Phase == fsm.GroupUnprotected:
		return fsm.HealthDegraded, "not protected yet; " + problem
	case problem != "":
		return fsm.HealthDegraded, problem
	}
	return fsm.HealthHealthy, ""
}

// databaseNeeds reports whether a leaving node has the primary of a running database, a member of one that is being deployed, or a copy
// of one that has fewer than two working copies elsewhere.
func (p *planner) databaseNeeds(node string) bool {
	for g := range p.s.DatabaseGroups() {
		m := g.MemberOn(node)
		if m == nil || m.State != fsm.MemberEligible {
			continue
		}
		w, next := p.s.GroupWorkloads(g)
		live := w != nil && w.Live()
		working := slices.DeleteFunc(p.s.Copies(g), func(other fsm.DatabaseMember) bool {
			healthy := func(i fsm.Instance) bool { return i.Node == other.Node && i.Status == fsm.HealthHealthy }
			return !p.ready(other.Node) || p.unobservable(other.Node) != "" || live && !slices.ContainsFunc(w.Instances, healthy)
		})
		if len(working) < fsm.DatabaseGroupSize-1 || next != nil || live && m.Name == g.Primary {
			return true
		}
	}
	return false
}
