// Package monitor derives alerts, node health, statistics and metrics from a node's view of the cluster.
package monitor

import (
	"kontiki/api"
	"kontiki/fsm"
)

// View is a node's view of the cluster: its copy of the state, the status of its peers and the leader's report.
type View struct {
	State   *fsm.State
	Group   api.ClusterStatus
	Leader  *api.LeaderStatus // nil if the leader is unreachable
	Stuck   []api.StuckDeployment
	Unknown string   // why Leader is nil
	Changes int      // leader changes seen in the last ten minutes
	Now     fsm.Time // this node's clock
}

// now returns the current time for alerts. With the log's time alone, they would not expire while nothing is committed.
func (o View) now() fsm.Time { return o.State.CurrentTime(o.Now) }

// Describe fills in each peer's health, deployment count, containers and disk.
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
			if summary, ok := leader.Nodes[p.ID]; ok && !p.State.Unreachable() {
				told = &summary
				p.Containers, p.Disk = &summary.Containers, &summary.Disk
			}
		}
		p.Health = condition(p, told, rules)
		if told != nil && p.Health.Status == fsm.HealthHealthy && weight(portTaken(state, told.Unserved)) > weight(api.SeverityInfo) {
			p.Health = fsm.Condition{Status: fsm.HealthDegraded, Reason: "cannot serve traffic " + unserved(told.Unserved) + ": the port is in use by another process"}
		}
	}
}

// condition returns a node's health, based first on its committed state and then on its own report.
func condition(p *api.Peer, told *api.NodeSummary, rules fsm.AlertRules) fsm.Condition {
	out := fsm.Condition{Status: fsm.HealthHealthy, Since: p.StateAt}
	switch {
	case p.State == fsm.NodeLost:
		out.Status, out.Reason = fsm.HealthUnhealthy, p.Reason
	case p.State == fsm.NodeAway:
		out.Status, out.Reason = fsm.HealthDegraded, p.Reason
	case !p.Reachable:
		out = fsm.Condition{Status: fsm.HealthUnknown, Reason: "unreachable from the node that handled this request"}
	case slowDisk(p, rules) != "":
		out = fsm.Condition{Status: fsm.HealthDegraded, Reason: "it " + slowDisk(p, rules)}
	case told != nil && told.Engine != "":
		out = fsm.Condition{Status: fsm.HealthDegraded, Reason: "the node's Docker engine cannot be used: " + told.Engine}
	case told != nil && low(rules, told.Disk)+low(rules, dockerDisk(told.Disk)) != "":
		out = fsm.Condition{Status: fsm.HealthDegraded, Reason: "the node's disk is nearly full"}
	}
	return out
}
