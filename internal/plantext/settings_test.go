package plantext

import (
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestSettingsLosses(t *testing.T) {
	const hour = 3_600_000
	old := fsm.DefaultSettings()
	old.ProtectOldDeployments = true
	old.BackupSettings = fsm.BackupSettings{BackupEvery: 24 * hour, BackupTo: "/backups", BackupRecipients: []string{"age1a"}, BackupVolumes: true, SnapshotsTo: "s3://bucket"}
	for _, tt := range []struct {
		change func(*fsm.Settings)
		want   string
	}{
		{func(s *fsm.Settings) { s.Keep, s.KeepLogs, s.BackupKeep, s.SnapshotsTo = 10, 0, 7, "s3://other" }, ""},
		{func(s *fsm.Settings) {
			s.BackupEvery, s.BackupKeep, s.BackupRecipients = 12*hour, 14, []string{"age1b", "age1a"}
		}, ""},
		{func(s *fsm.Settings) { s.BackupTo, s.BackupKeep = "/other", 1 }, ""}, // the files at the former destination stay
		{func(s *fsm.Settings) { s.Keep = 1 }, "keep is lowered from 5 to 1"},
		{func(s *fsm.Settings) { s.KeepLogs = 7 * 60_000 }, "older than 7m are"},
		{func(s *fsm.Settings) { s.ProtectOldDeployments = false }, "become public"},
		{func(s *fsm.Settings) { s.SnapshotsTo = "" }, "snapshots_to is unset"},
		{func(s *fsm.Settings) { s.BackupKeep = 1 }, "backup_keep is lowered from 7 to 1"},
		{func(s *fsm.Settings) { s.BackupEvery = 24 * 60_000 }, "about 2h48m instead of 7 days"},
		{func(s *fsm.Settings) { s.BackupEvery = 0 }, "no longer scheduled"},
		{func(s *fsm.Settings) { s.BackupVolumes = false }, "no volume data"},
		{func(s *fsm.Settings) { s.BackupRecipients = []string{"age1b"} }, "age1a is removed"},
	} {
		now := old
		tt.change(&now)
		if got := settingsLosses(old, now); len(got) != min(len(tt.want), 1) || !strings.Contains(strings.Join(got, ""), tt.want) {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}
