package remote

import (
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/volume/remote/layout"
)

func TestOnlyADivergedCopyHasSkippedSnapshots(t *testing.T) {
	at := func(number uint64, created fsm.Time) fsm.VolumeSnapshot {
		return fsm.VolumeSnapshot{Number: number, CreatedAt: created}
	}
	other := []fsm.VolumeSnapshot{at(1, 10), at(2, 30), at(3, 40)}
	for name, c := range map[string]struct {
		chosen   []fsm.VolumeSnapshot
		backupAt fsm.Time
		want     bool
	}{
		"the same":                      {other, 20, false},
		"continued":                     {[]fsm.VolumeSnapshot{at(3, 40), at(4, 50)}, 20, false},
		"continued, and partly expired": {[]fsm.VolumeSnapshot{at(1, 10), at(9, 90)}, 20, false},
		"older than the backup":         {nil, 45, false},
		"none":                          {nil, 20, true},
		"a predecessor":                 {other[:2], 20, true},
		"restarted from the backup":     {[]fsm.VolumeSnapshot{at(2, 50), at(4, 70)}, 20, true},
		"ran beside it":                 {[]fsm.VolumeSnapshot{at(7, 35), at(8, 70)}, 20, true},
	} {
		if got := divergedSnapshot(c.chosen, other, c.backupAt); (got != nil) != c.want || c.want && got.Number != 3 {
			t.Errorf("%s: the skipped snapshot is %+v", name, got)
		}
	}
}

// successor returns a restored cluster that has created a snapshot of its own, beside c's newest.
func (c *cluster) successor() *cluster {
	next := c.cluster(c.Until(c.Applied()))
	disown := fsm.NewCommand(fsm.SnapshotsDisown{}, "test")
	disown.Time += 60_000 // so that its generation sorts last
	if r := next.Append(disown)[0]; r.Err != nil {
		c.t.Fatal(r.Err)
	}
	next.snapshot("db", "of the restored cluster")
	must(c.t, next.sync("db"))
	return next
}

func TestABackupNamesTheSnapshotsOfALaterGeneration(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	p, generation := c.State().Project("db"), layout.OwnGeneration(c.State())
	later := c.successor().State().VolumeSnapshot("db", 2)
	key, err := c.uploader.Key.Project("db")
	must(t, err)
	b, _, err := c.uploader.FindProject(t.Context(), p, key, generation)
	must(t, err)
	if warnings, err := c.uploader.OtherCopies(t.Context(), p, key, generation, 1, b); err != nil || len(warnings) != 1 || !strings.HasSuffix(warnings[0], "--snapshots-from "+later.S3) {
		t.Errorf("the warnings are %q: %v", warnings, err)
	}
	if b, err := c.uploader.FindCatalog(t.Context(), p, key, later.S3); err != nil || b.Snapshots[len(b.Snapshots)-1].Root != later.Root {
		t.Errorf("found %+v: %v", b, err)
	}
}

func TestAnEarlierGenerationThatLosesToTheBackupIsNamed(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	drill := c.successor()
	for generation, want := range map[string]int{c.State().Cluster().Generation: 1, drill.State().Cluster().Generation: 0} {
		imported, err := drill.restored(drill.Applied()).importSnapshots(generation)
		must(t, err)
		if w := imported.Projects[0].Warnings; strings.Count(strings.Join(w, ""), "kontiki volume restore db --snapshot 1 --volume data") != want {
			t.Errorf("from generation %s, the warnings are %q", generation, w)
		}
	}
}

func TestTheSnapshotsOfADeletedSuccessorAreNamed(t *testing.T) {
	c := newCluster(t)
	recreate := func() *fsm.Project {
		c.snapshot("db", "pack")
		must(t, c.sync("db"))
		deleted := c.State().Project("db")
		c.Must(t, fsm.ProjectDelete{Name: "db"})
		must(t, c.uploader.expire(t.Context(), time.Now()))
		c.commitAt(fsm.Millis(deleted.CreatedAt-fsm.Now()).Std()+time.Minute, fsm.ProjectCreate{Name: "db"})
		c.deploy("db")
		return deleted
	}
	first, second := recreate(), recreate()
	key, err := c.uploader.Key.Project("db")
	must(t, err)
	for p, want := range map[*fsm.Project]int{first: 1, second: 0} {
		b, skipped, err := c.uploader.FindProject(t.Context(), p, key, layout.OwnGeneration(c.State()))
		if err != nil || b == nil || !strings.HasSuffix(b.Catalog, projectDir(p)) || len(skipped) != want {
			t.Errorf("for %s, found %+v and skipped %q: %v", projectDir(p), b, skipped, err)
		}
	}
}
