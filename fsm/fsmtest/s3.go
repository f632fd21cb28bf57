package fsmtest

import (
	"testing"

	"kontiki/fsm"
)

// SetSnapshotsTo changes the setting snapshots_to. The credential that it names does not exist.
func (l *Log) SetSnapshotsTo(t testing.TB, url string) {
	t.Helper()
	settings := l.State().Settings()
	settings.BackupCredential, settings.SnapshotsTo = "s3", url
	l.Must(t, fsm.SettingsPut{From: l.State().Cluster().ModifyIndex, Settings: settings})
}
