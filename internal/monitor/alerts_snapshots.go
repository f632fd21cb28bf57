package monitor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// snapshotGrace is how long a scheduled snapshot may take to be created and copied to another node.
const snapshotGrace = fsm.Time(30 * 60_000)

// snapshotAlerts returns alerts for restores that cannot finish, volumes that shrank, and scheduled snapshots that fail or are overdue.
func (o View) snapshotAlerts() (out []api.Alert) {
	for p := range o.State.Projects("") {
		hint := "see kontiki volume snapshots " + p.Name
		if r := p.Restore; r.Active() && r.Error != "" {
			what := "project " + p.Name
			if r.Preview != 0 {
				what = fmt.Sprintf("preview #%d of %s", r.Preview, what)
			}
			out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "restore_failing", Object: p.Name, Project: p.Name, Hint: hint,
				Message: fmt.Sprintf("%s is stopped because %s cannot be restored: %s", what, r.Origin(), r.Error)})
		} else if a, stalled := o.stalledRestore(p); stalled {
			out = append(out, a)
		} else if w := o.longStopped(p); w != nil {
			out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "restore_failing", Object: p.Name, Project: p.Name,
				Message: fmt.Sprintf("project %s: a restore or move has kept %s stopped for more than %d minutes, and is in the phase %s", p.Name, w.DisplayName(), longStop/60_000, r.Phase),
				Hint:    fmt.Sprintf("a large volume can take that long. Otherwise, check the disks and the Docker engine of node %s", r.Worker())})
		}
		if stopped := o.State.StoppedByRestore(p); len(stopped) > 0 {
			reason, hint := "its node was removed", "restore the volumes that kontiki volume list "+p.Name+" shows as missing, and then "
			if d := o.State.FailedStart(stopped[0]); d != nil {
				reason, hint = fmt.Sprintf("deployment #%d did not go live", d.Number), ""
			}
			out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "restore_failing", Object: p.Name, Project: p.Name, Hint: hint + "start the services: kontiki start " + p.Name,
				Message: fmt.Sprintf("project %s: %s is still stopped after a restore or move, because %s", p.Name, stopped[0].DisplayName(), reason)})
		}
		if p.SnapshotUploadError != "" && o.State.Settings().SnapshotsTo != "" {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "snapshot_upload_failing", Object: p.Name, Project: p.Name, Hint: hint,
				Message: fmt.Sprintf("snapshots of project %s cannot be stored in S3: %s", p.Name, p.SnapshotUploadError)})
		} else if v := o.awaitingUpload(p); v != nil {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "snapshot_upload_failing", Object: p.Name, Project: p.Name, Hint: hint,
				Message: fmt.Sprintf("no snapshot of project %s has reached S3 since %s: the uploads are slow or stalled", p.Name, minute(v.CreatedAt))})
		}
		out = append(out, o.shrinkAlerts(p)...)
		if !o.State.SnapshotPolicy(p).Enabled() {
			continue
		}
		for n := range o.State.Nodes() {
			if len(o.State.SnapshotVolumes(p, n.ID)) == 0 || o.restoring(p, n.ID) {
				continue
			}
			if a, found := o.snapshotProblem(p, n.ID); found {
				a.Object, a.Project, a.Hint = p.Name, p.Name, hint
				out = append(out, a)
				break
			}
		}
	}
	return out
}

// stalledRestore returns the alert for a restore that waits for a lost node. Moves and automatic recoveries end by themselves.
func (o View) stalledRestore(p *fsm.Project) (a api.Alert, stalled bool) {
	r := p.Restore
	if !r.Active() || r.Moving() || r.Recovery || r.Preview != 0 {
		return a, false
	}
	if n := o.State.Node(r.Worker()); n == nil || n.State != fsm.NodeLost {
		return a, false
	}
	hint := fmt.Sprintf("start the node, or run: kontiki node failover %s %s", r.Node, p.Name)
	if r.Cancelable() {
		hint = "start the node, or cancel the restore: kontiki volume restore " + p.Name + " --cancel"
	} else if o.State.PlanFailover(p, r.Node, "", 0).Refused != nil {
		hint = "start the node. If it is permanently lost, run kontiki peers remove " + r.Worker() + ", and restore again"
	}
	return api.Alert{Severity: api.SeverityCritical, Kind: "restore_failing", Object: p.Name, Project: p.Name, Hint: hint,
		Message: fmt.Sprintf("the restore of project %s from %s cannot continue until node %s returns", p.Name, r.Origin(), r.Worker())}, true
}

// longStop is how long a restore or move may keep a service stopped without an alert. Its steps have no time limit.
const longStop = fsm.Time(30 * 60_000)

// longStopped returns a workload that the project's restore or move has kept stopped for longer than longStop, or nil.
func (o View) longStopped(p *fsm.Project) *fsm.Deployment {
	r := p.Restore
	if !r.Active() || r.Preview != 0 {
		return nil
	}
	for _, w := range o.State.ActiveWorkloads(p) {
		if w.Stopped && slices.Contains(r.Services, w.Service) && o.now()-max(o.State.HealthOf(w).Since, r.CreatedAt) > longStop {
			return w
		}
	}
	return nil
}

// restoring reports whether a move or restore explains why a node creates no scheduled snapshots. It also blocks those of services that
// keep writing: on other nodes during a move, and while a restore verifies its snapshot. That lasts as long as its node is down.
// After longStop it is no excuse, unless restore_failing reports it.
func (o View) restoring(p *fsm.Project, node string) bool {
	r := p.Restore
	if r.Active() && r.Error == "" && o.now()-r.CreatedAt > longStop && o.longStopped(p) == nil {
		return false
	}
	return o.State.RestoreBlocksLive(p) && (node == r.Node || node == r.Owner) && (r.Move != nil || r.Recovery || r.Phase != fsm.RestoreVerifying)
}

// uploadGrace is how long a snapshot may take to reach S3.
const uploadGrace = fsm.Millis(3 * 3_600_000)

// awaitingUpload returns the oldest scheduled snapshot that is newer than all of its volumes in S3, if it has waited for too long.
func (o View) awaitingUpload(p *fsm.Project) (oldest *fsm.VolumeSnapshot) {
	if o.State.Settings().SnapshotsTo == "" || p.LastSnapshot == 0 || o.State.S3Project() == p.Name {
		return nil
	}
	uploaded := map[string]bool{} // by volume; the volumes on another node are in other snapshots
	for _, v := range slices.Backward(o.State.VolumeSnapshots(p.Name)) {
		waits := slices.ContainsFunc(v.Volumes, func(name string) bool {
			return !uploaded[name] && (len(uploaded) == 0 || o.State.VolumeInUse(p.Name, name))
		})
		if v.S3 != "" {
			for _, name := range v.Volumes {
				uploaded[name] = true
			}
		} else if waits && v.Trigger == fsm.SnapshotSchedule && len(v.Copies) > 0 {
			oldest = v
		}
	}
	started, _, _ := strings.Cut(o.State.Cluster().Generation, "-")
	configured, _ := time.Parse(fsm.GenerationTime, started) // the state machine has formatted it
	recent := fsm.Millis(o.now()-fsm.TimeOf(configured)) < uploadGrace && !fsm.TimeOf(configured).Ahead(o.now())
	if oldest == nil || recent || o.State.UptimeSince(oldest.Uptime) < uploadGrace {
		return nil
	}
	return oldest
}

// inheritedSnapshot returns the oldest of the snapshots that protect a node's volumes, or nil if a volume has none. After a switchover,
// they may all belong to the former owner.
func (o View) inheritedSnapshot(p *fsm.Project, node string) (oldest *fsm.VolumeSnapshot) {
	for _, name := range o.State.SnapshotVolumes(p, node) {
		v := o.State.LatestReplicatedSnapshot(p.Name, name, node)
		if v == nil {
			return nil
		}
		if oldest == nil || v.Number < oldest.Number {
			oldest = v
		}
	}
	return oldest
}

// snapshotProblem checks the snapshots of a project's volumes on one node. In a cluster with several nodes, a snapshot
// counts only once another node has a copy.
func (o View) snapshotProblem(p *fsm.Project, node string) (api.Alert, bool) {
	alone := len(slices.Collect(o.State.Nodes())) == 1
	since, newest := o.State.ActiveOf(p).CreatedAt, true
	var age fsm.Millis // does not depend on any clock
	for _, v := range slices.Backward(o.State.VolumeSnapshots(p.Name)) {
		unused := v.Trigger == fsm.SnapshotManual && len(v.Volumes) == 1 && len(v.Omitted) == 0 && !o.State.VolumeInUse(p.Name, v.Volumes[0])
		if v.Node != node || v.Status == fsm.SnapshotPending || v.Recovered != nil || unused {
			continue
		}
		if newest && v.Status == fsm.SnapshotFailed && v.Trigger == fsm.SnapshotSchedule {
			return api.Alert{Severity: api.SeverityWarning, Kind: "snapshot_failing", Message: fmt.Sprintf("snapshots of project %s are failing on node %s: %s", p.Name, node, v.Error)}, true
		}
		newest = newest && v.Status == fsm.SnapshotFailed
		if o.State.WithS3Status(v).Replicated() || alone && len(v.Copies) > 0 {
			since, age = v.CreatedAt, o.State.UptimeSince(v.Uptime)
			break
		}
		since = min(since, v.CreatedAt)
	}
	if v := o.inheritedSnapshot(p, node); v != nil && age == 0 && v.CreatedAt > since {
		since, age = v.CreatedAt, o.State.UptimeSince(v.Uptime)
	}
	what := "has not copied a snapshot to another node"
	if alone {
		what = "has not created a snapshot"
	}
	return api.Alert{Severity: api.SeverityWarning, Kind: "snapshot_overdue", Message: fmt.Sprintf("project %s on node %s %s since %s", p.Name, node, what, since.Std().Format("2006-01-02 15:04 UTC"))},
		max(o.now()-since, fsm.Time(age)) > fsm.Time(o.State.SnapshotPolicy(p).Every)+snapshotGrace
}
