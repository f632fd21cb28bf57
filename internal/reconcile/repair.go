package reconcile

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// finding is the assessment of an instance: its health status, the reason, the repair to order ("" for none) and the part
// that is affected.
type finding struct {
	status fsm.HealthStatus
	reason string
	repair fsm.RepairKind
	part   string // component that is not healthy, such as the container; stored in RepairOrder.Object
}

// assess returns the health of an instance from its node's report.
func assess(h *inventory.Holding) finding {
	if words := describeDamage(h); words != "" && (h.Container == nil || !h.Release || !h.Current || !h.Webroot) {
		status := fsm.HealthUnhealthy
		if h.Release && h.Server { // the release and the server are intact, so only a symlink is wrong
			status = fsm.HealthDegraded
		}
		return finding{status, words, fsm.RepairPlace, firstWrong(h)}
	}
	if h.Container == nil {
		return finding{status: fsm.HealthHealthy}
	}
	return assessContainer(h.Container, h.Server)
}

// firstWrong returns the first broken part in dependency order.
func firstWrong(h *inventory.Holding) string {
	switch {
	case !h.Release:
		return fsm.ObjectRelease
	case !h.Server:
		return fsm.ObjectContainer
	case !h.Current:
		return fsm.ObjectCurrent
	}
	return fsm.ObjectWebroot
}

// stateWords describes the container states that do not read well after "is".
var stateWords = map[string]string{"created": "has not started", "exited": "has exited"}

// assessContainer returns the health of a container. The parameter works is true if the node reports the container as
// healthy or starting.
func assessContainer(c *inventory.Container, works bool) finding {
	said := func(words string) string {
		if c.Reason != "" && c.Reason != "it is "+c.State { // omit a reason that only repeats the state
			return words + ": " + c.Reason
		}
		return words
	}
	stopped := said("the container " + cmp.Or(stateWords[c.State], "is "+cmp.Or(c.State, "missing")))
	if c.LastExit != "" && strings.HasPrefix(c.Reason, c.LastExit) || c.State == "missing" && strings.HasPrefix(c.Reason, "the container ") {
		stopped = c.Reason
	}
	if c.Finished {
		return finding{status: fsm.HealthHealthy, reason: fsm.ReasonFinished}
	}
	switch c.State {
	case "running":
	case "restarting", "removing":
		return finding{status: fsm.HealthUnhealthy, reason: stopped} // a transient state that needs no repair
	default:
		return finding{fsm.HealthUnhealthy, stopped, fsm.RepairPlace, fsm.ObjectContainer}
	}
	switch {
	case c.Busy:
		return finding{status: fsm.HealthUnhealthy, reason: said("the database is unhealthy, and is not restarted because it may be recovering or importing data")}
	case c.Retrying:
		return finding{status: fsm.HealthUnhealthy, reason: said("the container is unhealthy, and will be restarted unless it recovers"), part: fsm.ObjectContainer}
	case c.Health == fsm.HealthUnhealthy || !works && c.Health != fsm.HealthStarting:
		return finding{fsm.HealthUnhealthy, said("the container is unhealthy"), fsm.RepairRestart, fsm.ObjectContainer}
	case !c.AsSpec:
		return finding{fsm.HealthDegraded, said("the container does not match its spec"), fsm.RepairPlace, fsm.ObjectContainer}
	case c.Health == fsm.HealthStarting:
		return finding{status: fsm.HealthStarting, reason: said("the container is starting"), part: fsm.ObjectContainer}
	}
	return finding{status: fsm.HealthHealthy}
}

// describeDamage describes the broken parts of a site, or returns "" if there are none.
func describeDamage(h *inventory.Holding) string {
	if h.Release && h.Server && h.Current && h.Webroot {
		return ""
	}
	var words []string
	for _, part := range []struct {
		whole bool
		words string
	}{
		{h.Release, "the release is missing"},
		{h.Server, "the project's web server is stopped or unhealthy"},
		{h.Current, "the current symlink points to the wrong release"},
		{h.Webroot, "the webroot symlink points to the wrong directory"},
	} {
		if !part.whole {
			words = append(words, part.words)
		}
	}
	return strings.Join(words, ", ")
}

// planRepairs orders repairs for instances that nodes report as unhealthy. It ignores instances missing from a report,
// and reports of deployments that have since been replaced.
func (p *planner) planRepairs() {
	for _, n := range p.nodes {
		r, ok := p.o.Inventories[n.ID]
		if !ok {
			continue
		}
		for i := range r.Holdings {
			p.repair(n, &r, &r.Holdings[i])
		}
		p.planDamaged(n, r.Damaged)
	}
}

// heldDeployment returns the deployment that an inventory entry refers to, or nil if the node should not serve it.
func (p *planner) heldDeployment(n *fsm.Node, h *inventory.Holding) *fsm.Deployment {
	d := p.s.Deployment(h.Deployment)
	if d == nil || d.Project != h.Project || !p.live(d) || d.Artifact == nil || !d.Serves(n.ID) || p.displaced(d) ||
		d.IsImage() && n.Engine == fsm.EngineEmbedded {
		return nil
	}
	return d
}

// repair orders the repair of one instance, unless a repair is already pending or the part is in backoff after repeated
// failures.
func (p *planner) repair(n *fsm.Node, r *inventory.Report, h *inventory.Holding) {
	v := assess(h)
	if v.repair == "" {
		return
	}
	d := p.heldDeployment(n, h)
	if d == nil || d.Health.Finished() || p.repairing(n.ID, d.ID) {
		return
	}
	if n.Drain != "" && !d.MayHaveData() && p.canRetire(n, d) {
		return // planDrains retires the instance, and a repair would start it again
	}
	if v.repair == fsm.RepairRestart && p.o.InWindow[d.ID] && p.rollbackTarget(d) != nil {
		// Let the automatic rollback handle the failure. A restart would reset the container's start period and hide
		// it.
		return
	}
	f := p.o.Failures[InstanceID{n.ID, d.ID}][v.part]
	pause := f.pause()
	if v.repair == fsm.RepairPlace && d.Replicated() && !d.Health.Status.Serving() {
		pause = min(pause, outagePause) // the other members may need this one to accept writes
	}
	if f.Since < pause {
		return
	}
	if v.repair == fsm.RepairRestart && p.awaitsRestartTurn(d, n.ID) {
		return
	}
	order := fsm.RepairOrder{Repair: v.repair, Node: n.ID, Project: d.Project, Deployment: d.ID, Reason: v.reasonText(d, h, r.Deep)}
	switch {
	case v.repair != fsm.RepairPlace:
	case r.Deep && !h.Release:
		order.Object = fsm.ObjectDeep
	default:
		order.Object = v.part
	}
	p.emit(order)
}

// awaitsRestartTurn reports whether another replica of d's service is being restarted. Replicas that fail together often
// share the cause, and may still serve some requests. The members of a replicated database do not wait, because one may
// need the other to become healthy.
func (p *planner) awaitsRestartTurn(d *fsm.Deployment, node string) bool {
	if !d.IsImage() || d.Replicated() {
		return false
	}
	for _, w := range p.s.Workloads(p.s.Owner(d)) {
		for _, x := range w.Instances {
			if w.Service == d.Service && (w.ID != d.ID || x.Node != node) && p.restarting(x.Node, w.ID) {
				return true
			}
		}
	}
	return false
}

// restarting reports whether an instance has a restart that is expected to finish, or is still starting after one.
func (p *planner) restarting(node, deployment string) bool {
	switch {
	case !p.ready(node) || p.unobservable(node) != "":
		return false
	case p.open(node, fsm.RepairRestart, deployment, ""):
		return p.repairExpected(node, fsm.RepairRestart, deployment, "")
	case p.o.Failures[InstanceID{node, deployment}][fsm.ObjectContainer].InStartPeriod && !p.o.Complete[node][deployment]:
		return true
	}
	return slices.ContainsFunc(p.out, func(b fsm.Body) bool {
		o, ok := b.(fsm.RepairOrder)
		return ok && o.Repair == fsm.RepairRestart && o.Node == node && o.Deployment == deployment
	})
}

// reasonText returns the user-facing reason for a finding.
func (v finding) reasonText(d *fsm.Deployment, h *inventory.Holding, deep bool) string {
	switch {
	case d.IsImage() && h.Container == nil && v.repair != "":
		return "the container is stopped or unhealthy"
	case deep && !h.Release:
		return errs.Line(strings.Replace(v.reason, "the release is missing", "the release does not match its manifest", 1))
	}
	return errs.Line(v.reason)
}

// repairing reports whether the node has a pending repair that changes its instance of the deployment.
func (p *planner) repairing(node, deployment string) bool {
	for _, kind := range []fsm.RepairKind{fsm.RepairPlace, fsm.RepairRestart, fsm.RepairCleanup, fsm.RepairRetire} {
		if p.open(node, kind, deployment, "") {
			return true
		}
	}
	return false
}

// planDamaged replaces corrupt copies of blobs, provided that another node has an intact copy. The corrupt copy stops
// counting as a copy until it is replaced.
func (p *planner) planDamaged(n *fsm.Node, damaged []string) {
	for _, digest := range damaged {
		b := p.s.Blob(digest)
		if b == nil || !slices.Contains(b.Nodes, n.ID) || !p.needed()[digest] || p.open(n.ID, fsm.RepairFetchBlob, "", digest) {
			continue
		}
		another := slices.ContainsFunc(b.Nodes, func(other string) bool {
			return other != n.ID && p.ready(other) && !slices.Contains(p.o.Inventories[other].Damaged, digest)
		})
		if another {
			p.emit(fsm.BlobHeld{Digest: digest, Size: b.Size, Node: n.ID, Gone: true})
			p.emit(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Node: n.ID, Digest: digest, Object: fsm.ObjectDamaged,
				Reason: "the node's copy of the blob does not match its digest"})
		}
	}
}
