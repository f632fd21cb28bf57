package monitor

import (
	"cmp"
	"fmt"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// backupAlerts are about the backups that the cluster makes by itself: that they fail, and that there has been none for too long, for whatever
// reason. The second one asks for a backup that is there, and for nothing else: it also tells of a schedule that somebody has removed, and of a
// fault that nobody has thought of.
func (o View) backupAlerts() []api.Alert {
	var out []api.Alert
	if b := o.State.OpenBackup(); b != nil && b.Failures > 0 {
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "backup_failing",
			Message: fmt.Sprintf("the cluster's backup fails: node %s: %s", b.Node, b.Message), Hint: orTry(b.Hint)})
	}
	if last := o.State.LastBackup(); last != nil && last.Missing > 0 {
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "backup_failing",
			Message: fmt.Sprintf("the last backup, of %s, is not complete: it lacks %s", minute(last.At), cmp.Or(last.Lacks, fmt.Sprintf("%d parts", last.Missing))),
			Hint:    "check the nodes and their Docker engines with kontiki peers, redeploy projects whose content is missing, then run kontiki backup now"})
	}
	due := o.State.BackupDue()
	if due == 0 || o.Now <= due {
		return out
	}
	settings := o.State.Settings()
	message := "the cluster has made no complete backup to " + settings.BackupTo + " yet"
	if last := o.State.LastCompleteBackup(); last != nil {
		message = fmt.Sprintf("the last complete backup is from %s", minute(last.At))
	}
	every := o.State.Cluster().Backups.Every.Std()
	message += fmt.Sprintf(", and there is to be one every %s", every)
	hint := "see why: kontiki backup list; make one: kontiki backup now"
	if settings.BackupEvery == 0 {
		message += ", until the schedule was removed"
		hint = fmt.Sprintf("set it again: kontiki settings set backup_every=%s; if there are to be no backups: kontiki settings set backup_to=", every)
	}
	return append(out, api.Alert{Severity: overdue(o.Now-due, every), Kind: "backup_overdue", Message: message, Hint: hint})
}

// overdue says how bad it is: as long again without a backup is critical.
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
