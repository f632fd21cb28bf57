package attach_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/attach"
)

// snapshot creates a snapshot of the project, and returns the command that restores it.
func (s shop) snapshot() fsm.RestoreStart {
	s.t.Helper()
	s.Must(s.t, fsm.SnapshotCreate{Project: "shop"})
	v := s.State().VolumeSnapshot("shop", s.State().Project("shop").LastSnapshot)
	s.Must(s.t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	return fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: v.Number}
}

func TestRestoreRefusesDataThatTheDatabaseCannotOpen(t *testing.T) {
	for _, wrote := range []string{"postgres:17-alpine", "postgres:16-bookworm"} {
		for _, from := range []string{"snapshot", "trash"} {
			t.Run(wrote+" "+from, func(t *testing.T) {
				s := newShop(t)
				s.deploy()
				s.add(attach.Options{Image: wrote})
				var restore fsm.Body = s.snapshot()
				s.remove("")
				if s.add(attach.Options{}); from == "trash" {
					s.Must(t, fsm.ProjectStop{Project: "shop"})
					restore = s.restoreOldest()
				}
				s.requireRefused(restore, errs.Conflict, "written by "+wrote)
			})
		}
	}
}

func TestSnapshotIsRestoredAfterAMinorUpdate(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{Image: "postgres:17.2"})
	restore, id := s.snapshot(), fsm.NewID()
	s.apply(fsm.DatabaseUpdate{ID: id, Project: "shop", Image: &fsm.Image{Reference: "docker.io/library/postgres:17.6-bookworm"}}, id)
	s.Must(t, restore)
}

func TestReuseChecksTheImageOfARestoredSnapshot(t *testing.T) {
	s := newShop(t)
	s.deploy()
	s.add(attach.Options{Image: "postgres:17-alpine"})
	restore := s.snapshot()
	s.remove("")
	s.add(attach.Options{})
	s.remove("")
	s.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{s.State().Trash()[1].ID}}, restore)
	for r := s.State().Project("shop").Restore; r.Active(); r = s.State().Project("shop").Restore {
		s.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
	}
	s.requireRefused(s.reuse(attach.Options{}), errs.Exists, "written by postgres:17-alpine")
}

func TestRestoreChecksTheImageOfAComposeDatabase(t *testing.T) {
	s := newShop(t)
	deploy := func(image string) *fsm.Deployment {
		b, pg := s.createCommand(fsm.DefaultSpec()), postgresService(image)
		pg.Spec.Container.Volumes = append([]fsm.Volume{{Name: "dumps", Path: "/dumps"}}, pg.Spec.Container.Volumes...)
		return s.try(b, b.ID, service("web"), pg)
	}
	changeMajor := func(image string) {
		s.requireFailed(deploy(image), "accept-change")
		s.Must(t, fsm.VolumeAcceptChange{Project: "shop", Deployment: s.State().RefusedVolumeChange(s.State().Project("shop")).ID})
		if d := deploy(image); d.Status != fsm.StatusActive || s.service("pg").Stopped {
			t.Fatalf("%s does not run: %+v", image, d.Failure)
		}
	}
	deploy("postgres:15")
	restore := s.snapshot()
	changeMajor("postgres:17")
	s.requireRefused(restore, errs.Conflict, "volume pgdata of the database pg: the data was written by postgres:15")

	s.Must(t, fsm.ProjectStop{Project: "shop"}) // as the error advises
	s.Must(t, restore)
	for r := s.State().Project("shop").Restore; r.Active(); r = s.State().Project("shop").Restore {
		s.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
	}
	if d := deploy("postgres:15"); d.Status != fsm.StatusActive || s.service("pg").Stopped {
		t.Fatalf("the image of the restored data does not run: %+v", d.Failure)
	}
	restore.ID = fsm.NewID()
	s.Must(t, restore)
}

func TestACloneHasNoWriterOfAnUnrelatedVolume(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{Image: "postgres:16-bookworm"})
	s.add(attach.Options{Service: "analytics", Variable: "ANALYTICS_URL"})
	s.Must(t, fsm.SnapshotCreate{Project: "shop"})
	base := s.State().VolumeSnapshot("shop", s.State().Project("shop").LastSnapshot)
	s.Must(t, fsm.SnapshotReport{Ref: base.Ref(), Root: "sha256:" + strings.Repeat("a", 64),
		Bases: []fsm.DatabaseBase{{Service: "analytics", Volume: "analytics-data", Archive: "a", Timeline: 1, Time: 100}}})
	for volume, clone := range map[string]bool{"db-data": true, "analytics-data": false} { // a clone has the name of the target's volume
		s.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: volume, Target: fsm.PointInTime{Service: "analytics", Base: base.Number, Time: 100, Clone: clone}})
		v := s.State().VolumeSnapshot("shop", s.State().Project("shop").LastSnapshot)
		if (len(v.WrittenBy) == 0) != clone {
			t.Errorf("the snapshot of %s was written by %+v", volume, v.WrittenBy)
		}
		s.Must(t, fsm.SnapshotDelete{Project: "shop", Number: v.Number})
	}
}

func TestTheHintsOfARefusedRestoreWork(t *testing.T) {
	for _, only := range []bool{false, true} {
		s, old := newShop(t), attach.Options{Image: "postgres:16-bookworm", Variable: "PG_URL"}
		if !only {
			s.deploy()
		}
		s.add(attach.Options{Engine: fsm.EngineRedis})
		s.add(old)
		snapshot := s.snapshot()
		snapshot.Volume = "db-data"
		s.remove("db")
		trash := s.restoreOldest()
		s.add(attach.Options{Variable: "PG_URL"})
		s.remove("redis")
		s.Must(t, fsm.ProjectStop{Project: "shop"})
		s.requireRefused(snapshot, errs.Conflict, "postgres --name db --variable PG_URL --image docker.io/library/postgres:16-bookworm")
		s.requireRefused(trash, errs.Conflict, "kontiki db add shop postgres --name db --variable PG_URL --reuse-volume")
		for _, b := range []fsm.Body{snapshot, trash} {
			if hint := errs.From(s.Try(b)).Hint; strings.Contains(hint, "kontiki db remove shop db") == only {
				t.Errorf("the database is the only service: %t; the hint is %q", only, hint)
			}
		}
		if only {
			s.Must(t, fsm.ProjectDelete{Name: "shop"})
		} else {
			s.remove("db")
		}
		s.Must(t, trash)
		b := s.reuse(old)
		s.apply(b, b.ID)
	}
}

func TestTheApplicationWaitsForTheCommitsAfterAGap(t *testing.T) {
	s := newShop(t)
	s.deploy()
	s.add(attach.Options{})
	restore := s.snapshot()
	s.remove("")
	s.Must(t, s.restoreOldest(), restore)
	finish := func() {
		for r := s.State().Project("shop").Restore; r.Active(); r = s.State().Project("shop").Restore {
			s.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
		}
	}
	finish()
	// Simulate an automatic restore whose replay has stopped at a gap.
	s.State().Project("shop").Volumes[0].IncompleteReplay = &fsm.IncompleteReplay{Snapshot: restore.Snapshot, Error: "the WAL archive has a gap", RestoredAt: s.State().LogTime}

	s.requireRefused(s.reuse(attach.Options{}), errs.Conflict, "kontiki stop shop")
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	b := s.reuse(attach.Options{})
	s.apply(b, b.ID)
	later, app := *s.State(), &fsm.Deployment{Project: "shop"}
	later.LogTime += fsm.Time(72 * time.Hour.Milliseconds())
	if err := later.CheckRestoredDatabases(app); err == nil || !strings.Contains(errs.From(err).Hint, "kontiki db status shop db") {
		t.Errorf("a deployment of the application gets %v", err)
	}
	s.Must(t, s.snapshot()) // a later snapshot lacks the same commits
	finish()
	if s.State().CheckRestoredDatabases(app) == nil {
		t.Error("restoring a later snapshot has ended the check")
	}
	s.Must(t, fsm.SnapshotDelete{Project: "shop", Number: restore.Snapshot})
	if err := s.State().CheckRestoredDatabases(app); err != nil {
		t.Errorf("after the commits were given up: %v", err)
	}
}

func TestAnAddedDatabaseDoesNotGetTheDataOfAComposeService(t *testing.T) {
	for engine, want := range map[fsm.DatabaseEngine]errs.Code{fsm.EnginePostgres: errs.Conflict, fsm.EngineMariaDB: errs.Conflict, fsm.EngineRedis: ""} {
		s := newShop(t)
		volume := s.add(attach.Options{Engine: engine}).Spec.Container.Volumes[0].Name
		b := fsm.VolumeImport{ID: fsm.NewID(), Project: "shop", Volume: volume, Node: "n1", Root: "sha256:" + strings.Repeat("b", 64), WrittenBy: s.State().Project("shop").VolumeWriters[volume]}
		if err := b.Check(s.State()); err != nil {
			t.Errorf("%s, its own data: %v", engine, err)
		}
		if b.WrittenBy.Declared = true; errs.CodeOf(b.Check(s.State())) != want {
			t.Errorf("%s: got %v", engine, b.Check(s.State()))
		}
	}
}

func TestARecoveryDoesNotStartAnAddedDatabaseOnAnotherImagesData(t *testing.T) {
	for image, waits := range map[string]bool{"postgres:17.9-bookworm": false, "postgres:17-trixie": true, "postgres:18-bookworm": true} {
		s := newShop(t)
		s.deploy()
		s.add(attach.Options{Image: "postgres:17-bookworm"})
		b, err := s.State().ExportProject("shop")
		if err != nil {
			t.Fatal(err)
		}
		b.Snapshots = &fsm.SnapshotsImport{Project: "shop", Key: fsm.Sealed{Key: "k1", Box: []byte("box")}, Last: 1, Recover: true, Snapshots: []fsm.VolumeSnapshot{{
			Number: 1, Node: "n1", Volumes: []string{"db-data"}, Trigger: fsm.SnapshotManual, CreatedAt: 2000, Root: "sha256:" + strings.Repeat("a", 64), S3: "s3://bucket/shop",
			WrittenBy: map[string]fsm.VolumeWriter{"db-data": {Engine: fsm.EnginePostgres, Image: image}}}}}
		b.ID, s = fsm.NewID(), newShop(t)
		s.Must(t, b)
		warnings := strings.Join(api.ImportedProjectOf(s.State(), s.State().Project("shop")).Warnings, "\n")
		if strings.Contains(warnings, "--image "+image) != waits || strings.Contains(warnings, "kontiki volume restore shop --snapshot 1 --volume db-data") != waits {
			t.Errorf("%s: the warnings are %q", image, warnings)
		}
		recovery := fsm.RecoveryStart{ID: fsm.NewID(), Project: "shop", Volume: "db-data", Node: "n1"}
		if !waits {
			s.Must(t, recovery)
			continue
		}
		s.requireRefused(recovery, errs.Conflict, "kontiki db remove shop db`, `kontiki db add shop postgres")
		s.Must(t, fsm.ProjectStop{Project: "shop"})
		s.remove("db")
		s.add(attach.Options{Image: image})
		s.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 1, Volume: "db-data"})
	}
}

func TestReplicasBesideADatabaseKeepTheirVolumesDuringAMove(t *testing.T) {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	s, spec := shop{fsmtest.New(t, fsm.DefaultSettings(), nodes...), t}, fsm.DefaultSpec()
	s.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec.Replicas, spec.Container.Overlap, spec.Container.Volumes = 2, true, []fsm.Volume{{Name: "files", Path: "/files"}}
	s.DeployReplicas(t, "shop", spec, "n1", "n2")
	add := s.addCommand(attach.Options{})
	s.Must(t, add)
	s.RunOn(t, add.ID, "n1", func(w *fsm.Deployment) []string { return []string{"n1", "n2"}[:max(w.Spec.Replicas, 1)] }, nil)
	s.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: "shop", Volume: "files", From: "n1", To: "n3"})
	repair := func(nodes ...string) {
		for _, node := range nodes {
			for _, r := range slices.Collect(s.State().PendingRepairs(node)) {
				s.Must(t, fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt, Instance: fsm.Instance{Node: node}})
			}
		}
	}
	for p := s.State().Project("shop"); p.Restore.Active(); p = s.State().Project("shop") {
		repair("n1", "n2", "n3")
		if v := s.State().VolumeSnapshot("shop", p.Restore.Snapshot); p.Restore.Phase == fsm.RestoreCopying || p.Restore.Phase == fsm.RestoreStopping {
			s.Must(t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
			continue
		}
		report := p.MoveReport()
		report.Finished = true
		s.Must(t, report)
	}
	repair("n3") // the replica on n2 has yet to start again
	if got := s.State().VolumeNodes(s.service("")); !slices.Equal(got, []string{"n2", "n3"}) {
		t.Errorf("the current volumes are on %v after %+v", got, s.State().Project("shop").Restore)
	}
}

func TestARecoveryOfRedisPrintsStepsThatAreAccepted(t *testing.T) {
	for image, want := range map[string]string{"redis:8.0": "select its image with kontiki db update", "valkey/valkey:9": "kontiki db remove shop redis"} {
		s := newShop(t)
		s.deploy()
		volume := s.add(attach.Options{Engine: fsm.EngineRedis, Image: "redis:7.4"}).Spec.Container.Volumes[0].Name
		b, err := s.State().ExportProject("shop")
		if err != nil {
			t.Fatal(err)
		}
		b.Snapshots = &fsm.SnapshotsImport{Project: "shop", Key: fsm.Sealed{Key: "k1", Box: []byte("box")}, Last: 1, Recover: true, Snapshots: []fsm.VolumeSnapshot{{
			Number: 1, Node: "n1", Volumes: []string{volume}, Trigger: fsm.SnapshotManual, CreatedAt: 2000, Root: "sha256:" + strings.Repeat("a", 64), S3: "s3://bucket/shop",
			WrittenBy: map[string]fsm.VolumeWriter{volume: {Engine: fsm.EngineRedis, Image: image}}}}}
		b.ID, s = fsm.NewID(), newShop(t)
		s.Must(t, b)
		if warnings := strings.Join(api.ImportedProjectOf(s.State(), s.State().Project("shop")).Warnings, "\n"); !strings.Contains(warnings, want) {
			t.Errorf("%s: the warnings are %q", image, warnings)
		}
	}
}
