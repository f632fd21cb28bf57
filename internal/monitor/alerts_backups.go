package monitor

import (
	"cmp"
	"fmt"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// backupAlerts reports scheduled backups that fail or are overdue. The overdue alert depends only on whether a recent
// backup exists, so it also catches a removed schedule and unforeseen failures.
func (o View) backupAlerts() []api.Alert {
	out := append(o.backupShrinkAlerts(), o.bucketAlerts()...)
	if b := o.State.OpenBackup(); b != nil && b.Failures > 0 {
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "backup_failing",
			Message: fmt.Sprintf("the cluster backup is failing: node %s: %s", b.Node, b.Message), Hint: orTry(b.Hint)})
	}
	if last := o.State.LastBackup(); last != nil && last.Missing > 0 {
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "backup_failing",
			Message: fmt.Sprintf("the last backup (%s) is incomplete: missing %s", minute(last.At), cmp.Or(last.Lacks, fmt.Sprintf("%d parts", last.Missing))),
			Hint:    "check the nodes and their Docker engines with kontiki peers, and redeploy any project with missing content. Then retry the backup: kontiki backup now"})
	}
	for b := range o.State.Backups() {
		if b.Made() && b.Failures > 0 && o.State.BackupHere(b) {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "backup_failing", Object: "retention",
				Message: fmt.Sprintf("old backup %s cannot be deleted: node %s: %s", b.Name, b.Node, b.Message),
				Hint:    cmp.Or(b.Hint, "allow deletions at the destination, or delete the file and run: kontiki backup forget "+b.Name)})
			break
		}
	}
	due := o.State.BackupDueAt(o.Now)
	if due == 0 || o.Now <= due {
		return out
	}
	settings := o.State.Settings()
	message := "no backup to " + settings.BackupTo + " has completed yet"
	if last := o.State.LastCompleteBackup(); last != nil {
		message = fmt.Sprintf("the last complete backup was created at %s", minute(last.At))
	}
	every := o.State.Cluster().Backups.Every.Std()
	message += fmt.Sprintf("; one is expected every %s", every)
	hint := "check for errors with kontiki backup list, or start a backup with kontiki backup now"
	if settings.BackupEvery == 0 {
		message += ", but the schedule was removed"
		hint = fmt.Sprintf("restore the schedule with kontiki settings set backup_every=%s, or disable backups with kontiki settings set backup_to=", every)
	}
	return append(out, api.Alert{Severity: overdue(o.Now-due, every), Kind: "backup_overdue", Message: "the cluster backup is overdue: " + message, Hint: hint})
}

// overdue returns the severity of a late backup: critical once it is late by a whole interval.
func overdue(late fsm.Time, every time.Duration) string {
	if fsm.Millis(late).Std() > every {
		return api.SeverityCritical
	}
	return api.SeverityWarning
}

func orTry(hint string) string {
	const now = "try again: kontiki backup now"
	if hint == "" {
		return now
	}
	return hint + "; then " + now
}

// bucketAlerts reports a destination that one of the cluster's own projects serves.
func (o View) bucketAlerts() []api.Alert {
	settings, project := o.State.Settings(), o.State.S3Project()
	if project == "" || settings.SnapshotsTo == "" && fsm.BucketOf(settings.BackupTo) == "" {
		return nil
	}
	return []api.Alert{{Severity: api.SeverityWarning, Kind: "bucket_in_cluster",
		Message: fmt.Sprintf("the S3 endpoint is served by project %s, so the backups and snapshots in it are lost with that project or with the cluster. The project's own volumes are not stored there", project),
		Hint:    "use an S3 service outside the cluster, or copy the bucket to another location regularly"}}
}
