package plantext

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// SettingsLosses describes what the changes, as in client.UpdateSettings, delete or stop protecting.
func SettingsLosses(old fsm.Settings, changes map[string]any) []string {
	now := api.SettingsChange{Settings: old}
	now.PublicAddresses, now.BackupRecipients = nil, slices.Clone(old.BackupRecipients) // Unmarshal reuses slices
	if body, err := json.Marshal(changes); err != nil || json.Unmarshal(body, &now) != nil || now.Validate(fsm.LevelNewest) != nil {
		return nil // the node reports what is wrong
	}
	return settingsLosses(old, now.Settings)
}

func settingsLosses(old, now fsm.Settings) (out []string) {
	add := func(applies bool, format string, args ...any) {
		if applies {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	add(now.Keep < old.Keep, "keep is lowered from %d to %d: older deployments of all projects are deleted, and cannot be rolled back to", old.Keep, now.Keep)
	add(now.KeepLogs != 0 && (old.KeepLogs == 0 || now.KeepLogs < old.KeepLogs), "keep_logs is lowered: saved logs that are older than %s are deleted", span(now.KeepLogs))
	add(old.ProtectOldDeployments && !now.ProtectOldDeployments, "protect_old_deployments is turned off: old deployments become public")
	add(old.SnapshotsTo != "" && now.SnapshotsTo == "", "snapshots_to is unset: new snapshots and WAL are no longer stored in S3")
	if old.BackupTo == "" {
		return out
	}
	history := func(s fsm.Settings) fsm.Millis { return s.BackupEvery * fsm.Millis(s.KeepsBackups()) }
	fewer, sameTarget := now.KeepsBackups() < old.KeepsBackups(), now.BackupTo == old.BackupTo
	add(sameTarget && fewer, "backup_keep is lowered from %d to %d: older backups are deleted immediately", old.KeepsBackups(), now.KeepsBackups())
	add(sameTarget && !fewer && now.BackupEvery > 0 && history(now) < history(old), "the backups will cover about %s instead of %s: new ones replace the older ones unless you raise backup_keep",
		span(history(now)), span(history(old)))
	add(old.BackupEvery > 0 && now.BackupEvery == 0, "backup_every is unset: backups are no longer scheduled")
	add(old.BackupVolumes && !now.BackupVolumes, "backup_volumes is turned off: new backups have no volume data")
	for _, key := range old.BackupRecipients {
		add(now.BackupTo != "" && !slices.Contains(now.BackupRecipients, key), "%s is removed from backup_recipients: its key cannot decrypt new backups, which replace the ones that it can", key)
	}
	return out
}

// span formats a duration in days if it is at least two, and otherwise without zero minutes and seconds.
func span(m fsm.Millis) string {
	if days := m.Std().Hours() / 24; days >= 2 {
		return fmt.Sprintf("%.0f days", days)
	}
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(m.Std().String())
}
