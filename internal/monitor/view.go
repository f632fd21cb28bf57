// Package monitor makes alerts, conditions of nodes, counts and metrics from what is seen of a cluster.
package monitor

import (
	"kontiki/api"
	"kontiki/fsm"
)

// View is what a node sees of the cluster: its own state, how the nodes stand, and what the leader says.
type View struct {
	State   *fsm.State
	Group   api.ClusterStatus
	Leader  *api.LeaderStatus // nil when it cannot be asked
	Stuck   []api.StuckDeployment
	Unknown string   // why Leader is nil
	Changes int      // of the leader in the last ten minutes, as this node has seen
	Now     fsm.Time // this node's clock
}

// now is the time that what has happened is compared with. The log's clock alone would keep an alert about the last minutes for as long as
// nothing is committed.
func (o View) now() fsm.Time { return max(o.Now, o.State.LogTime) }

// Describe fills in how the nodes are.
func Describe(state *fsm.State, peers []api.Peer, leader *api.LeaderStatus) {
	serves := map[string]int{}
	for _, live := range []func(func(*fsm.Deployment) bool){state.DeploymentsIn(fsm.StatusActive), state.OwnHostOnly()} {
		for d := range live {
			for _, i := range d.Instances {
				serves[i.Node]++
			}
		}
	}
	rules := state.AlertRules()
	for i := range peers {
		p := &peers[i]
		p.Serves = serves[p.ID]
		var told *api.NodeSummary
		if leader != nil {
			if summary, ok := leader.Nodes[p.ID]; ok && p.State != fsm.NodeAway && p.State != fsm.NodeLost {
				told = &summary
				p.Containers, p.Disk = &summary.Containers, &summary.Disk
			}
		}
		p.Health = condition(p, told, rules)
		if told != nil && p.Health.Status == fsm.HealthHealthy && weight(portTaken(state, told.Unserved)) > weight(api.SeverityInfo) {
			p.Health = fsm.Condition{Status: fsm.HealthDegraded, Reason: "it serves no users " + unserved(told.Unserved) + ": another process listens there"}
		}
	}
}

// condition gives the health status of a node, by its committed state first and then by its own report.
func condition(p *api.Peer, told *api.NodeSummary, rules fsm.AlertRules) fsm.Condition {
	out := fsm.Condition{Status: fsm.HealthHealthy, Since: p.StateAt}
	switch {
	case p.State == fsm.NodeLost:
		out.Status, out.Reason = fsm.HealthUnhealthy, p.Reason
	case p.State == fsm.NodeAway:
		out.Status, out.Reason = fsm.HealthDegraded, p.Reason
	case !p.Reachable:
		out = fsm.Condition{Status: fsm.HealthUnknown, Reason: "it does not answer the node that was asked"}
	case slowDisk(p, rules) != "":
		out = fsm.Condition{Status: fsm.HealthDegraded, Reason: "it " + slowDisk(p, rules)}
	case told != nil && told.Engine != "":
		out = fsm.Condition{Status: fsm.HealthDegraded, Reason: "its Docker engine cannot be used: " + told.Engine}
	case told != nil && low(rules, told.Disk) != "":
		out = fsm.Condition{Status: fsm.HealthDegraded, Reason: "its disk is nearly full"}
	}
	return out
}
