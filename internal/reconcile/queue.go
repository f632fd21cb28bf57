package reconcile

import (
	"cmp"
	"slices"

	"kontiki/fsm"
)

// startQueued starts what waits, project by project in their turns, no more on a builder than it may build.
func (p *planner) startQueued() {
	for _, d := range p.turns() {
		if failure := p.hopeless(d); failure != nil {
			p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
			continue
		}
		if d.RollbackOf == "" && len(p.withRoom(d)) == 0 {
			continue // the rest of a long queue costs no more than that
		}
		targets := p.pickTargets(d)
		builder := p.pickBuilder(d, targets)
		if len(targets) > 0 && d.RollbackOf != "" {
			builder = targets[0] // there is nothing to build
		}
		if builder == "" || len(targets) == 0 {
			continue
		}
		if d.RoleIn(fsm.PhasePullingSource) == fsm.RoleBuilder {
			p.load[builder]++
		}
		p.emit(fsm.DeploymentStart{ID: d.ID, Builder: builder, Targets: targets})
	}
}

// turns gives the oldest waiting deployment of each project that has nothing running, in the order of waiting.
func (p *planner) turns() []*fsm.Deployment {
	type turn struct {
		d     *fsm.Deployment
		since uint64
	}
	var turns []turn
	passed := map[string]bool{}
	for d := range p.s.DeploymentsIn(fsm.StatusQueued) {
		if passed[d.Project] || len(p.running()[d.Project]) > 0 {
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

// waiting gives the log index since which a project waits for its turn: since its last start, or since it asked, when that was
// later. One with much to do is served once in a round, and nobody waits behind those who come later, as the first of all turns
// for newcomers would have it.
func (p *planner) waiting(d *fsm.Deployment) uint64 {
	for older := range p.s.DeploymentsOf(d.Project, d.Number) { // no more than are kept of a project
		if began := older.Began(); began > 0 {
			return max(d.Waits(), began)
		}
	}
	return d.Waits()
}
