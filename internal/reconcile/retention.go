package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/fsm"
)

// Collectable returns every deployment that retention would collect now, each with its reason.
func Collectable(s *fsm.State) []fsm.DeploymentCollect {
	p := &planner{s: s, settings: s.Settings()}
	var out []fsm.DeploymentCollect
	for project := range s.Projects("") {
		out = append(out, p.collectable(project)...)
	}
	return out
}

// Unneeded returns the blobs that no deployment needs, sorted by digest.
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

// planRetention collects the deployments and previews beyond the retention limit. Each removal counts against the
// removal limit of one node that has its files.
func (p *planner) planRetention(r *removals) {
	for project := range p.s.Projects("") {
		for _, c := range p.collectable(project) {
			if n := p.preferredNode(p.s.Deployment(c.ID)); n != "" {
				r.add(n, c)
			}
		}
	}
}

// preferredNode returns the first node that worked on the deployment or serves it, or else the first node of the cluster.
func (p *planner) preferredNode(d *fsm.Deployment) string {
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

// collectable returns the project's deployments that exceed the retention limit. Settings.Keep applies separately to
// three groups: successful deployments, previews, and restart or scale operations. Previews and operations therefore
// never displace rollback targets. The active deployment, the targets of rollbacks in progress and the target of a
// possible automatic rollback are always kept. So is the last deployment of other code, which attempts to repair the live code with
// new settings would otherwise displace.
func (p *planner) collectable(project *fsm.Project) (out []fsm.DeploymentCollect) {
	if project.NextNumber <= uint64(p.settings.Keep)+1 {
		return nil // the project has never had more deployments than the limit
	}
	kept, previews, operations := 0, 0, 0
	live, hasOther := p.s.ActiveOf(project), p.settings.Keep == 1
	for d := range p.s.DeploymentsOf(project.Name, 0) {
		counter, what := &kept, "deployments"
		switch {
		case d.Collected:
			continue
		case d.Status == fsm.StatusPreview:
			counter, what = &previews, "previews"
		case d.Status != fsm.StatusSuperseded && d.Status != fsm.StatusActive:
			continue
		case d.Base != "":
			counter, what = &operations, "restarts and scaling operations"
		}
		if counter == &operations && kept >= p.settings.Keep { // it runs the code of a deployment that is not kept
			counter, what = &kept, "deployments"
		}
		lastOther := !hasOther && counter == &kept && live != nil && !sameCode(live.Source, d.Source)
		hasOther = hasOther || lastOther
		if *counter++; *counter > p.settings.Keep && !lastOther && !p.exempt(project, d) {
			out = append(out, fsm.DeploymentCollect{ID: d.ID, Reason: fmt.Sprintf("only the newest %d %s are kept", p.settings.Keep, what)})
		}
	}
	slices.SortFunc(out, func(a, b fsm.DeploymentCollect) int { return cmp.Compare(a.ID, b.ID) }) // collect the oldest deployments first
	return out
}

func sameCode(a, b fsm.Source) bool {
	if x, y := a.Image, b.Image; x != nil && y != nil {
		return x.Reference == y.Reference && (x.Digest == "" || y.Digest == "" || x.Digest == y.Digest)
	}
	return a.Digest == b.Digest
}

// exempt reports whether a deployment is kept regardless of its age.
func (p *planner) exempt(project *fsm.Project, d *fsm.Deployment) bool {
	if d.ID == project.Active || p.rollbacks()[d.ID] || p.s.JobUsing(d) != nil {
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

// rollbacks returns the targets of the rollbacks in progress.
func (p *planner) rollbacks() map[string]bool {
	if p.pinned == nil {
		p.pinned = map[string]bool{}
		for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning} {
			for d := range p.s.NumberedIn(status) {
				for _, w := range p.s.WithWorkloads(d) {
					p.pinned[w.RollbackOf], p.pinned[w.Reverts] = true, true
				}
			}
		}
	}
	return p.pinned
}

// needed returns the digests of the blobs used by deployments that may still serve.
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
