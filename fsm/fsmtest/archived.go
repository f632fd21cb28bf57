package fsmtest

import (
	"cmp"
	"testing"

	"kontiki/fsm"
)

// NewArchived returns a cluster whose project "shop" runs on n1. It has a PostgreSQL service with a WAL archive for each name, which
// mounts the volume of that name.
func NewArchived(t testing.TB, names ...string) *Log {
	t.Helper()
	l, services := NewReplicated(t, 3).Log, PostgresServices(fsm.PostgresArchived, "v1", "v1")[:1]
	for _, name := range names {
		db := PostgresServices(fsm.PostgresArchived, "v1", name)[1]
		db.Name, db.Spec.Container.Volumes[0].Name = name, name
		services = append(services, db)
	}
	l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), services...)
	return l
}

// AddBases creates a snapshot of a project that has the bases, and returns it. root may be "".
func (l *Log) AddBases(t testing.TB, project, root string, bases ...fsm.DatabaseBase) *fsm.VolumeSnapshot {
	t.Helper()
	l.Must(t, fsm.SnapshotCreate{Project: project})
	ref := l.State().VolumeSnapshot(project, l.State().Project(project).LastSnapshot).Ref()
	l.Must(t, fsm.SnapshotReport{Ref: ref, Root: cmp.Or(root, digestOf(project)), Bases: bases})
	return l.State().VolumeSnapshot(project, ref.Number)
}

// StartRecovery reports a volume as missing on n1, and starts its automatic restore from the newest snapshot.
func (l *Log) StartRecovery(t testing.TB, project, volume string) {
	t.Helper()
	p := l.State().Project(project)
	l.Must(t, fsm.VolumesReport{Project: project, Node: "n1", Volumes: []fsm.FoundVolume{{Name: volume, Generation: p.VolumeGeneration(volume, "n1")}}},
		fsm.SnapshotsImport{Project: project, Key: *cmp.Or(p.SnapshotKey, &fsm.Sealed{Key: "k1", Box: []byte("box")}), Last: p.LastSnapshot, Recover: true},
		fsm.RecoveryStart{ID: fsm.NewID(), Project: project, Volume: volume, Node: "n1"})
}
