package config

import (
	"reflect"
	"testing"

	"kontiki/fsm"
)

func TestSnapshotsShorthand(t *testing.T) {
	for text, want := range map[string]fsm.SnapshotPolicy{"snapshots: 1h": {Every: 3_600_000}, "snapshots: off": {},
		"snapshots: {every: off, hook: {command: dump, volume: dumps}}":                  {Off: true, Hook: &fsm.SnapshotHook{Command: []string{"dump"}, Volume: "dumps"}},
		"snapshots: {hook: {command: pg_dump -f /dumps/db, volume: dumps, timeout: 1m}}": {Hook: &fsm.SnapshotHook{Command: []string{"pg_dump", "-f", "/dumps/db"}, Volume: "dumps", Timeout: 60_000}}} {
		if p, err := ReadProject([]byte(text), Reading{}); err != nil || p.Spec.Snapshots == nil || !reflect.DeepEqual(*p.Spec.Snapshots, want) {
			t.Errorf("%s: got %+v, %v", text, p.Spec.Snapshots, err)
		}
	}
}
