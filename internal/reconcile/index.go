package reconcile

import (
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/inventory"
)

// index is what a plan looks up again and again; each part is made when it is asked for first.
type index struct {
	pending *pending
	byName  map[string][]*fsm.Deployment // running, by project
	need    map[string]bool
	pinned  map[string]bool // by rollbacks at work
	loads   map[string]int  // active deployments by node
	serve   []*fsm.Deployment
	held    map[InstanceID]*inventory.Holding
	news    []*fsm.Deployment // live, of which something may have changed
	ended   map[string]bool   // releases on demand that this plan stops
}

// pending is the open repairs.
type pending struct {
	orders   map[order]int      // the attempt each is in
	projects map[[2]string]bool // node and project
}

// order is what tells one open repair from another. Of what is to be placed or fetched it makes no difference how.
type order struct {
	node       string
	kind       fsm.RepairKind
	deployment string
	object     string // or digest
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

// open reports whether the node has such an order that is not done yet; object is the digest of a blob, or a zombie.
func (p *planner) open(node string, kind fsm.RepairKind, deployment, object string) bool {
	return p.orders().orders[order{node, kind, deployment, object}] > 0
}

// manyAttempts of an order take half a minute and more: nodes pause between them, ever longer.
const manyAttempts = 8

// coming reports whether what such an order is to bring may be waited for: not when the node has too little room by now, or has
// failed again and again. The order stays, and what it brings after all is one too many.
func (p *planner) coming(node string, kind fsm.RepairKind, deployment, digest string) bool {
	attempt := p.orders().orders[order{node, kind, deployment, digest}]
	return attempt > 0 && attempt <= manyAttempts && !p.o.Hosts[node].full()
}

// running gives the running deployments by project.
func (p *planner) running() map[string][]*fsm.Deployment {
	if p.byName == nil {
		p.byName = map[string][]*fsm.Deployment{}
		for d := range p.s.DeploymentsIn(fsm.StatusRunning) {
			p.byName[d.Project] = append(p.byName[d.Project], d)
		}
	}
	return p.byName
}

// active gives the active deployment of a project, nil when there is none.
func (p *planner) active(project string) *fsm.Deployment {
	return p.s.ActiveOf(p.s.Project(project))
}

// actives gives all active deployments.
func (p *planner) actives() []*fsm.Deployment {
	if p.serve == nil {
		p.serve = []*fsm.Deployment{}
		for d := range p.s.DeploymentsIn(fsm.StatusActive) {
			p.serve = append(p.serve, d)
		}
	}
	return p.serve
}

// live reports whether the deployment is to serve, as far as this plan goes.
func (p *planner) live(d *fsm.Deployment) bool { return d.Live() && !p.ended[d.ID] }

// ownHostOnly gives what serves its own host only: the previews that are kept, and the releases on demand.
func (p *planner) ownHostOnly() (out []*fsm.Deployment) {
	for d := range p.s.OwnHostOnly() {
		if p.live(d) {
			out = append(out, d)
		}
	}
	return out
}

// placed gives the active deployments whose placement is to be planned.
func (p *planner) placed() (out []*fsm.Deployment) {
	if p.o.Scope == nil {
		return p.actives()
	}
	for name := range p.o.Scope {
		if d := p.active(name); d != nil {
			out = append(out, d)
		}
	}
	slices.SortFunc(out, func(a, b *fsm.Deployment) int { return strings.Compare(a.Project, b.Project) })
	return out
}
