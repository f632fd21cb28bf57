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

// hopeless says why a deployment that waits can never run, nil when it can: its volumes cannot be had, or it is an image and no
// member has an engine, or none for its platform. What a member has is known once it has started.
func (p *planner) hopeless(d *fsm.Deployment) *fsm.Failure {
	if failure := p.bereft(d); failure != nil {
		return failure
	}
	if !d.IsImage() || slices.ContainsFunc(p.nodes, func(n *fsm.Node) bool { return n.Engine == "" || fits(d, n) }) {
		return nil
	}
	if slices.ContainsFunc(p.nodes, (*fsm.Node).HasDocker) {
		return &fsm.Failure{Phase: d.Phase, Code: errs.NoEngine, Message: "no node can run the image, which is for " + strings.Join(d.Artifact.Image.Platforms, ", "),
			Hint: "add a node with that platform, or deploy an image for the platform of your nodes"}
	}
	return &fsm.Failure{Phase: d.Phase, Code: errs.NoEngine, Message: "no node can run the image: none has a Docker engine",
		Hint: cmp.Or(p.o.EngineHint, "install Docker on a node and restart its kontiki server; or deploy a static site")}
}

// builders gives the ready nodes that may build a deployment. Nobody knows what a tree has to be made into before it is
// looked at, so those with an engine do it as long as there are any.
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

// wants is on how many of so many nodes the deployment is to run.
func wants(d *fsm.Deployment, nodes int) int {
	switch {
	case d.Spec.Replicas > 0:
		return int(d.Spec.Replicas)
	case d.Spec.Replicas == fsm.ReplicasAuto && d.IsImage():
		return 1
	}
	return nodes
}

// displaced reports whether a deployment under way has stopped the containers of the project's active one, or is about
// to: they must not run at the same time. When it comes to nothing, Apply orders them back.
func (p *planner) displaced(project string) bool {
	for _, d := range p.running()[project] {
		if d.IsImage() && d.Spec.Exclusive() && d.Phase.Order() > fsm.PhaseBuilding.Order() {
			return true
		}
	}
	return false
}

// takes reports whether the node may be given something new: it is in contact, not drained, has room and an engine that
// answers.
func (p *planner) takes(n *fsm.Node) bool {
	h := p.o.Hosts[n.ID]
	return n.TakesWork() && !h.full() && h.Engine == ""
}

// next gives what is known of a host when the node, asked at the one time, has said more at time now.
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

// dead reports whether the engine has failed for so long.
func (h Host) dead(long time.Duration) bool { return h.Engine != "" && h.Down >= long }

// full reports whether there is less room than a node needs to be given anything: a twentieth of the disk, and some more until
// one that was full takes work again, so that it does not come and go with every file. A host whose room is not known is not.
func (h Host) full() bool {
	least, share := int64(1<<30), int64(5)
	if h.Tight {
		least, share = least*7/5, 7
	}
	return h.Disk.Total > 0 && h.Disk.Free < max(least, h.Disk.Total/100*share)
}
