package remote

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/volume/remote/layout"
)

func (c *cluster) moveTo(location string) {
	settings := c.State().Settings()
	settings.SnapshotsTo = location
	c.Must(c.t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: settings})
	clear(c.progress)
}

// commitAt applies a command that a node with another clock has dated.
func (c *cluster) commitAt(offset time.Duration, b fsm.Body) {
	cmd := fsm.NewCommand(b, "test")
	cmd.Time += fsm.Time(offset.Milliseconds())
	if r := c.Append(cmd)[0]; r.Err != nil {
		c.t.Fatal(r.Err)
	}
}

func TestAnImportFindsTheWALInTheLocationOfItsCatalog(t *testing.T) {
	for _, known := range []bool{false, true} {
		c := newCluster(t)
		c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		backup := c.Applied()
		c.snapshotBy(fsm.SnapshotCreate{Project: "db"}, "db", "first", fsm.DatabaseBase{Volume: "data", Archive: "a", Timeline: 1, Time: 1})
		must(t, c.sync("db"))
		former := c.State().Settings().SnapshotsTo
		if c.moveTo("s3://bucket/elsewhere"); known {
			backup = c.Applied()
		}
		clear(c.files) // the upload fails, but the catalog is written
		if err := c.sync("db"); err == nil || len(c.objects("elsewhere/")) == 0 {
			t.Fatalf("the pass returned %v, and the new location has %q", err, c.objects("elsewhere/"))
		}
		next := c.restored(backup)
		next.moveTo("s3://bucket/elsewhere")
		_, err := next.importSnapshots("")
		must(t, err)
		v := next.State().VolumeSnapshot("db", 1)
		if want := ProjectURL(c.State(), c.State().Project("db")); !slices.Contains(v.WALDirectories(), want) || v.S3 != c.State().VolumeSnapshot("db", 1).S3 {
			t.Errorf("known %t: the snapshot from %s is in %s, and its WAL in %q, but not in %s", known, former, v.S3, v.WALDirectories(), want)
		}
	}
}

func TestAnImportUsesTheCopiesOfALaterGeneration(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	c.commitAt(time.Minute, fsm.SnapshotsDisown{})
	backup := c.Applied()
	clear(c.progress)
	must(t, c.sync("db"))
	next := c.restored(backup)
	_, err := next.importSnapshots(c.State().Cluster().Generation)
	if got, want := next.State().VolumeSnapshot("db", 1).S3, ProjectURL(c.State(), c.State().Project("db")); err != nil || got != want {
		t.Errorf("the snapshot is in %s, want %s: %v", got, want, err)
	}
}

func TestABackupFindsTheNewestLocationOfItsGeneration(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	first := c.State().Settings().SnapshotsTo
	c.moveTo("s3://bucket/elsewhere")
	c.commitAt(time.Minute, fsm.SnapshotCreate{Project: "db"})
	c.snapshotBy(fsm.ClusterUptime{}, "db", "second") // completes the pending one
	must(t, c.sync("db"))
	second := layout.OwnGeneration(c.State())
	c.moveTo(first)
	key, err := c.uploader.Key.Project("db")
	must(t, err)
	b, warnings, err := c.uploader.FindProject(t.Context(), c.State().Project("db"), key, append(GenerationsSince(c.State(), second), "s3://gone/"+c.State().Cluster().Generation)...)
	if err != nil || b == nil || b.Last != 2 || len(warnings) != 1 || !strings.Contains(warnings[0], "cannot read s3://gone/") {
		t.Errorf("found %+v with warnings %q: %v", b, warnings, err)
	}
}

func TestALaterBackupOfProductionIsNotOneOfItsDrill(t *testing.T) {
	c := newCluster(t)
	drill, production, now := c.restored(c.Applied()), layout.OwnGeneration(c.State()), c.State().LogTime
	const day = 24 * 3_600_000
	if s := drill.State(); OfAnotherCopy(s, production, now) || !OfAnotherCopy(s, production, now+day) || OfAnotherCopy(s, layout.OwnGeneration(s), now+day) {
		t.Error("only production's backup from after the drill began is of another copy")
	}
}

func TestADeletedProjectThatWasDatedAheadDoesNotHideItsSuccessor(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "before the deletion")
	must(t, c.sync("db"))
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	must(t, c.uploader.expire(t.Context(), time.Now()))
	c.commitAt(-time.Hour, fsm.TrashRestore{Project: "db", IDs: []string{c.State().Trash()[0].ID}})
	backup := c.Applied()
	c.deploy("db")
	c.snapshot("db", "after the restore")
	must(t, c.sync("db"))
	imported, err := c.restored(backup).importSnapshots("")
	if err != nil || len(imported.Projects) != 1 || imported.Projects[0].Volumes[0].Snapshot != c.State().Project("db").LastSnapshot {
		t.Errorf("imported %+v: %v", imported, err)
	}
}

func TestAnImportWarnsOfAProjectThatWasDeletedAfterTheBackup(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	backup := c.Applied()
	for _, deleted := range []bool{false, true} {
		if deleted {
			c.Must(t, fsm.ProjectDelete{Name: "db"})
			must(t, c.uploader.expire(t.Context(), time.Now()))
		}
		imported, err := c.restored(backup).importSnapshots("")
		if err != nil || len(imported.Projects) != 1 || strings.Contains(strings.Join(imported.Projects[0].Warnings, ""), "was deleted after") != deleted {
			t.Errorf("deleted %t: imported %+v: %v", deleted, imported, err)
		}
	}
}
