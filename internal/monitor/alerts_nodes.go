package monitor

import (
	"fmt"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// low returns the severity of a disk's free space, or "" if there is enough.
func low(r fsm.AlertRules, d inventory.Disk) string {
	switch {
	case d.Total <= 0: // the node has not reported its disk space
		return ""
	case d.Free < min(d.Total/100*int64(r.DiskFull), r.DiskFullBytes):
		return api.SeverityCritical
	case d.Free < min(d.Total/100*int64(r.DiskLow), r.DiskLowBytes):
		return api.SeverityWarning
	}
	return ""
}

// dockerDisk returns the disk with Docker's data, or the zero value if that is the node's own.
func dockerDisk(d inventory.Disk) inventory.Disk {
	return inventory.Disk{Free: d.DockerFree, Total: d.DockerTotal}
}

// draining returns how long a node has been draining. It takes the longer of two measures, because either can be too
// short: the log's clock stops while nothing is committed, and the leader's timer restarts with each new leader.
func (o View) draining(p *api.Peer) fsm.Millis {
	var long fsm.Millis
	if p.DrainAt > 0 {
		long = fsm.Millis(o.State.LogTime - p.DrainAt)
	}
	if o.Leader != nil {
		long = max(long, o.Leader.Draining[p.ID])
	}
	return long
}

// lostHint returns the next steps for a lost node. It suggests a failover only if one is possible.
func (o View) lostHint(node string) string {
	hint := "check that the machine is reachable and the node is running. "
	if slices.ContainsFunc(o.State.PlanFailovers(node), func(f fsm.FailoverPlan) bool { return f.Refused == nil }) {
		hint += "If the machine is off, fail over the services that have volumes on it: kontiki node failover " + node + ". "
	}
	return hint + "If the machine is permanently lost, remove the node: kontiki peers remove " + node
}

func (o View) nodeAlerts(p *api.Peer, rules fsm.AlertRules) []api.Alert {
	var out []api.Alert
	add := func(severity, kind, hint, format string, args ...any) {
		out = append(out, api.Alert{Severity: severity, Kind: kind, Object: p.ID, Hint: hint, Message: fmt.Sprintf("node %s ", p.ID) + fmt.Sprintf(format, args...)})
	}
	switch p.State {
	case fsm.NodeLost:
		add(api.SeverityCritical, "node_lost", o.lostHint(p.ID), "is lost: %s", p.Reason)
	case fsm.NodeAway:
		add(api.SeverityWarning, "node_away", "check that the node is running and reachable from the other nodes", "is away: %s", p.Reason)
	case fsm.NodeLeaving:
		add(api.SeverityInfo, "node_leaving", "if this takes long, check that no job is running on it, that the other nodes have free disk space and, for a replicated database, that one can replace its member; to keep a single node, turn replication off",
			"is leaving the cluster, and will be removed once other nodes have taken over its deployments and copied its data")
	}
	switch p.Drain {
	case fsm.NodeDraining:
		severity, since := api.SeverityInfo, ""
		if long := o.draining(p); long >= rules.LongDrain {
			severity, since = api.SeverityWarning, fmt.Sprintf(" slowly (%s so far)", long.Std().Round(time.Minute))
		}
		add(severity, "node_draining", "list the replicas that have not moved yet with kontiki node drain "+p.ID+", or cancel the drain with kontiki node undrain "+p.ID,
			"is draining%s: deployments that it still serves: %d", since, p.Serves)
	case fsm.NodeDrained:
		add(api.SeverityInfo, "node_drained", "resume scheduling: kontiki node undrain "+p.ID, "is drained: it has no deployments")
	}
	if p.Reachable && p.Lag > uint64(rules.Behind) {
		add(api.SeverityWarning, "node_behind", "check the node's disk and network", "is %d log entries behind", p.Lag)
	}
	if slow := slowDisk(p, rules); slow != "" {
		add(api.SeverityWarning, "disk_slow", "check for other processes that use the disk, or move Kontiki's data directory to a dedicated disk", "%s", slow)
	}
	if p.Removals.Held > 0 {
		add(api.SeverityWarning, "removals_held", "review the pending removals with kontiki removals, then confirm them: kontiki removals --confirm "+p.ID,
			"has an unusually large number of orphaned files, containers and images (%d of %d). They are kept until an operator confirms their removal (%d confirmed so far)",
			p.Removals.Held, p.Removals.Of, p.Removals.Allowed)
	}
	if o.Leader != nil {
		o.reportAlerts(p.ID, rules, add)
	}
	return out
}

// slowDisk describes a problem with the disk that holds a node's Raft log, or returns "".
func slowDisk(p *api.Peer, rules fsm.AlertRules) string {
	switch {
	case p.LogStalled:
		return "has a stalled disk: a Raft log write is not completing"
	case p.LogWrite >= rules.SlowWrite:
		return fmt.Sprintf("has a slow disk: a Raft log write takes %s", p.LogWrite.Std())
	}
	return ""
}

// reportAlerts adds the alerts that follow from the node's own report to the leader.
func (o View) reportAlerts(node string, rules fsm.AlertRules, add func(severity, kind, hint, format string, args ...any)) {
	told, ok := o.Leader.Nodes[node]
	if !ok {
		return
	}
	if told.Engine != "" {
		add(api.SeverityWarning, "engine_down", "check Docker on that node: systemctl status docker", "cannot use its Docker engine: %s", told.Engine)
	}
	if severity := portTaken(o.State, told.Unserved); severity != "" {
		add(severity, "port_taken", freePorts(node, told.Unserved), "cannot serve traffic %s: the port is in use by another process", unserved(told.Unserved))
	}
	o.clusterPortAlert(node, told.UnreachablePeers, add)
	o.networkAlerts(node, told, add)
	docker := dockerDisk(told.Disk)
	if severity := low(rules, docker); severity == api.SeverityCritical || severity != "" && low(rules, told.Disk) == "" {
		add(severity, "disk_low", "see what uses it with docker system df on that node; "+freeSpaceHint(o.State, node),
			"is low on disk space for Docker's images and volumes: %s of %s free", bytesize.Format(docker.Free), bytesize.Format(docker.Total))
	} else if severity := low(rules, told.Disk); severity != "" {
		add(severity, "disk_low", freeSpaceHint(o.State, node),
			"is low on disk space: %s of %s free", bytesize.Format(told.Disk.Free), bytesize.Format(told.Disk.Total))
	} else if told.DiskFull { // that can begin before the thresholds are reached, and ends later
		add(api.SeverityWarning, "disk_low", freeSpaceHint(o.State, node),
			"is low on disk space, and accepts no new deployments until %s is free: %s of %s free",
			bytesize.Format(placement.Host{Disk: told.Disk, WasFull: true}.MinFree()), bytesize.Format(told.Disk.Free), bytesize.Format(told.Disk.Total))
	} else if told.Disk.LowInodes {
		add(api.SeverityWarning, "disk_low", "find the disk with df -i on that node, and the directory with du --inodes; "+freeSpaceHint(o.State, node),
			"is low on inodes: its data directory or Docker's will soon be unable to create files")
	} else if told.Disk.CopyStopped {
		add(api.SeverityWarning, "disk_low", freeSpaceHint(o.State, node),
			"is low on disk space: a snapshot, move or restore stopped because the data does not fit in its data directory or Docker's")
	}
	if told.Damaged > 0 {
		add(api.SeverityWarning, "blob_damaged", "check the node's disk. Damaged files are restored from other nodes automatically. Follow the progress: kontiki repairs --node "+node,
			"has %d corrupt stored files (blobs): their content does not match their digests", told.Damaged)
	}
}
