package backup

import (
	"testing"

	"kontiki/fsm"
)

func TestBackupState(t *testing.T) {
	for want, b := range map[string]fsm.Backup{"complete": {State: fsm.BackupWhole}, "incomplete": {State: fsm.BackupWhole, Missing: 1}, "failed": {State: fsm.BackupFailed}} {
		if got := backupState(b); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
