package snapshotter

import (
	"testing"

	"kontiki/fsm"
	"kontiki/internal/volume/snapshot"
)

func TestAVolumeWithAnotherWriterIsPausedDespiteABaseBackup(t *testing.T) {
	mounting := func(id string, readOnly bool) *fsm.Deployment {
		return &fsm.Deployment{ID: id, Spec: fsm.Spec{Container: fsm.Container{Volumes: []fsm.Volume{{Name: "data", ReadOnly: readOnly}}}}}
	}
	db := mounting("db", false)
	for name, c := range map[string]struct {
		dir    string
		other  *fsm.Deployment
		paused bool
	}{
		"a writer":                      {"data/pg", mounting("app", false), true},
		"a reader":                      {"data/pg", mounting("app", true), false},
		"the database fills the volume": {"data", mounting("app", false), false},
	} {
		all := baseBackups{workloads: []*fsm.Deployment{db}, services: []*fsm.Deployment{db, c.other},
			dirs: []snapshot.Online{{Dir: c.dir}}, bases: []fsm.DatabaseBase{{Volume: "data"}}}
		if got := all.pausing([]string{"data"}); len(got) == 1 != c.paused {
			t.Errorf("%s: pauses %v", name, got)
		}
	}
}
