package reconcile

import (
	"slices"

	"kontiki/fsm"
	"kontiki/inventory"
)

// objectOf is how a repair names a zombie.
func objectOf(x inventory.Zombie) string { return string(x.Kind) + ":" + x.ID }

// planZombies orders the removal of what nodes have with Kontiki's labels and without a place in the state. Zombies of
// deployments that the state does not know count as strange: an empty or old state knows next to nothing of what is there.
func (p *planner) planZombies(r *removals) {
	for range p.s.Projects("") {
		for _, n := range p.nodes {
			if p.ready(n.ID) {
				p.planZombiesOf(n, r)
			}
		}
		return // a state without any project accounts for nothing, and removes nothing
	}
}

func (p *planner) planZombiesOf(n *fsm.Node, r *removals) {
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
			Reason: "nothing wants this " + string(x.Kind)}
		if d != nil || x.Kind == inventory.ZombieServer && p.s.Project(x.Project) != nil || x.Kind == inventory.ZombieBuild {
			r.add(n.ID, order)
		} else {
			r.addStrange(n.ID, order)
		}
	}
}

// deploymentOf gives the deployment that a zombie belongs to, nil when the state knows none. Several deployments may have the
// same image: one that may still need it comes first.
func (p *planner) deploymentOf(x inventory.Zombie) (of *fsm.Deployment) {
	if x.Kind != inventory.ZombieImage {
		return p.s.Deployment(x.Deployment)
	}
	for d := range p.s.DeploymentsOf(x.Project, 0) {
		if d.Artifact == nil || d.Artifact.Image == nil || !d.Artifact.Image.Is(x.ID) && !slices.ContainsFunc(x.Also, d.Artifact.Image.Is) {
			continue
		}
		if of = d; !d.GivenUp() {
			break
		}
	}
	return of
}

// removable reports whether the present state agrees that a zombie is one. The node may have compared with an older state.
func (p *planner) removable(n *fsm.Node, x inventory.Zombie, d *fsm.Deployment) bool {
	live := d != nil && d.Live()
	for _, h := range p.o.Inventories[n.ID].Holdings {
		if h.Container != nil && h.Container.ID == x.ID {
			return false // the node says itself that this one serves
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
	return false // of a later version
}

// servesSite reports whether the node serves a site of the project, active or kept to go back to.
func (p *planner) servesSite(node, project string) bool {
	for d := range p.s.DeploymentsOf(project, 0) {
		if !d.IsImage() && d.Serves(node) {
			return true
		}
	}
	return false
}

// involved reports whether a repair of the project is open on the node, or a deployment of it is under way there.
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
