package config

import (
	"testing"

	"kontiki/fsm"
)

func TestSnapshotsShorthand(t *testing.T) {
	for text, want := range map[string]fsm.SnapshotPolicy{"snapshots: 1h": {Every: 3_600_000}, "snapshots: off": {}} {
		if p, err := ReadProject([]byte(text), Reading{}); err != nil || p.Spec.Snapshots == nil || *p.Spec.Snapshots != want {
			t.Errorf("%s: got %+v, %v", text, p.Spec.Snapshots, err)
		}
	}
}
