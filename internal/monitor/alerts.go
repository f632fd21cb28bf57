package monitor

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// namesInAlert is the maximum number of objects that one message lists.
const namesInAlert = 5

// Alerts returns the current alerts, the most severe first. It depends only on the view.
func (o View) Alerts() []api.Alert {
	var all []api.Alert
	rules := o.State.AlertRules()
	all = append(all, o.leaderAlerts()...)
	all = append(all, o.voteAlerts()...)
	all = append(all, o.flapAlerts()...)
	for i := range o.Group.Peers {
		all = append(all, o.nodeAlerts(&o.Group.Peers[i], rules)...)
	}
	all = append(all, o.projectAlerts()...)
	all = append(all, o.errorRateAlerts()...)
	all = append(all, o.volumeAlerts()...)
	all = append(all, o.databaseAlerts()...)
	all = append(all, o.savedDataAlerts()...)
	all = append(all, o.redeployedAlerts()...)
	all = append(all, o.lostDataAlerts()...)
	all = append(all, o.memoryAlerts()...)
	all = append(all, o.snapshotAlerts()...)
	all = append(all, o.walAlerts()...)
	all = append(all, o.conversionAlerts()...)
	all = append(all, o.failoverAlerts()...)
	all = append(all, o.leaseAlerts()...)
	all = append(all, o.replicationAlerts()...)
	all = append(all, o.damagedCopyAlerts()...)
	all = append(all, o.jobAlerts()...)
	all = append(all, o.publishedPortAlerts()...)
	all = append(all, o.stuckAlerts()...)
	all = append(all, o.repairAlerts(rules)...)
	all = append(all, o.blobAlerts()...)
	all = append(all, o.mirrorAlerts()...)
	all = append(all, upgradeAlerts(o.Group.Upgrade)...)
	all = append(all, o.stateAlerts()...)
	all = append(all, o.clockAlerts()...)
	all = append(all, o.certificateAlerts()...)
	all = append(all, o.channelAlerts()...)
	all = append(all, o.backupAlerts()...)
	all = append(all, o.trustAlerts()...)
	all = append(all, o.fenceAlerts()...)
	slices.SortStableFunc(all, func(a, b api.Alert) int {
		return cmp.Or(cmp.Compare(weight(b.Severity), weight(a.Severity)), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Object, b.Object), cmp.Compare(a.Message, b.Message))
	})
	return all
}

func weight(severity string) int {
	return slices.Index([]string{api.SeverityInfo, api.SeverityWarning, api.SeverityCritical}, severity)
}

// Worst returns the overall health status for a list of alerts.
func Worst(all []api.Alert) string {
	status := api.HealthOK
	for _, a := range all {
		switch a.Severity {
		case api.SeverityCritical:
			return api.HealthCritical
		case api.SeverityWarning:
			status = api.HealthDegraded
		}
	}
	return status
}

func (o View) leaderAlerts() []api.Alert {
	switch {
	case o.Group.Leader == "":
		message := "the cluster has no leader: live deployments keep serving traffic, but changes and repairs are unavailable"
		if len(o.leaseAlerts()) > 0 {
			message += ", and services with automatic failover stop when their lease expires"
		}
		return []api.Alert{{Severity: api.SeverityCritical, Kind: "no_leader", Message: message,
			Hint: "a majority of the voters must be running and connected; check their status: kontiki peers"}}
	case o.Leader == nil || o.Unknown != "":
		return []api.Alert{{Severity: api.SeverityWarning, Kind: "leader_silent", Object: o.Group.Leader,
			Message: "the leader is not reporting its status: " + o.Unknown, Hint: "try another node, or check the leader's log"}}
	}
	var out []api.Alert
	for node, why := range o.Leader.Silent {
		if n := o.State.Node(node); n != nil && n.State == fsm.NodeReady {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "node_silent", Object: node,
				Message: fmt.Sprintf("node %s is not reporting its status: %s", node, why), Hint: "check the node's log; the health of projects that run only on this node is unknown"})
		}
	}
	return out
}
