package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/reconcile/placement"
)

// startQueued starts queued deployments, round-robin by project, within each builder's build limit.
func (p *planner) startQueued() {
	for _, d := range p.nextQueued() {
		if failure := p.unschedulable(d); failure != nil {
			p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
			continue
		}
		if d.RollbackOf == "" && len(p.withFreeBuildSlot(d)) == 0 {
			continue // skip early, so that a long queue stays cheap to scan
		}
		targets := p.scheduler().Targets(d)
		if len(targets) == 0 {
			targets = p.scheduler().BesideVolumes(d)
		}
		builder := p.pickBuilder(d, targets)
		if len(targets) > 0 && d.RollbackOf != "" {
			builder = targets[0] // a rollback builds nothing, so any target can be its builder
		}
		if builder == "" || len(targets) == 0 {
			continue
		}
		if d.RoleIn(fsm.PhasePullingSource) == fsm.RoleBuilder {
			p.load[builder]++
		}
		p.scheduler().Reserve(d, targets...)
		p.emit(fsm.DeploymentStart{ID: d.ID, Builder: builder, Targets: targets, PlaceLater: p.s.Has(feature.LeaderPlacement), Usage: p.scheduler().Usage(d)})
	}
}

// maxRejections is the number of rejected placements after which a deployment fails. A concurrent change causes one or two.
const maxRejections = 20

// placeBuilt places the deployments whose images are known.
func (p *planner) placeBuilt() {
	for d := range p.s.NumberedIn(fsm.StatusRunning) {
		if !d.AwaitsPlacement() {
			continue
		}
		if r := p.o.Rejected[d.ID]; r.Count >= maxRejections {
			p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Phase: d.Phase, Code: errs.Conflict,
				Message: fmt.Sprintf("the deployment's placement was rejected %d times: %s", r.Count, r.Reason),
				Hint:    "check the nodes with `kontiki peers list`, then deploy again"}})
		} else if assignments, err := p.scheduler().Place(d); err != nil {
			p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Phase: d.Phase, Code: err.Code, Message: err.Message, Hint: err.Hint}})
		} else if assignments != nil {
			p.emit(fsm.DeploymentPlace{ID: d.ID, Workloads: assignments, Skipped: p.scheduler().Skipped(d)})
		}
	}
}

// nextQueued returns the oldest queued deployment of each project that has none running, longest-waiting project first.
func (p *planner) nextQueued() []*fsm.Deployment {
	type turn struct {
		d     *fsm.Deployment
		since uint64
	}
	var turns []turn
	var blockers map[string]*fsm.Repair
	passed := map[string]bool{}
	for d := range p.s.DeploymentsIn(fsm.StatusQueued) {
		if blockers == nil {
			blockers = p.s.QueueBlockers()
		}
		if passed[d.Project] || blockers[d.Project] != nil || len(p.running()[d.Project]) > 0 {
			continue
		}
		passed[d.Project] = true
		turns = append(turns, turn{d, p.waiting(d)})
	}
	slices.SortStableFunc(turns, func(a, b turn) int { return cmp.Compare(a.since, b.since) })
	out := make([]*fsm.Deployment, len(turns))
	for i, t := range turns {
		out[i] = t.d
	}
	return out
}

// waiting returns the log index since which a project has been waiting: the index at which its last deployment started
// or at which d was queued, whichever is later. A busy project thus gets one turn per round, and newly queued projects
// cannot starve the projects that are already waiting.
func (p *planner) waiting(d *fsm.Deployment) uint64 {
	for older := range p.s.DeploymentsOf(d.Project, d.Number) { // bounded by the project's retained history
		if began := older.Began(); began > 0 {
			return max(d.Waits(), began)
		}
	}
	return d.Waits()
}

// pickBuilder chooses a builder with a free build slot, or returns "" if there is none. It avoids the node that failed the
// project's last build, if another has the same platform. It then prefers a node that will run the pulled image, one with space on Docker's disk, one that
// has the source, the one with the lowest load, and the first by name.
func (p *planner) pickBuilder(d *fsm.Deployment, targets []string) string {
	var runs, held []string
	if d.IsImage() {
		runs = targets
	} else if b := p.s.Blob(d.Source.Digest); b != nil {
		held = b.Nodes
	}
	room := p.withFreeBuildSlot(d)
	if len(room) == 0 {
		return ""
	}
	hasSpace := placement.Prefer(func(n *fsm.Node) bool { return !p.o.Hosts[n.ID].DockerFull() })
	failed := p.node(p.scheduler().FailedBuilder(d))
	works := placement.Prefer(func(n *fsm.Node) bool { return failed != nil && n.ID != failed.ID && n.Platform == failed.Platform })
	placement.Rank(room, works, placement.In(runs), hasSpace, placement.In(held), func(n *fsm.Node) uint64 { return uint64(p.load[n.ID]) })
	return room[0].ID
}

// withFreeBuildSlot returns the builders with a free build slot.
func (p *planner) withFreeBuildSlot(d *fsm.Deployment) []*fsm.Node {
	return slices.DeleteFunc(p.scheduler().Builders(d), func(n *fsm.Node) bool { return p.load[n.ID] >= p.settings.Builds })
}
