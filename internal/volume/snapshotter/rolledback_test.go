package snapshotter

import (
	"testing"

	"kontiki/fsm"
)

func TestADiskFromBeforeTheNewestSnapshotIsReported(t *testing.T) {
	m, log := newHolder(t)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	image, current := m.Store, newStore(t)
	want := func(what string, number uint64, held bool) {
		t.Helper()
		must(t, m.reportRollback(t.Context()))
		if got := log.State().VolumeSnapshot("db", number).Shrunk; (len(got) == 1 && got[0].RolledBack) != held {
			t.Errorf("%s: snapshot %d has %+v", what, number, got)
		}
	}
	addSnapshot(t, log, image, "first", "yesterday")
	want("an intact disk", 1, false)
	addSnapshot(t, log, current, "second", "today")
	m.Store = newStore(t)
	want("a deleted store", 2, false)
	m.Store = image
	want("an earlier image", 2, true)
}
