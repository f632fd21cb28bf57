package reconcile

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// fits reports whether the node can run the deployment.
func fits(d *fsm.Deployment, n *fsm.Node) bool { return n.Runs(d) }

// unschedulable returns why a queued deployment can never run, or nil if it can. Either its volumes are unavailable, or it
// is an image and no node has a Docker engine for its platform. A node's engine is unknown until the node has started.
func (p *planner) unschedulable(d *fsm.Deployment) *fsm.Failure {
	if failure := p.volumesUnavailable(d); failure != nil {
		return failure
	}
	if !d.IsImage() || slices.ContainsFunc(p.nodes, func(n *fsm.Node) bool { return n.Engine == "" || fits(d, n) }) {
		return nil
	}
	if slices.ContainsFunc(p.nodes, (*fsm.Node).HasDocker) {
		return &fsm.Failure{Phase: d.Phase, Code: errs.NoEngine, Message: "no node can run the image, which is built for " + strings.Join(d.Artifact.Image.Platforms, ", "),
			Hint: "add a node with that platform, or deploy an image for the platform of your nodes"}
	}
	return &fsm.Failure{Phase: d.Phase, Code: errs.NoEngine, Message: "no node can run the image: none has a Docker engine",
		Hint: cmp.Or(p.o.EngineHint, "install Docker on a node and restart its kontiki server, or deploy a static site")}
}

// builders returns the ready nodes that may build a deployment. Whether a source needs Docker is unknown until it is
// inspected, so nodes with an engine are used whenever there are any.
func (p *planner) builders(d *fsm.Deployment) []*fsm.Node {
	var all, withEngine []*fsm.Node
	for _, n := range p.nodes {
		if !p.takes(n) {
			continue
		}
		all = append(all, n)
		if n.HasDocker() {
			withEngine = append(withEngine, n)
		}
	}
	if len(withEngine) > 0 || d.IsImage() {
		return withEngine
	}
	return all
}

// wants returns the deployment's desired number of replicas, given the number of eligible nodes.
func wants(d *fsm.Deployment, nodes int) int {
	switch {
	case d.Spec.Replicas > 0:
		return int(d.Spec.Replicas)
	case d.Spec.Replicas == fsm.ReplicasAuto && d.IsImage():
		return 1
	}
	return nodes
}

// displaced reports whether a running deployment has stopped, or is about to stop, the containers of the project's
// active deployment because the two must not overlap. If it fails, Apply orders those containers to be started again.
func (p *planner) displaced(project string) bool {
	for _, d := range p.running()[project] {
		if d.IsImage() && d.Spec.Exclusive() && d.Phase.Order() > fsm.PhaseBuilding.Order() {
			return true
		}
	}
	return false
}

// takes reports whether the node can accept new work: it is reachable, not drained, and has disk space and a working
// engine.
func (p *planner) takes(n *fsm.Node) bool {
	h := p.o.Hosts[n.ID]
	return n.TakesWork() && !h.full() && h.Engine == ""
}

// next returns the host's status after report r, which was requested at asked and received at now.
func (h Host) next(r inventory.Report, asked, now time.Time) Host {
	next := Host{Disk: r.Disk, Engine: r.Engine, Tight: h.full(), back: h.back, asked: asked}
	if h.Engine != "" && r.Engine == "" {
		next.back = now
	}
	if r.Engine != "" {
		if next.since = h.since; next.since.IsZero() {
			next.since = now
		}
		next.Down = now.Sub(next.since)
	}
	return next
}

// dead reports whether the engine has been down for at least the given duration.
func (h Host) dead(long time.Duration) bool { return h.Engine != "" && h.Down >= long }

// full reports whether the node has too little disk space for new work: less than 5%. A full node needs 7% to recover,
// so that its status does not flap. A host with unknown disk space is not full.
func (h Host) full() bool {
	least, share := int64(1<<30), int64(5)
	if h.Tight {
		least, share = least*7/5, 7
	}
	return h.Disk.Total > 0 && h.Disk.Free < max(least, h.Disk.Total/100*share)
}
