package reconcile

import (
	"slices"

	"kontiki/fsm"
	"kontiki/inventory"
)

// objectOf returns the kind:ID key that identifies an orphan in a repair record.
func objectOf(x inventory.Zombie) string { return string(x.Kind) + ":" + x.ID }

// planOrphans orders the removal of orphans: objects with Kontiki's labels that the state does not account for. Orphans
// of unknown deployments count as unexplained (see removals), because an empty or outdated state has no record of most
// objects on the nodes.
func (p *planner) planOrphans(r *removals) {
	for range p.s.Projects("") {
		for _, n := range p.nodes {
			if p.ready(n.ID) {
				p.planOrphansOf(n, r)
			}
		}
		return // the loop only checks that a project exists; in an empty state, everything looks orphaned
	}
}

func (p *planner) planOrphansOf(n *fsm.Node, r *removals) {
	named := map[string]bool{}
	for _, x := range p.o.Zombies[n.ID] {
		if named[objectOf(x)] {
			continue
		}
		named[objectOf(x)] = true
		d := p.deploymentOf(x)
		if !p.removable(n, x, d) || p.open(n.ID, fsm.RepairRemove, "", objectOf(x)) || p.involved(n.ID, x.Project) {
			continue
		}
		order := fsm.RepairOrder{Repair: fsm.RepairRemove, Node: n.ID, Project: x.Project, Deployment: x.Deployment, Object: objectOf(x),
			Reason: "orphaned " + string(x.Kind)}
		if d != nil || x.Kind == inventory.ZombieServer && p.s.Project(x.Project) != nil || x.Kind == inventory.ZombieBuild {
			r.add(n.ID, order)
		} else {
			r.addUnexplained(n.ID, order)
		}
	}
}

// deploymentOf returns the deployment that an orphan belongs to, or nil if the state has none. If several deployments
// share an image, it prefers a deployment that may still need the image.
func (p *planner) deploymentOf(x inventory.Zombie) (of *fsm.Deployment) {
	if x.Kind != inventory.ZombieImage {
		return p.s.Deployment(x.Deployment)
	}
	for d := range p.s.WorkloadsOf(x.Project) {
		if d.Artifact == nil || d.Artifact.Image == nil || !d.Artifact.Image.Is(x.ID) && !slices.ContainsFunc(x.Also, d.Artifact.Image.Is) {
			continue
		}
		if of = d; !d.GivenUp() {
			break
		}
	}
	return of
}

// removable reports whether the current state confirms that x is an orphan. The node may have used an older state.
func (p *planner) removable(n *fsm.Node, x inventory.Zombie, d *fsm.Deployment) bool {
	live := d != nil && d.Live()
	for _, h := range p.o.Inventories[n.ID].Holdings {
		if h.Container != nil && h.Container.ID == x.ID {
			return false // the node reports that this container is serving
		}
	}
	switch x.Kind {
	case inventory.ZombieContainer:
		return d == nil || d.Status.Terminal() && !slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool {
			return i.Node == n.ID && (i.Container == x.ID || i.Container == "" && live)
		})
	case inventory.ZombieServer:
		return x.Project != "" && !p.servesSite(n.ID, x.Project)
	case inventory.ZombieRelease:
		return x.Project != "" && (d == nil || d.Status.Terminal() && !d.Serves(n.ID))
	case inventory.ZombieBuild:
		return d == nil || d.Status.Terminal()
	case inventory.ZombieImage:
		return d == nil || d.GivenUp()
	}
	return false // a kind added by a later version
}

// servesSite reports whether the node has a site of the project, either active or kept for rollback.
func (p *planner) servesSite(node, project string) bool {
	for d := range p.s.DeploymentsOf(project, 0) {
		if !d.IsImage() && d.Serves(node) {
			return true
		}
	}
	return false
}

// involved reports whether the node has a pending repair or a running deployment of the project.
func (p *planner) involved(node, project string) bool {
	if project == "" {
		return false
	}
	if p.orders().projects[[2]string{node, project}] {
		return true
	}
	for _, d := range p.running()[project] {
		if d.Builder == node || slices.Contains(d.Targets, node) || slices.ContainsFunc(d.Steps, func(x fsm.Step) bool { return x.Node == node }) {
			return true
		}
	}
	return false
}
