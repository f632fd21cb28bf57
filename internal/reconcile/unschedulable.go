package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// unschedulable returns why a queued deployment can never run, or nil if it can. Either its volumes are unavailable, or it
// is an image and no node has a Docker engine for its platform. A node's engine is unknown until the node has started.
func (p *planner) unschedulable(d *fsm.Deployment) *fsm.Failure {
	if failure := p.volumesUnavailable(d); failure != nil {
		return failure
	}
	if nodes := p.s.VolumeNodes(d); d.IsImage() && len(nodes) > 0 && !slices.ContainsFunc(nodes, func(id string) bool { return !p.node(id).HasDocker() || p.node(id).Runs(d) }) {
		return &fsm.Failure{Phase: d.Phase, Code: errs.NoEngine, Message: fmt.Sprintf("the image is built for %s, but the project's volumes are on %s, which has a different platform",
			strings.Join(d.Artifact.Image.Platforms, ", "), strings.Join(nodes, ", ")), Hint: "build the image for that node's platform, or move the volumes with kontiki volume move"}
	}
	if !d.IsImage() || slices.ContainsFunc(p.nodes, func(n *fsm.Node) bool { return n.Engine == "" || placement.Fits(d, n) }) {
		return nil
	}
	if slices.ContainsFunc(p.nodes, (*fsm.Node).HasDocker) {
		return &fsm.Failure{Phase: d.Phase, Code: errs.NoEngine, Message: "no node can run the image, which is built for " + strings.Join(d.Artifact.Image.Platforms, ", "),
			Hint: "add a node with that platform, or deploy an image for the platform of your nodes"}
	}
	return &fsm.Failure{Phase: d.Phase, Code: errs.NoEngine, Message: "no node can run the image: none has a Docker engine",
		Hint: cmp.Or(p.o.EngineHint, "install Docker on a node and restart its kontiki server, or deploy a static site")}
}

// displaced reports whether a running deployment has stopped, or is about to stop, the containers of a live deployment
// because the two must not run at the same time. If the new deployment fails, Apply orders those containers to be
// started again.
func (p *planner) displaced(d *fsm.Deployment) bool {
	return slices.ContainsFunc(p.running()[d.Project], func(next *fsm.Deployment) bool { return p.displaces(next, d) })
}

func (p *planner) displaces(next, d *fsm.Deployment) bool {
	return next.Phase.Order() > fsm.PhaseBuilding.Order() && p.s.Excludes(next, d)
}
