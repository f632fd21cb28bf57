package reconcile

import (
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// index caches the lookups that a plan repeats. Each field is computed on first use.
type index struct {
	sched   *placement.Scheduler
	pending *pending
	byName  map[string][]*fsm.Deployment // running deployments by project
	need    map[string]bool
	pinned  map[string]bool // targets of rollbacks in progress
	loads   map[string]int  // number of active deployments by node
	serve   []*fsm.Deployment
	held    map[InstanceID]*inventory.Holding
	changed []*fsm.Deployment // live deployments whose status may have changed
	ended   map[string]bool   // on-demand deployments that this plan stops
}

// pending indexes the pending repairs.
type pending struct {
	orders   map[order]int      // current attempt of each repair
	projects map[[2]string]bool // keyed by node and project
}

// order identifies a pending repair. Place and fetch repairs that differ only in their Object count as the same.
type order struct {
	node       string
	kind       fsm.RepairKind
	deployment string
	object     string // the repair's object, or a blob's digest
}

func (p *planner) orders() *pending {
	if p.pending != nil {
		return p.pending
	}
	p.pending = &pending{orders: map[order]int{}, projects: map[[2]string]bool{}}
	for _, n := range p.nodes {
		for r := range p.s.PendingRepairs(n.ID) {
			o := order{n.ID, r.Kind, r.Deployment, r.Digest}
			if r.Kind == fsm.RepairRemove {
				o.deployment, o.object = "", r.Object
			}
			p.pending.orders[o] = max(p.pending.orders[o], r.Attempt)
			if r.Project != "" && r.Kind != fsm.RepairRemove {
				p.pending.projects[[2]string{n.ID, r.Project}] = true
			}
		}
	}
	return p.pending
}

// open reports whether the node has a matching pending repair. object is a blob's digest or an orphan's name.
func (p *planner) open(node string, kind fsm.RepairKind, deployment, object string) bool {
	return p.orders().orders[order{node, kind, deployment, object}] > 0
}

const manyAttempts = placement.ManyAttempts

// repairExpected reports whether a matching repair is pending and likely to succeed. A repair is unlikely to succeed if
// the node's disk is full or the repair has failed repeatedly. Such a repair stays pending, and if it does succeed
// later, the result is a surplus replica or blob copy.
func (p *planner) repairExpected(node string, kind fsm.RepairKind, deployment, digest string) bool {
	attempt := p.orders().orders[order{node, kind, deployment, digest}]
	return attempt > 0 && attempt <= manyAttempts && !p.o.Hosts[node].Full()
}

// running returns the running deployments by project.
func (p *planner) running() map[string][]*fsm.Deployment {
	if p.byName == nil {
		p.byName = map[string][]*fsm.Deployment{}
		for d := range p.s.DeploymentsIn(fsm.StatusRunning) {
			p.byName[d.Project] = append(p.byName[d.Project], d)
		}
	}
	return p.byName
}

// active returns the project's active workloads that are not stopped.
func (p *planner) active(project string) []*fsm.Deployment {
	return slices.DeleteFunc(p.s.ActiveWorkloads(p.s.Project(project)), func(d *fsm.Deployment) bool { return d.Stopped })
}

// actives returns all active deployments that are not stopped.
func (p *planner) actives() []*fsm.Deployment {
	if p.serve == nil {
		p.serve = []*fsm.Deployment{}
		for d := range p.s.DeploymentsIn(fsm.StatusActive) {
			if !d.Stopped {
				p.serve = append(p.serve, d)
			}
		}
	}
	return p.serve
}

// live reports whether the deployment is live and is not stopped by this plan.
func (p *planner) live(d *fsm.Deployment) bool { return d.Live() && !p.ended[d.ID] }

// ownHostOnly returns the live deployments that serve only their own hostname: previews and on-demand deployments.
func (p *planner) ownHostOnly() (out []*fsm.Deployment) {
	for d := range p.s.OwnHostOnly() {
		if p.live(d) {
			out = append(out, d)
		}
	}
	return out
}

// placed returns the active deployments whose placement this pass plans.
func (p *planner) placed() (out []*fsm.Deployment) {
	if p.o.Scope == nil {
		return p.actives()
	}
	for name := range p.o.Scope {
		out = append(out, p.active(name)...)
	}
	slices.SortStableFunc(out, func(a, b *fsm.Deployment) int { return strings.Compare(a.Project, b.Project) })
	return out
}
