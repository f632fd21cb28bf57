package reconcile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// planHealth commits the health status of live deployments and their instances where it has changed. An instance without a new
// report keeps its status.
func (p *planner) planHealth() {
	held := p.reportedInstances()
	for _, d := range p.examined() {
		after := slices.Clone(d.Instances)
		if d.Health.Finished() { // final: it needs no observation, and does not run again on another node
			for i := range after {
				after[i].Status, after[i].Reason = fsm.HealthHealthy, fsm.ReasonFinished
			}
		} else if p.s.GroupOf(d) == nil || !p.displaced(d) { // the members' status determines the order of an update, so it stays as it is
			for i := range after {
				if !p.s.AwaitsRevertTurn(d, after[i].Node) { // as during the update, the member runs in another container
					p.updateInstance(d, &after[i], held[InstanceID{after[i].Node, d.ID}])
				}
			}
			p.markStopped(d, after)
			p.requireObservation(after)
		}
		note := fsm.HealthNote{Deployment: d.ID}
		for i, x := range after {
			was := d.Instances[i]
			reverted := was.Run != fsm.ContainerRun{} && p.s.PendingRevert(d, x.Node) != nil
			if reverted { // a new leader must not count the next container either; see trackReverts
				x.Run = fsm.ContainerRun{}
			}
			if reverted || x.Status != was.Status || x.Reason != was.Reason || x.Restarts != was.Restarts {
				note.Instances = append(note.Instances, fsm.InstanceNote{Node: x.Node, Status: x.Status, Reason: x.Reason, Restarts: x.Restarts, Run: x.Run})
			}
		}
		note.Status, note.Reason = overall(after, p.desired(d))
		if g := p.s.GroupOf(d); g != nil {
			note.Status, note.Reason = p.groupHealth(d, g, after)
			note.Reason = errs.ClipTo(errs.Line(note.Reason), 900)
		}
		if d.Health.Finished() || len(after) > 0 && !slices.ContainsFunc(after, func(x fsm.Instance) bool { return !x.Finished() }) {
			note.Status, note.Reason = fsm.HealthHealthy, fsm.ReasonFinished
		}
		was := p.s.HealthOf(d)
		if len(note.Instances) > 0 || d.Status == fsm.StatusActive && (note.Status != was.Status || note.Reason != was.Reason) {
			p.emit(note)
		}
	}
}

// markStopped marks the instances of the active deployment that are not running while a new deployment displaces them.
func (p *planner) markStopped(d *fsm.Deployment, instances []fsm.Instance) {
	for _, next := range p.running()[d.Project] {
		if d.Status != fsm.StatusActive || next.Preview || !p.displaces(next, d) {
			continue
		}
		// The old container runs during part of copying_files, for example while the node fetches the image.
		replaced := next.Phase.Order() > fsm.PhaseCopyingFiles.Order()
		for i := range instances {
			x := &instances[i]
			switch n := p.node(x.Node); {
			case n == nil || n.State == fsm.NodeLost:
			case !(replaced && next.Serves(x.Node) || x.Status != fsm.HealthUnhealthy && p.o.Interrupted[InstanceID{x.Node, d.ID}]):
			case p.unobservable(x.Node) != "":
				x.Status, x.Reason = fsm.HealthUnknown, p.unobservable(x.Node)
			case next.Service == d.Service && next.StandsIn() && p.clientsReach(next, d) && !p.o.Interrupted[InstanceID{x.Node, d.ID}]:
				x.Status, x.Reason = fsm.HealthHealthy, ""
			default:
				x.Status, x.Reason = fsm.HealthStarting, fmt.Sprintf("not running while deployment #%d replaces it", next.Number)
			}
		}
	}
}

// clientsReach reports whether all clients of a live service reach the replacement that stands in for it. Other services and
// published ports do; routes and TLS passthrough reach no replacement before it is live.
func (p *planner) clientsReach(next, live *fsm.Deployment) bool {
	dropped := func(port fsm.PublishedPort) bool {
		return !slices.ContainsFunc(next.Spec.Network.Ports, func(kept fsm.PublishedPort) bool { return kept.Port == port.Port && kept.Protocol == port.Protocol })
	}
	m := p.s.Owner(live).Member(live.Service)
	return m != nil && len(m.Routes) == 0 && !m.Passthrough.Enabled() && !slices.ContainsFunc(live.Spec.Network.Ports, dropped)
}

// requireObservation sets the health of the serving instances to unknown if the leader cannot observe any of them.
// While at least one instance can be observed, requests succeed, and a short outage of another node is not worth a log
// entry for each of its deployments.
func (p *planner) requireObservation(instances []fsm.Instance) {
	if slices.ContainsFunc(instances, func(x fsm.Instance) bool { return x.Status.Serving() && p.unobservable(x.Node) == "" }) {
		return
	}
	for i := range instances {
		if x := &instances[i]; x.Status.Serving() {
			x.Status, x.Reason = fsm.HealthUnknown, p.unobservable(x.Node)
		}
	}
}

// unobservable returns why a node's instances cannot be observed, or "" if they can.
func (p *planner) unobservable(node string) string {
	switch n := p.node(node); {
	case n != nil && n.State == fsm.NodeAway:
		return "node " + node + " is unreachable"
	case p.o.Unanswered[node]:
		return "node " + node + " is not reporting its status"
	case p.o.Hosts[node].Engine != "":
		return "the Docker engine of node " + node + " is not responding"
	}
	return ""
}

// reportedInstances returns the nodes' latest reports, indexed by instance.
func (p *planner) reportedInstances() map[InstanceID]*inventory.Holding {
	if p.held != nil {
		return p.held
	}
	size := 0
	for _, r := range p.o.Inventories {
		size += len(r.Holdings)
	}
	p.held = make(map[InstanceID]*inventory.Holding, size)
	for node, r := range p.o.Inventories {
		for i := range r.Holdings {
			p.held[InstanceID{node, r.Holdings[i].Deployment}] = &r.Holdings[i]
		}
	}
	return p.held
}

// examined returns the live deployments whose status may have changed, in a deterministic order.
func (p *planner) examined() []*fsm.Deployment {
	if p.changed == nil {
		p.changed = p.examine()
	}
	return p.changed
}

func (p *planner) examine() []*fsm.Deployment {
	engine := func(r inventory.Report) bool { return r.Engine != "" }
	if p.o.Scope == nil || slices.ContainsFunc(slices.Collect(maps.Values(p.o.Inventories)), engine) {
		return slices.Concat(p.actives(), p.ownHostOnly())
	}
	out, found := []*fsm.Deployment{}, make(map[string]bool, len(p.o.Scope))
	add := func(d *fsm.Deployment) {
		if d != nil && p.live(d) && !found[d.ID] {
			found[d.ID] = true
			out = append(out, d)
		}
	}
	for id := range p.reportedInstances() {
		if !found[id.Deployment] {
			add(p.s.Deployment(id.Deployment))
		}
	}
	for project := range p.o.Scope {
		for _, d := range p.active(project) {
			add(d)
		}
	}
	if len(p.o.Inventories) > 0 { // displaced deployments usually have no holdings
		for project := range p.running() {
			for _, d := range p.active(project) {
				if p.displaced(d) {
					add(d)
				}
			}
		}
	}
	slices.SortFunc(out, func(a, b *fsm.Deployment) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// updateInstance sets the instance's current health status.
func (p *planner) updateInstance(d *fsm.Deployment, x *fsm.Instance, h *inventory.Holding) {
	n := p.node(x.Node)
	if n != nil && placement.Pinned(d, n) && p.s.GroupOf(d) == nil {
		if words, status := p.engineProblem(n); words != "" { // the instance is pinned by its volumes, so no other node can take over
			x.Status, x.Reason = status, fmt.Sprintf("node %s stores the volumes, but %s: %s", x.Node, words, p.recoveryHint(d, x.Node))
			return
		}
	}
	failures := 0
	for _, f := range p.o.Failures[InstanceID{x.Node, d.ID}] {
		failures = max(failures, f.Count)
	}
	switch {
	case n == nil || n.State == fsm.NodeLost:
		x.Status, x.Reason = fsm.HealthUnknown, "node "+x.Node+" is lost"
	case n.Engine == fsm.EngineEmbedded && d.IsImage():
		x.Status, x.Reason = fsm.HealthUnhealthy, "node "+x.Node+" was started without Docker"
	case h != nil && h.Project == d.Project:
		v := assess(h)
		x.Status, x.Reason = v.status, v.reasonText(d, h, p.o.Inventories[x.Node].Deep)
		if outage := outageOf(h); outage != "" && x.Status.Serving() {
			x.Status, x.Reason = fsm.HealthDegraded, errs.Line(outage)
		}
		if h.Container != nil {
			counted := p.o.Restarts[InstanceID{x.Node, d.ID}]
			x.Restarts = max(x.Restarts, counted.Total, runOf(h.Container).Restarts)
			if p.s.Has(feature.RestartCounts) {
				x.Run = counted.Run
			}
		}
	case p.o.Inventories[x.Node].Engine != "" && d.IsImage():
		x.Status, x.Reason = fsm.HealthUnknown, errs.Line("the Docker engine of node "+x.Node+" is not responding: "+p.o.Inventories[x.Node].Engine)
		return
	case x.Status == "":
		x.Status, x.Reason = fsm.HealthUnknown, "not checked yet"
	case x.Status.Serving():
		if failed := p.failedStandIn(d, x); failed != nil {
			x.Status, x.Reason = fsm.HealthStarting, fmt.Sprintf("%s#%d did not go live", reasonRestarting, failed.Number)
		}
	}
	if failures >= crashLoopFailures && x.Status != fsm.HealthUnknown && h != nil && !x.Finished() {
		x.Status, x.Reason = crashLoop(x.Condition, h.Container)
	}
}

// reasonRestarting begins the reason of a status that is inferred from a pending repair, and not from a report.
const reasonRestarting = "restarting, because deployment "

// failedStandIn returns the failed workload whose status an instance still has, or nil. That workload's container is being stopped,
// and a pending repair starts the instance again.
func (p *planner) failedStandIn(d *fsm.Deployment, x *fsm.Instance) *fsm.Deployment {
	if d.Replicated() || !p.open(x.Node, fsm.RepairPlace, d.ID, "") {
		return nil
	}
	started := func(s fsm.Step) bool { return s.Node == x.Node && s.Phase.Order() > fsm.PhaseCopyingFiles.Order() }
	for r := range p.s.PendingRepairs(x.Node) {
		if r.Deployment != d.ID || r.OrderedAt < x.Since {
			continue
		}
		if w := p.s.FailureBehind(r); w != nil && slices.ContainsFunc(w.Steps, started) {
			return w
		}
	}
	return nil
}

// crashLoop returns the status of an instance that fails repeatedly: degraded while it serves, otherwise unhealthy.
func crashLoop(now fsm.Condition, c *inventory.Container) (fsm.HealthStatus, string) {
	reason := cmp.Or(now.Reason, "running again")
	if c != nil && c.LastExit != "" && !strings.Contains(reason, c.LastExit) {
		reason = c.LastExit + "; " + reason
	}
	if reason = errs.Line(fsm.CrashLoop + reason); now.Status.Serving() {
		return fsm.HealthDegraded, reason
	}
	return fsm.HealthUnhealthy, reason
}

// overall returns the health of a deployment, given its instances and its desired number of replicas.
func overall(all []fsm.Instance, want int) (fsm.HealthStatus, string) {
	count, first := map[fsm.HealthStatus]int{}, ""
	for _, x := range all {
		// Surplus replicas are counted too, but their status does not matter if enough replicas are healthy.
		count[x.Status]++
		if x.Status != fsm.HealthHealthy && first == "" {
			first = x.Node + ": " + x.Reason
		}
	}
	serve := count[fsm.HealthHealthy] + count[fsm.HealthDegraded]
	switch {
	case len(all) == 0:
		return fsm.HealthUnhealthy, "no replicas are running"
	case count[fsm.HealthHealthy] >= max(1, want):
		return fsm.HealthHealthy, ""
	case allRequestsFail(all) != "":
		return fsm.HealthUnhealthy, allRequestsFail(all)
	case serve > 0 && serve < want:
		reason := fmt.Sprintf("%d of %d replicas available", serve, want)
		if first != "" {
			reason += "; " + first
		}
		return fsm.HealthDegraded, reason
	case serve > 0:
		return fsm.HealthDegraded, first
	case count[fsm.HealthStarting] > 0:
		return fsm.HealthStarting, first
	case count[fsm.HealthUnhealthy] > 0:
		return fsm.HealthUnhealthy, first
	}
	return fsm.HealthUnknown, first
}
