package reconcile

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// finding is the health status of an instance, its reason, the repair for it ("" for none) and the part that needs it.
type finding struct {
	status fsm.HealthStatus
	reason string
	mend   fsm.RepairKind
	part   string // one of the objects of fsm.RepairPlace
}

// assess gives the health status of what a node has of a project.
func assess(h *inventory.Holding) finding {
	if words := wrong(h); words != "" && (h.Container == nil || !h.Release || !h.Current || !h.Webroot) {
		status := fsm.HealthUnhealthy
		if h.Release && h.Server { // only a link is not as it should be
			status = fsm.HealthDegraded
		}
		return finding{status, words, fsm.RepairPlace, firstWrong(h)}
	}
	if h.Container == nil {
		return finding{status: fsm.HealthHealthy}
	}
	return assessContainer(h.Container, h.Server)
}

// firstWrong gives the part that the others lean on.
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

// assessContainer gives the health status of a container; works is the node's word that it is healthy or starting.
func assessContainer(c *inventory.Container, works bool) finding {
	said := func(words string) string {
		if c.Reason != "" {
			return words + ": " + c.Reason
		}
		return words
	}
	stopped := said("the container is " + cmp.Or(c.State, "missing"))
	if c.LastExit != "" && strings.HasPrefix(c.Reason, c.LastExit) {
		stopped = c.Reason
	}
	switch c.State {
	case "running":
	case "restarting", "removing":
		return finding{status: fsm.HealthUnhealthy, reason: stopped} // it becomes something else by itself
	default:
		return finding{fsm.HealthUnhealthy, stopped, fsm.RepairPlace, fsm.ObjectContainer}
	}
	switch {
	case c.Health == fsm.HealthUnhealthy || !works && c.Health != fsm.HealthStarting:
		return finding{fsm.HealthUnhealthy, said("the container is ill"), fsm.RepairRestart, fsm.ObjectContainer}
	case !c.AsSpec:
		return finding{fsm.HealthDegraded, said("the container is not as it was ordered"), fsm.RepairPlace, fsm.ObjectContainer}
	case c.Health == fsm.HealthStarting:
		return finding{status: fsm.HealthStarting, reason: said("the container starts")}
	}
	return finding{status: fsm.HealthHealthy}
}

// wrong says in words what of a site's parts is not as it should be, "" when all is.
func wrong(h *inventory.Holding) string {
	if h.Release && h.Server && h.Current && h.Webroot {
		return ""
	}
	var words []string
	for _, part := range []struct {
		whole bool
		words string
	}{
		{h.Release, "the release is missing"},
		{h.Server, "the project's server does not run or is ill"},
		{h.Current, "the current link does not name it"},
		{h.Webroot, "the webroot link is wrong"},
	} {
		if !part.whole {
			words = append(words, part.words)
		}
	}
	return strings.Join(words, ", ")
}

// planRepairs orders repairs of what nodes report as unhealthy. What a node does not mention is not known to be unhealthy, and
// reports of a deployment that was replaced meanwhile do not count.
func (p *planner) planRepairs() {
	for _, n := range p.nodes {
		r, ok := p.o.Inventories[n.ID]
		if !ok {
			continue
		}
		for i := range r.Holdings {
			p.mend(n, &r, &r.Holdings[i])
		}
		p.planDamaged(n, r.Damaged)
	}
}

// heldDeployment gives the deployment that a holding belongs to, nil when the node is not to serve it.
func (p *planner) heldDeployment(n *fsm.Node, h *inventory.Holding) *fsm.Deployment {
	d := p.s.Deployment(h.Deployment)
	if d == nil || d.Project != h.Project || !p.live(d) || d.Artifact == nil || !d.Serves(n.ID) || p.displaced(d.Project) ||
		d.IsImage() && n.Engine == fsm.EngineEmbedded {
		return nil
	}
	return d
}

// mend orders the repair of one instance, unless one is ordered already or the part has failed so often that it has to wait.
func (p *planner) mend(n *fsm.Node, r *inventory.Report, h *inventory.Holding) {
	v := assess(h)
	if v.mend == "" {
		return
	}
	d := p.heldDeployment(n, h)
	if d == nil || p.mending(n.ID, d.ID) {
		return
	}
	if v.mend == fsm.RepairRestart && p.o.InWindow[d.ID] && p.wayBack(d) != nil {
		return // a restart would hide for a start period what the next round is to tell
	}
	if f := p.o.Failures[InstanceID{n.ID, d.ID}][v.part]; f.Since < f.pause() {
		return
	}
	order := fsm.RepairOrder{Repair: v.mend, Node: n.ID, Project: d.Project, Deployment: d.ID, Reason: v.words(d, h, r.Deep)}
	switch {
	case v.mend != fsm.RepairPlace:
	case r.Deep && !h.Release:
		order.Object = fsm.ObjectDeep
	default:
		order.Object = v.part
	}
	p.emit(order)
}

// words gives the reason of a finding for people.
func (v finding) words(d *fsm.Deployment, h *inventory.Holding, deep bool) string {
	switch {
	case d.IsImage() && h.Container == nil && v.mend != "":
		return "the container does not run or is ill"
	case deep && !h.Release:
		return errs.Line(strings.Replace(v.reason, "the release is missing", "the release is not as its manifest says", 1))
	}
	return errs.Line(v.reason)
}

// mending reports whether the node has an order that changes what it has of the deployment.
func (p *planner) mending(node, deployment string) bool {
	for _, kind := range []fsm.RepairKind{fsm.RepairPlace, fsm.RepairRestart, fsm.RepairCleanup, fsm.RepairRetire} {
		if p.open(node, kind, deployment, "") {
			return true
		}
	}
	return false
}

// planDamaged has copies of blobs replaced whose content is not what their digest says, as long as another node has a
// copy to replace them with: until then a damaged one does not count as one.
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
				Reason: "its copy is not what its digest says"})
		}
	}
}
