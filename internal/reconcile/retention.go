package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/fsm"
)

// Collectable gives what retention would take now, all of it, each with its reason.
func Collectable(s *fsm.State) []fsm.DeploymentCollect {
	p := &planner{s: s, settings: s.Settings()}
	var out []fsm.DeploymentCollect
	for project := range s.Projects("") {
		out = append(out, p.collectable(project)...)
	}
	return out
}

// Unneeded gives the blobs that are dropped wherever they are, by digest.
func Unneeded(s *fsm.State) []*fsm.Blob {
	p := &planner{s: s}
	var out []*fsm.Blob
	for b := range s.Blobs() {
		if !p.needed()[b.Digest] {
			out = append(out, b)
		}
	}
	slices.SortFunc(out, func(a, b *fsm.Blob) int { return cmp.Compare(a.Digest, b.Digest) })
	return out
}

// planRetention takes the releases and previews beyond the number to keep. It counts as one removal of one of the nodes
// that have something of it, for the brake.
func (p *planner) planRetention(r *removals) {
	for project := range p.s.Projects("") {
		for _, c := range p.collectable(project) {
			if n := p.having(p.s.Deployment(c.ID)); n != "" {
				r.add(n, c)
			}
		}
	}
}

// having gives the first of the members that worked on the deployment or serve it, else the first of all.
func (p *planner) having(d *fsm.Deployment) string {
	for _, n := range p.nodes {
		if d.Serves(n.ID) || slices.ContainsFunc(d.Steps, func(x fsm.Step) bool { return x.Node == n.ID }) {
			return n.ID
		}
	}
	for _, n := range p.nodes {
		return n.ID
	}
	return ""
}

// collectable gives what is to be taken of a project: what worked, beyond the newest Keep, and the previews beyond as many
// again. What serves, what a rollback is of and what an automatic rollback would go back to stays in any case.
func (p *planner) collectable(project *fsm.Project) (out []fsm.DeploymentCollect) {
	if project.NextNumber <= uint64(p.settings.Keep)+1 {
		return nil // there have never been so many
	}
	kept, previews := 0, 0
	for d := range p.s.DeploymentsOf(project.Name, 0) {
		counter, what := &kept, "releases"
		switch {
		case d.Collected:
			continue
		case d.Status == fsm.StatusPreview:
			counter, what = &previews, "previews"
		case d.Status != fsm.StatusSuperseded && d.Status != fsm.StatusActive:
			continue
		}
		if *counter++; *counter > p.settings.Keep && !p.spared(project, d) {
			out = append(out, fsm.DeploymentCollect{ID: d.ID, Reason: fmt.Sprintf("more than %d newer %s are kept", p.settings.Keep, what)})
		}
	}
	slices.SortFunc(out, func(a, b fsm.DeploymentCollect) int { return cmp.Compare(a.ID, b.ID) }) // the oldest first
	return out
}

// spared reports whether a deployment is kept whatever its age.
func (p *planner) spared(project *fsm.Project, d *fsm.Deployment) bool {
	if d.ID == project.Active || p.rollbacks()[d.ID] {
		return true
	}
	active := p.s.ActiveOf(project)
	if active == nil {
		return false
	}
	if active.Spec.RollbackWindow > 0 && p.s.RollbackTarget(project) == d {
		return true
	}
	return active.RollbackOf == d.ID
}

// rollbacks gives the deployments that rollbacks at work are of.
func (p *planner) rollbacks() map[string]bool {
	if p.pinned == nil {
		p.pinned = map[string]bool{}
		for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning} {
			for d := range p.s.DeploymentsIn(status) {
				p.pinned[d.RollbackOf] = true
			}
		}
	}
	return p.pinned
}

// needed gives the digests that deployments refer to which may still come to serve.
func (p *planner) needed() map[string]bool {
	if p.need != nil {
		return p.need
	}
	p.need = map[string]bool{}
	for d := range p.s.Deployments("") {
		for _, digest := range d.Blobs() {
			p.need[digest] = true
		}
	}
	return p.need
}
