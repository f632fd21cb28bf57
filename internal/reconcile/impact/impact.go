// Package impact predicts what happens if a node fails. It runs the leader's planner and the state machine on a fork of the
// state, so the prediction follows the rules that would decide the real outcome. It does no I/O and changes nothing.
package impact

import (
	"cmp"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// Cluster is the cluster at the time of the failure.
type Cluster struct {
	State *fsm.State
	Peers []api.Peer
	// Hosts holds the leader's information about disks and engines. A missing node counts as having disk space and a working
	// engine.
	Hosts map[string]placement.Host
	Now   fsm.Time
}

// Predict returns the impact of the node's failure. It leaves the Volumes field to the caller.
func Predict(c Cluster, node string) api.NodeImpact {
	x := &simulation{machine: c.State.Fork(), hosts: c.Hosts, now: c.Now, down: []string{node}, placedAfter: map[string]fsm.Millis{}}
	for _, p := range c.Peers {
		if !p.Reachable || p.State.Unreachable() {
			x.down = append(x.down, p.ID)
		}
	}
	p := prediction{Cluster: c, simulation: x, node: node, quorum: quorumWithout(c.Peers, node)}
	if p.quorum.Holds {
		for _, silence := range x.timeouts() {
			x.advance(silence)
		}
	}
	p.after = x.machine.State()
	return api.NodeImpact{Node: node, Quorum: p.quorum, Services: p.services(), FailedDeployments: p.failedDeployments()}
}

func quorumWithout(peers []api.Peer, node string) (q api.QuorumImpact) {
	for _, p := range peers {
		if p.Role != api.RoleLeader && p.Role != api.RoleFollower {
			continue
		}
		q.Voters++
		if p.ID == node {
			q.Leader = p.Role == api.RoleLeader
		} else if p.Reachable {
			q.Remaining++
		}
	}
	q.Required = q.Voters/2 + 1
	q.Holds = q.Remaining >= q.Required
	return q
}

// prediction compares the states before and after a simulation.
type prediction struct {
	Cluster
	*simulation
	node   string
	quorum api.QuorumImpact
	after  *fsm.State
}

// service identifies the deployments that run the replicas of one service.
type service struct {
	project, name string
	preview       uint64
}

var severity = []api.Outcome{api.OutcomeDown, api.OutcomeFailover, api.OutcomePromotion, api.OutcomeDegraded, api.OutcomeRescheduled}

func (p *prediction) services() []api.ServiceImpact {
	replicas := map[service][]*fsm.Deployment{}
	for _, live := range []func(func(*fsm.Deployment) bool){p.State.DeploymentsIn(fsm.StatusActive), p.State.OwnHostOnly()} {
		for d := range live {
			key := service{project: d.Project, name: d.Service}
			if d.Status != fsm.StatusActive {
				key.preview = d.Number
			}
			if d.Live() && !d.OneShot {
				replicas[key] = append(replicas[key], d)
			}
		}
	}
	out := []api.ServiceImpact{}
	for key, all := range replicas {
		if slices.ContainsFunc(all, func(d *fsm.Deployment) bool { return d.Serves(p.node) || p.losesLease(d) }) {
			out = append(out, p.service(key, all))
		}
	}
	slices.SortFunc(out, func(a, b api.ServiceImpact) int {
		return cmp.Or(cmp.Compare(slices.Index(severity, a.Outcome), slices.Index(severity, b.Outcome)),
			cmp.Compare(a.Project, b.Project), cmp.Compare(a.Preview, b.Preview), cmp.Compare(a.Service, b.Service))
	})
	return out
}

// losesLease reports whether the deployment is stopped because its node cannot renew the project's lease without a quorum.
func (p *prediction) losesLease(d *fsm.Deployment) bool {
	return !p.quorum.Holds && d.HasVolumes() && !d.Preview && !d.Replicated() &&
		slices.ContainsFunc(p.reachable(d), func(node string) bool { return p.State.Lease(node).Expiry(d.Project) != 0 })
}

// service returns the outcome for a service that the failure affects.
func (p *prediction) service(key service, replicas []*fsm.Deployment) api.ServiceImpact {
	out := api.ServiceImpact{Project: key.project, Service: key.name, Preview: key.preview}
	if g := p.State.GroupOf(replicas[0]); g != nil {
		p.database(&out, replicas[0], g)
		return out
	}
	for _, d := range replicas {
		if p.losesLease(d) {
			out.Reason = "the service stops when its failover lease expires, because the lease cannot be renewed without quorum"
			continue
		}
		before := p.reachable(d)
		added := slices.DeleteFunc(p.reachable(p.after.Deployment(d.ID)), d.Serves)
		out.Remaining = append(out.Remaining, before...)
		switch {
		case !d.Serves(p.node):
		case len(added) == 0:
			out.Reason = p.whyNotReplaced(d)
		default:
			out.To = append(out.To, added...)
			out.After = min(cmp.Or(out.After, p.placedAfter[d.ID]), p.placedAfter[d.ID])
		}
	}
	slices.Sort(out.Remaining)
	slices.Sort(out.To)
	out.Remaining, out.To = slices.Compact(out.Remaining), slices.Compact(out.To)
	switch {
	case out.Reason == "" && slices.ContainsFunc(replicas, (*fsm.Deployment).HasVolumes):
		out.Outcome = api.OutcomeFailover
	case out.Reason == "":
		out.Outcome = api.OutcomeRescheduled
	case len(out.Remaining)+len(out.To) > 0:
		out.Outcome = api.OutcomeDegraded
	default:
		out.Outcome = api.OutcomeDown
	}
	return out
}

// reachable returns the reachable nodes that run the deployment. d may be nil.
func (p *prediction) reachable(d *fsm.Deployment) (nodes []string) {
	if d == nil {
		return nil
	}
	for _, i := range d.Instances {
		if !slices.Contains(p.down, i.Node) {
			nodes = append(nodes, i.Node)
		}
	}
	return nodes
}

func (p *prediction) failedDeployments() []api.DeploymentImpact {
	out := []api.DeploymentImpact{}
	for _, status := range []fsm.Status{fsm.StatusRunning, fsm.StatusQueued} {
		for d := range p.State.DeploymentsIn(status) {
			after := p.after.Deployment(cmp.Or(d.Parent, d.ID))
			if after == nil || after.Failure == nil || slices.ContainsFunc(out, func(o api.DeploymentImpact) bool { return o.Deployment == after.ID }) {
				continue
			}
			out = append(out, api.DeploymentImpact{Project: after.Project, Deployment: after.ID, Number: after.Number, Reason: after.Failure.Message})
		}
	}
	return out
}
