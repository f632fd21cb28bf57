package monitor

import (
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
)

// shrinkAlertFor is how long a volume's loss of content is reported. It may have been intended, so the alert ends by itself.
const shrinkAlertFor = fsm.Time(48 * 60 * 60_000)

// shrinkAlerts returns an alert for each volume that was recently rolled back or lost most of its content. It names the oldest snapshot that
// precedes such a loss, which has the most data.
func (o View) shrinkAlerts(p *fsm.Project) (out []api.Alert) {
	if replacesData(p) {
		return nil
	}
	if out = o.untrackedVolumeAlerts(p); p.LastSnapshot == 0 {
		return out
	}
	reported := map[string]bool{}
	for _, v := range o.State.VolumeSnapshots(p.Name) {
		for _, x := range v.Shrunk {
			if x.RolledBack && o.now() < x.At+shrinkAlertFor && !o.State.RestoredSince(v, x.Volume) {
				out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "volume_rolled_back", Object: fmt.Sprintf("%s/%s/%d", p.Name, x.Volume, v.Number), Project: p.Name,
					Message: fmt.Sprintf("volume %s of project %s may have lost writes: the disk of node %s is older than snapshot %d, which is kept until %s", x.Volume, p.Name,
						v.Node, v.Number, x.KeptUntil().Std().Format("2006-01-02")),
					Hint: fmt.Sprintf("ignore this if only the node's data directory was restored, or its snapshot directory was deleted or unmounted. If Docker's disk was restored too, restore the newer data: kontiki volume restore %s --snapshot %d --volume %s", p.Name, v.Number, x.Volume)})
			}
			if x.RolledBack || reported[x.Volume] || o.now() >= x.At+shrinkAlertFor || !o.State.StillShrunk(v, x.Volume) {
				continue
			}
			reported[x.Volume] = true
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "volume_shrunk", Object: p.Name + "/" + x.Volume, Project: p.Name,
				Message: fmt.Sprintf("volume %s of project %s %s after snapshot %d, which is kept until %s", x.Volume, p.Name,
					describeLoss(x.Reinitialized, v.Sizes[x.Volume], x.Size), v.Number, x.KeptUntil().Std().Format("2006-01-02")),
				Hint: fmt.Sprintf("if data was lost, restore it, which discards the volume's later writes: kontiki volume restore %s --snapshot %d --volume %s", p.Name, v.Number, x.Volume)})
		}
	}
	return out
}

// replacesData reports whether a restore of the project's own volumes is in progress. p may be nil.
func replacesData(p *fsm.Project) bool {
	return p != nil && p.Restore.Active() && !p.Restore.Moving() && p.Restore.Preview == 0
}

// backupShrinkAlerts is like shrinkAlerts for the volumes that have backups but no scheduled snapshots.
func (o View) backupShrinkAlerts() (out []api.Alert) {
	for b := range o.State.Backups() {
		for _, x := range b.Shrunk {
			p, object := o.State.Project(x.Project), x.Project+"/"+x.Volume+"/backup"
			if p == nil || p.CreateIndex > b.CreateIndex || !o.State.BackupHere(b) || fsm.Time(o.State.UptimeSince(x.Uptime)) >= shrinkAlertFor {
				continue
			}
			omits := func(v *fsm.VolumeSnapshot) bool { return slices.Contains(v.Omitted, x.Volume) }
			snapshotted := o.State.SnapshotPolicy(p).Enabled() && !slices.ContainsFunc(o.State.VolumeSnapshots(p.Name), omits)
			givenUp := !slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == x.Volume })
			if snapshotted || givenUp || x.Restored || slices.ContainsFunc(out, func(a api.Alert) bool { return a.Object == object }) {
				continue
			}
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "volume_shrunk", Object: object, Project: p.Name,
				Message: fmt.Sprintf("volume %s of project %s %s after backup %s, which is kept for 30 days", x.Volume, p.Name, describeLoss(x.Reinitialized, x.Before, x.After), b.Name),
				Hint:    fmt.Sprintf("if data was lost, get that file from the backup destination and restore it: kontiki volume restore %s %s --volume %s --replace --identity-file <key>", p.Name, b.Name, x.Volume)})
		}
	}
	return out
}

func describeLoss(reinitialized bool, before, after int64) string {
	if reinitialized {
		return "has a new database that replaced the earlier one"
	}
	return fmt.Sprintf("shrank from %s to %s", bytesize.Format(before), bytesize.Format(after))
}

// untrackedVolumeAlerts returns an alert for each group of untracked volumes that a node has recently found, until one is restored or they are deleted.
func (o View) untrackedVolumeAlerts(p *fsm.Project) (out []api.Alert) {
	recent := slices.DeleteFunc(slices.Clone(p.StaleVolumes), func(v fsm.StaleVolume) bool {
		return !v.Untracked() || v.Deleting || o.now() >= v.Since+shrinkAlertFor || o.restoredFrom(p, v)
	})
	for len(recent) > 0 {
		v, names := recent[0], []string(nil)
		recent = slices.DeleteFunc(recent, func(other fsm.StaleVolume) bool {
			if other.SetAsideWith(v) {
				names = append(names, other.Name)
			}
			return other.SetAsideWith(v)
		})
		slices.Sort(names)
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "volume_rolled_back", Object: fmt.Sprintf("%s/%s/%s/%d", p.Name, v.Name, v.Node, v.Generation), Project: p.Name,
			Message: fmt.Sprintf("project %s may be running on outdated data: node %s has another copy of %s (%s)", p.Name, v.Node, strings.Join(names, ", "), v.Reason),
			Hint: fmt.Sprintf("if the nodes' data directories were restored from before the volumes moved there, restore the newest such copy: kontiki volume restore %s --stale --node %s --generation %d. "+
				"If you do not need it, delete it with kontiki volume delete-stale", p.Name, v.Node, v.Generation)})
	}
	return out
}

// restoredFrom reports whether a volume has been restored from a snapshot of the stale volume v.
func (o View) restoredFrom(p *fsm.Project, v fsm.StaleVolume) bool {
	return slices.ContainsFunc(o.State.VolumeSnapshots(p.Name), func(of *fsm.VolumeSnapshot) bool {
		generation, found := of.Generations[v.Name]
		return found && generation == v.Generation && of.CreatedOn() == v.Node &&
			slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == v.Name && r.Base >= of.Number })
	})
}
