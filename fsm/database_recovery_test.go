package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestRecoveredSnapshot(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Container.Postgres = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}, fsm.PostgresArchived
	log.DeployImage(t, "shop", "n1", spec)
	refused := func(b fsm.Body, code errs.Code) {
		t.Helper()
		if err := log.Append(fsm.NewCommand(b, "test"))[0].Err; err == nil || err.Code != code {
			t.Errorf("%+v: %v, want %s", b, err, code)
		}
	}
	report := func(number uint64, bases ...fsm.DatabaseBase) fsm.SnapshotReport {
		return fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("shop", number).Ref(), Root: "sha256:" + strings.Repeat("a", 64), Bases: bases}
	}
	request := func(base uint64, at fsm.Time) fsm.DatabaseRecover {
		return fsm.DatabaseRecover{Project: "shop", Volume: "data", Target: fsm.PointInTime{Base: base, Time: at}}
	}
	schedule := fsm.SnapshotOrder{Project: "shop", Node: "n1"}
	log.Must(t, schedule)
	refused(request(1, 100), errs.Conflict)
	refused(report(1, fsm.DatabaseBase{Volume: "other", Archive: "a", Timeline: 1, Time: 100}), errs.BadCommand)
	log.Must(t, report(1, fsm.DatabaseBase{Volume: "data", Archive: "a", Timeline: 1, Time: 100}))
	refused(request(1, 99), errs.Conflict)
	log.Must(t, request(1, 100))
	refused(request(1, 100), errs.Conflict)

	// A pending recovery neither stands in for a scheduled snapshot nor loses its base to them.
	for number := uint64(3); number < 10; number++ {
		log.Must(t, schedule)
		log.Must(t, report(number))
	}
	if log.State().VolumeSnapshot("shop", 1) == nil {
		t.Error("retention has removed the base")
	}
	log.Must(t, fsm.SnapshotDelete{Project: "shop", Number: 2}, schedule)
	log.Must(t, report(10, fsm.DatabaseBase{Volume: "data", Archive: "a", Timeline: 1, Time: 200}), request(10, 200))
	log.Must(t, report(11))
	if s := log.State(); s.LatestSnapshot("shop", "data", "n1").Number != 10 || s.Project("shop").Restore != nil {
		t.Error("the recovered snapshot is used without a request")
	}

	// This pull request is not known to come from the project's own repository.
	for _, number := range []uint64{9, 10, 11} { // 9 has no base
		refused(fsm.RestoreStart{ID: fsm.NewID(), Project: "pr7--shop", Source: "shop", Snapshot: number}, errs.Forbidden)
	}
	log.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 11})
}

func TestADatabaseIsIdentifiedByItsVolume(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	database := func(name string, volumes ...string) fsm.Service {
		x := fsmtest.Service(name, name)
		x.Spec.Container.Postgres = fsm.PostgresArchived
		for _, v := range volumes {
			x.Spec.Container.Volumes = append(x.Spec.Container.Volumes, fsm.Volume{Name: v, Path: "/" + v})
		}
		return x
	}
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), database("orders", "orders"), database("reports", "reports", "orders"), fsmtest.Service("web", "1", fsm.Route{}))
	s := log.State()
	for _, x := range []struct {
		now, service, volume string
		want                 bool
	}{
		{"orders", "orders", "orders", true},
		{"orders", "former-name", "orders", true},
		{"orders", "orders", "reports", false},
		{"reports", "orders", "orders", false},
	} {
		if got := s.SameDatabase(s.Workload(s.ActiveOf(s.Project("shop")), x.now), x.service, x.volume); got != x.want {
			t.Errorf("%+v: got %t", x, got)
		}
	}
}

func TestRetentionKeepsTheFirstAndTheNewestBaseOfAnArchive(t *testing.T) {
	log := fsmtest.NewReplicated(t, 1)
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Container.Postgres = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}, fsm.PostgresArchived
	log.DeployImage(t, "shop", "n1", spec)
	snapshots := func(archives string, later time.Duration, want ...uint64) {
		t.Helper()
		for _, archive := range archives {
			log.Must(t, fsm.SnapshotOrder{Project: "shop", Node: "n1"})
			report := fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("shop", log.State().Project("shop").LastSnapshot).Ref(), Root: "sha256:" + strings.Repeat("a", 64)}
			if archive != '-' {
				report.Bases = []fsm.DatabaseBase{{Volume: "data", Archive: string(archive), Timeline: 1, Time: 100}}
			}
			cmd := fsm.NewCommand(report, "test")
			cmd.Time += fsm.Time(later.Milliseconds())
			if r := log.Append(cmd)[0]; r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		var got []uint64
		for _, v := range log.State().VolumeSnapshots("shop") {
			if len(v.Bases) > 0 {
				got = append(got, v.Number)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %s, the snapshots with a base are %v, want %v", later, got, want)
		}
	}
	snapshots("aaabbb--------", 0, 1, 4, 6) // the volume moves, and then the database stops running
	const week = 7*24*time.Hour + time.Hour
	log.Must(t, fsm.ClusterUptime{Uptime: fsm.Millis(week.Milliseconds())})
	snapshots("-", week, 6)
}

func TestVolumesAreNotRestoredElsewhereDuringARecovery(t *testing.T) {
	l := fsmtest.NewArchived(t, "db")
	base := l.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "db", Volume: "db", Archive: "a", Timeline: 1, Time: 1})
	l.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: "db", Target: fsm.PointInTime{Service: "db", Base: base.Number, Time: 2}})
	restore := fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: base.Number, To: "n2"}
	if err := l.Try(restore); errs.CodeOf(err) != errs.Conflict || errs.From(err).Field != "to" {
		t.Errorf("the services would be stopped until the recovery ends: %v", err)
	}
	l.Must(t, fsm.SnapshotDelete{Project: "shop", Number: l.State().Project("shop").LastSnapshot}, restore)
}

func TestARestoreDoesNotStopAServiceThatCouldNotStartAgain(t *testing.T) {
	r, services := fsmtest.NewReplicated(t, 3), fsmtest.PostgresServices("", "1", "1")
	label := func(disk string) fsm.Body {
		return fsm.NodeDescribe{ID: "n1", Info: fsm.NodeInfo{Memory: 1 << 32, MilliCPU: 2000, Labels: map[string]string{"disk": disk}}}
	}
	services[1].Scheduling.Constraints = []string{"node.labels.disk == ssd"}
	r.Must(t, label("ssd"))
	r.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), services...)
	restore := fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: r.AddBases(t, "shop", "").Number}
	r.Must(t, label("hdd"))
	if err := r.Try(restore); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("got %v", err)
	}
	r.Must(t, label("ssd"), restore)
}

func TestAHostRightIsKeptForAServiceThatARestoreHasStopped(t *testing.T) {
	r, services := fsmtest.NewReplicated(t, 3), fsmtest.PostgresServices("", "1", "1")
	right := fsm.HostRightGrant{Project: "shop", Right: "path:/srv/media"}
	services[1].Spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/media", Target: "/media", ReadOnly: true}}
	r.Must(t, fsm.ProjectCreate{Name: "shop"}, right)
	r.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), services...)
	restore := fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: r.AddBases(t, "shop", "").Number}
	r.Must(t, restore, fsm.RestoreReport{Project: "shop", ID: restore.ID, Phase: fsm.RestoreVerifying})
	if err := r.Try(fsm.HostRightRevoke(right)); errs.CodeOf(err) != errs.Conflict || !r.Workload("db").Stopped {
		t.Errorf("got %v", err)
	}
}

func TestASwitchoverDoesNotEndARecoveryOrARestore(t *testing.T) {
	r := fsmtest.NewSharingNode(t, fsm.SnapshotPolicy{})
	r.AddSnapshot("n1", fsm.SnapshotReport{Bases: []fsm.DatabaseBase{{Service: "db", Volume: "data", Archive: "0123456789abcdef", Timeline: 1, Position: 1, Time: 1}}})
	r.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: "data", Target: fsm.PointInTime{Service: "db", Base: 1, Time: 2}})
	r.Fence()
	r.Promote("n2")
	if v := r.State().VolumeSnapshot("shop", 2); v.Node != "n1" || v.Status != fsm.SnapshotPending {
		t.Errorf("the recovery is %+v", v)
	}
	r.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 1, Volume: "data"})
	if err := r.Try(fsm.DatabaseSwitchover{Group: r.Group().Ref()}); err == nil || !strings.Contains(err.Error(), "being restored") {
		t.Errorf("a switchover during a restore: %v", err)
	}
}
