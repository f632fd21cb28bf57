package reconcile

import (
	"slices"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// planSharedFolders brings together the services that share a source folder, if a failure or a move has separated them. It
// starts the new replicas; planBalance retires the old ones.
func (p *planner) planSharedFolders() {
	for _, d := range p.actives() {
		if len(d.Spec.SharedFiles()) == 0 || d.HasVolumes() || len(d.Instances) == 0 {
			continue
		}
		if home := p.filesHome(d); home != "" && !d.Serves(home) && p.settled(d, home) && slices.Contains(p.free(d), home) {
			p.start(d, home, "the node runs the other services that mount the same files")
		}
	}
}

// filesHome returns the node on which a workload and those that it shares files with belong, or "". That is the node with their
// volumes or else, of those that run the most of them, the one that has done so the longest. Moving a workload there does not
// change the result.
func (p *planner) filesHome(d *fsm.Deployment) (home string) {
	group, project := p.sharingFiles(d), p.s.Project(d.Project)
	if len(group) < 2 || project.Restore.Active() || project.Failover.Active() {
		return ""
	}
	for _, w := range group {
		if w.HasVolumes() && len(w.Instances) > 0 {
			return w.Instances[0].Node
		}
	}
	count, since := map[string]int{}, map[string]uint64{}
	for _, w := range group {
		for _, i := range w.Instances {
			if count[i.Node]++; count[i.Node] == 1 || i.PlacedIndex < since[i.Node] {
				since[i.Node] = i.PlacedIndex
			}
		}
	}
	for _, n := range p.nodes {
		better := count[n.ID] > count[home] || count[n.ID] == count[home] && since[n.ID] < since[home]
		if better && p.counts(n) && !slices.ContainsFunc(group, func(w *fsm.Deployment) bool { return !placement.Fits(w, n) }) {
			home = n.ID
		}
	}
	return home
}

// sharingFiles returns the running workloads that share files with d, directly or through others, including d. All of them get
// the same list.
func (p *planner) sharingFiles(d *fsm.Deployment) []*fsm.Deployment {
	if len(d.Spec.SharedFiles()) == 0 {
		return nil
	}
	all, group := p.s.ActiveWorkloads(p.s.Project(d.Project)), []*fsm.Deployment{d}
	for i := 0; i < len(group); i++ {
		for _, w := range all {
			if w.Live() && !w.OneShot && !slices.Contains(group, w) && w.Spec.SharesFiles(group[i].Spec) {
				group = append(group, w)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(w *fsm.Deployment) bool { return !slices.Contains(group, w) })
}
