package monitor

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// networkAlerts adds the alerts for project network problems on one node.
func (o View) networkAlerts(node string, summary api.NodeSummary, add func(severity, kind, hint, format string, args ...any)) {
	n := summary.Network
	if n == nil {
		return
	}
	if n.Error != "" && summary.Engine == "" { // if the engine is down, the engine_down alert reports the cause
		add(api.SeverityCritical, "network_down", "check the node's log, and the logs of the containers that this lists there: docker ps -a -f name=kontiki_router -f name=kontiki_guard",
			"cannot set up container networking: %s", n.Error)
	}
	if n.RestoredAt != 0 {
		add(api.SeverityWarning, "network_rules_restored", "check what reloaded the firewall. A common cause is nftables.service, whose `flush ruleset` command also removes Docker's rules",
			"lost the firewall rules that isolate projects, and restored them at %s UTC", n.RestoredAt.Std().UTC().Format(time.TimeOnly))
	}
	var blocked []string
	for _, id := range n.Unreachable {
		report := o.Leader.Nodes[id].Network
		// Skip a peer that is down or whose project network is down, because it has its own alert.
		if peer := o.State.Node(id); peer != nil && peer.State == fsm.NodeReady && report != nil && report.Error == "" {
			host, port, _ := net.SplitHostPort(peer.ClusterAddr) // the address was validated when the node joined
			blocked = append(blocked, fmt.Sprintf("node %s at %s on UDP port %s", id, host, port))
		}
	}
	if len(blocked) > 0 {
		add(api.SeverityCritical, "tunnel_blocked", "allow UDP on the cluster port between the nodes, in both directions",
			"cannot reach %s: containers on these nodes cannot connect to each other", strings.Join(blocked, " and "))
	}
}

// clusterPortAlert adds the alert for a node that cannot connect to other nodes although the leader reaches all of them.
func (o View) clusterPortAlert(node string, peers []string, add func(severity, kind, hint, format string, args ...any)) {
	ready := func(id string) bool { n := o.State.Node(id); return n != nil && n.State == fsm.NodeReady }
	var blocked []string
	effect := "it cannot forward requests to the replicas there"
	for _, id := range peers {
		// A node that is down has its own alert, and a report from its first moments may only show that it was starting.
		if !ready(node) || !ready(id) || o.Leader.Silent[id] != "" || o.returnedRecently(id) {
			continue
		}
		host, port, _ := net.SplitHostPort(o.State.Node(id).ClusterAddr) // the address was validated when the node joined
		blocked = append(blocked, fmt.Sprintf("node %s at %s on TCP port %s", id, host, port))
		if id == o.Leader.Leader {
			effect = "without a connection to the leader, it cannot deploy, forward writes or renew failover leases, and requests that it forwards to other nodes may fail"
		}
	}
	if len(blocked) > 0 {
		add(api.SeverityCritical, "cluster_port_blocked", "allow TCP connections from node "+node+" to the cluster port of every other node, in the firewalls and security groups at both ends",
			"cannot connect to %s: %s", strings.Join(blocked, " and "), effect)
	}
}

// returnedRecently reports whether a node changed its state after the other nodes' latest reports may have been made.
func (o View) returnedRecently(node string) bool {
	since := o.State.Node(node).StateAt
	return !since.Ahead(o.Now) && fsm.Millis(o.Now-since) < o.State.Settings().FullPass+60_000
}

// fromLaterReport requires a report from well after the election, because a node needs some time to find that it cannot reach
// a new leader either.
func fromLaterReport(o View, a *fsm.Alert, led time.Duration) bool {
	return fromReport(o, a, led) && led >= o.State.Settings().FullPass.Std()+time.Minute
}

// publishedPortAlerts returns an alert for each project that has a published port on which a node cannot listen.
func (o View) publishedPortAlerts() (out []api.Alert) {
	if o.Leader == nil {
		return nil
	}
	closed := map[string][]string{}
	for n := range o.State.Nodes() {
		if report := o.Leader.Nodes[n.ID].Network; report != nil {
			for _, p := range report.Unpublished {
				closed[p.Project] = append(closed[p.Project], fmt.Sprintf("%s on node %s (%s)", p.Port, n.ID, p.Error))
			}
		}
	}
	for _, project := range slices.Sorted(maps.Keys(closed)) {
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "published_port_taken", Object: project, Project: project,
			Message: fmt.Sprintf("project %s cannot publish port %s", project, strings.Join(closed[project], ", ")),
			Hint:    "stop the process that uses the port on that node (sudo ss -ltunp), or publish another port"})
	}
	return out
}

// fromAllReports requires that every ready node has reported to this leader.
func fromAllReports(o View, _ *fsm.Alert, _ time.Duration) bool {
	for n := range o.State.Nodes() {
		if _, reported := o.Leader.Nodes[n.ID]; !reported && n.State == fsm.NodeReady {
			return false
		}
	}
	return true
}
