package monitor

import (
	"maps"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// resolveCheck reports whether the leader has enough information to resolve or downgrade an alert that it no longer
// detects. A leader that is new or cannot reach a node may lack that information, and then leaves the alert unchanged.
// led is how long this node has been the leader.
//
// The functions named from... are resolveChecks. Each one's comment states what it requires to return true.
type resolveCheck func(o View, a *fsm.Alert, led time.Duration) bool

// resolveChecks has an entry for every alert kind.
var resolveChecks = map[string]resolveCheck{
	"node_lost": fromNode, "node_away": fromNode, "node_leaving": fromState, "node_drained": fromState, "removals_held": fromState,
	"project_unhealthy": fromServing, "project_degraded": fromHealth, "project_unknown": fromServing, "restart_loop": fromHealth, "repair_failing": fromState,
	"volume_missing": fromState, "volume_shrunk": fromRestore, "volume_rolled_back": fromRestore, "blob_lost": fromState, "blob_under_replicated": fromBlobs, "mirror_overflow": fromState,
	fsm.AlertChannelFailing: fromState,
	"authority_ends":        fromAuthority, "node_certificate_ends": fromAuthority,
	"snapshot_upload_failing": fromState, "job_failed": fromState, "job_missed": fromState,
	api.AlertWALFailing: fromState, api.AlertWALGap: fromState, api.AlertWALReplayIncomplete: fromState, api.AlertDatabaseConverted: fromState,
	"failed_over": fromState, "failover_blocked": fromFailover, "failover_unavailable": fromState,
	api.AlertFailoverPending: fromState, api.AlertLeaseExpiring: fromState, api.AlertSnapshotDamaged: fromState,
	"backup_failing": fromState, "backup_overdue": fromBackup, "bucket_in_cluster": fromState, "snapshot_failing": fromState, "snapshot_overdue": fromState, "restore_failing": fromState,
	"certificate_ends": fromCertificate, "certificate_fails": fromCertificate, "certificate_authority_away": fromState,

	// These alerts need no check: the leader either has all the information or never raises them.
	"no_leader": fromState, "no_vote": fromState, "leader_silent": fromState, "upgrade_pending": fromState,

	api.AlertDatabaseOutsideVolume: fromScans, api.AlertContainerDataSaved: fromState, api.AlertContainerDataLost: fromAllReports, api.AlertOutOfMemory: fromServing,

	"node_silent": fromReport, "cluster_port_blocked": fromLaterReport, "leadership_flaps": fromStability, api.AlertErrorRate: fromErrorRate,

	api.AlertDatabaseUnavailable: fromMembers, api.AlertDatabaseUnprotected: fromMembers, api.AlertDatabaseLagging: fromMembers,
	api.AlertDatabaseMember: fromMembers, api.AlertDatabaseFailedOver: fromState,

	"node_behind": fromNode, "disk_slow": fromNode,
	"engine_down": fromReport, "port_taken": fromReport, "disk_low": fromDisk, "blob_damaged": fromBlobCheck,
	"network_down": fromReport, "network_rules_restored": fromReport, "tunnel_blocked": fromReport, "published_port_taken": fromAllReports,
	"node_draining": fromDrain, "stuck": fromIdle, "clock_apart": fromClocks,
	api.AlertFormerNode: fromFormer, api.AlertFenced: fromFence,
	"state_differs": fromComparison, "states_split": fromComparison, "state_replaced": fromReplacement,

	"mirror_off": fromMirror, "mirror_behind": fromMirror, "mirror_stopped": fromMirror, "mirror_schema_mismatch": fromMirror, "mirror_foreign": fromMirror,
	"mirror_ahead": fromMirror, "mirror_tampered": fromVerification,
}

// AlertKinds returns all alert kinds, sorted.
func AlertKinds() []string { return slices.Sorted(maps.Keys(resolveChecks)) }

// canResolve runs the resolveCheck for an alert's kind. It returns false for kinds that only a later version knows.
func (o View) canResolve(a *fsm.Alert, led time.Duration) bool {
	sure := resolveChecks[a.Kind]
	return sure != nil && sure(o, a, led)
}

func fromState(View, *fsm.Alert, time.Duration) bool { return true }

// fromFailover requires that no failover is in progress, because it may fail like the last.
func fromFailover(o View, a *fsm.Alert, _ time.Duration) bool {
	p := o.State.Project(a.Object)
	return p == nil || !p.Failover.Active()
}

// fromHealth requires a healthy project, because the absence of the alert does not prove recovery. A degraded project
// may have become unhealthy instead, and a crash loop may continue with restarts that are too far apart to reach the
// alert's threshold.
func fromHealth(o View, a *fsm.Alert, led time.Duration) bool {
	p := o.State.Project(a.Object)
	return p == nil || p.Active == "" || p.Stopped() || p.Health.Status == fsm.HealthHealthy && fromServing(o, a, led)
}

// stableAfter is how long a replica in a crash loop has to serve before its outage counts as over.
const stableAfter = fsm.Time(2 * 60 * 1000)

// fromServing requires a serving replica on a node that has recently reported to this leader.
func fromServing(o View, a *fsm.Alert, _ time.Duration) bool {
	p := o.State.Project(a.Object)
	if o.State.ActiveOf(p) == nil || p.Stopped() {
		return true
	}
	serving := func(i fsm.Instance) bool {
		report, reported := o.Leader.Nodes[i.Node]
		return reported && report.Engine == "" && i.Status.Serving() && (!i.InCrashLoop() || o.now()-i.Since >= stableAfter)
	}
	// The project's committed health already accounts for services that are down. Only services that are recorded as
	// serving need to be confirmed by a node's report.
	return p.Health.Status.Serving() && !slices.ContainsFunc(o.State.ActiveWorkloads(p), func(d *fsm.Deployment) bool {
		return o.State.HealthOf(d).Status.Serving() && !slices.ContainsFunc(d.Instances, serving)
	})
}

// fromScans requires, in addition to fromServing, that every container of the project was scanned for data outside its volumes,
// except on lost nodes.
func fromScans(o View, a *fsm.Alert, led time.Duration) bool {
	return fromServing(o, a, led) && !slices.ContainsFunc(o.State.ActiveWorkloads(o.State.Project(a.Object)), func(d *fsm.Deployment) bool {
		return d.IsImage() && d.Live() && slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool {
			n := o.State.Node(i.Node)
			return n != nil && n.State != fsm.NodeLost && !o.Leader.Nodes[i.Node].Scanned[d.ID]
		})
	})
}

// fromRestore requires that no restore is in progress, because it may fail or concern another volume.
func fromRestore(o View, a *fsm.Alert, _ time.Duration) bool {
	return !replacesData(o.State.Project(a.Project))
}

// fromBackup requires a complete backup that is recent or newer than the alert, or that backups are disabled. A change of the
// settings only restarts the schedule.
func fromBackup(o View, a *fsm.Alert, _ time.Duration) bool {
	every, last := o.State.Cluster().Backups.Every, o.State.LastCompleteBackup()
	return every == 0 || last != nil && last.DoneAt >= min(a.BeganAt, o.now()-fsm.Time(every))
}

// fromBlobs requires that no blob has lost its last copy.
func fromBlobs(o View, _ *fsm.Alert, _ time.Duration) bool {
	return !slices.ContainsFunc(o.blobAlerts(), func(a api.Alert) bool { return a.Kind == "blob_lost" })
}

// fromBlobCheck requires that the node's blobs were verified again, or that the damaged ones were replaced. An ordinary
// node report proves nothing, because it does not check for damage.
func fromBlobCheck(o View, a *fsm.Alert, _ time.Duration) bool {
	report, reported := o.Leader.Nodes[a.Object]
	if !reported {
		return o.State.Node(a.Object) == nil
	}
	found := a.BeganAt - fsm.Time(o.State.AlertRules().Hold+o.State.Settings().FullPass) // earliest time at which the damage can have been found
	replaced := false
	for r := range o.State.Repairs() {
		if r.Node == a.Object && r.Object == fsm.ObjectDamaged && r.OrderedAt >= found {
			if replaced = r.State != fsm.StepPending; !replaced {
				break
			}
		}
	}
	return replaced || report.VerifiedAt > a.BeganAt
}

// fromDisk requires a report with the node's disk space.
func fromDisk(o View, a *fsm.Alert, _ time.Duration) bool {
	return o.Leader.Nodes[a.Object].Disk.Total > 0 || o.State.Node(a.Object) == nil
}

// fromCertificate requires that the certificate no longer has the problem, or is listed with its new severity. Absence
// from the alert list proves nothing, because the list names only the first few certificates.
func fromCertificate(o View, a *fsm.Alert, _ time.Duration) bool {
	if !certified(o.State) {
		return true
	}
	ends, fails := o.hostAlerts()
	same := func(x api.Alert) bool { return x.Object == a.Object }
	if a.Kind == "certificate_ends" {
		return !slices.ContainsFunc(ends, same) || slices.ContainsFunc(o.summarize(ends), same)
	}
	return !slices.ContainsFunc(append(ends, fails...), same)
}

// fromAuthority requires that a node has reported the current CA.
func fromAuthority(o View, _ *fsm.Alert, _ time.Duration) bool {
	_, current := o.newestAuthority()
	return current
}

// fromStability requires that this node has been the leader for the full ten minutes over which leader changes are
// counted, because it may have missed earlier changes.
func fromStability(_ View, _ *fsm.Alert, led time.Duration) bool { return led >= 10*time.Minute }

// fromNode requires that the node is reachable or no longer a member.
func fromNode(o View, a *fsm.Alert, _ time.Duration) bool {
	i := slices.IndexFunc(o.Group.Peers, func(p api.Peer) bool { return p.ID == a.Object })
	return i < 0 || o.Group.Peers[i].Reachable
}

// fromReport requires that the node has reported to this leader.
func fromReport(o View, a *fsm.Alert, _ time.Duration) bool {
	_, told := o.Leader.Nodes[a.Object]
	return told || o.State.Node(a.Object) == nil
}

// fromDrain requires that the node is no longer draining, or that this node has been the leader long enough to detect a
// slow drain.
func fromDrain(o View, a *fsm.Alert, led time.Duration) bool {
	n := o.State.Node(a.Object)
	return n == nil || n.Drain != fsm.NodeDraining || led >= o.State.AlertRules().LongDrain.Std()
}

// fromIdle requires that the deployment is no longer running, or that this node has been the leader long enough to
// detect that it is stuck.
func fromIdle(o View, a *fsm.Alert, led time.Duration) bool {
	d := o.State.Deployment(a.Object)
	return d == nil || d.Status != fsm.StatusRunning || led >= o.State.Settings().StuckAfter(d.Phase).Std()
}

// fromClocks requires a clock measurement for every reachable member and every node that the alert is about.
func fromClocks(o View, a *fsm.Alert, _ time.Duration) bool {
	for n := range o.State.Nodes() {
		_, known := o.Leader.Clocks[n.ID]
		if !known && n.ID != o.Leader.Leader && (n.State == fsm.NodeReady || a.Object == n.ID || a.Object == "") {
			return false
		}
	}
	return true
}

// fromComparison requires that this leader has run a state comparison that included the alert's node. If the alert
// names no node, the comparison must have included all nodes.
func fromComparison(o View, a *fsm.Alert, _ time.Duration) bool {
	check := o.Leader.States
	return check != nil && check.Index > 0 && !slices.ContainsFunc(check.Missing, func(node string) bool {
		return o.State.Node(node) != nil && (a.Object == "" || a.Object == node)
	})
}

// fromReplacement requires that a day has passed since a node's diverged state was replaced, because only the leader
// that ordered the replacement knows about it.
func fromReplacement(o View, a *fsm.Alert, _ time.Duration) bool {
	return o.now()-a.BeganAt >= replacedSpan || o.State.Node(a.Object) == nil
}

// fromMirror requires an up-to-date mirror, or that no mirror is configured.
func fromMirror(o View, a *fsm.Alert, _ time.Duration) bool {
	m := o.Leader.Mirror
	if m == nil {
		return o.State.Mirror() == nil
	}
	return m.State == api.MirrorStreaming || a.Kind == "mirror_off"
}

// fromVerification requires that this leader has verified the whole mirror.
func fromVerification(o View, _ *fsm.Alert, _ time.Duration) bool {
	m := o.Leader.Mirror
	return m == nil && o.State.Mirror() == nil || m != nil && m.Verified != nil && m.Verified.Passes > 0
}
