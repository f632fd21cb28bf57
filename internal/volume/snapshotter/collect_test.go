package snapshotter

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestOverdueGarbageCollectionDelaysScheduledSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, log := newHolder(t, "n2", "n3")
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		spec := fsm.DefaultSpec()
		spec.Container.Volumes, spec.Snapshots.Every = []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000
		log.DeployImage(t, "plain", "n1", spec)
		log.DeployImage(t, "new", "n1", spec)
		spec.Failover.MaxLoss = 7 * 60_000
		log.DeployImage(t, "failover", "n1", spec)
		kept, _ := addSnapshot(t, log, m.Store, "manifest", "pack")
		expired, garbage := addSnapshot(t, log, m.Store, "manifest", "garbage")
		log.Must(t, fsm.SnapshotDelete{Project: "db", Number: expired.Number})

		finish := func(project string) {
			s := log.State()
			log.Must(t, fsm.SnapshotReport{Ref: s.VolumeSnapshot(project, s.Project(project).LastSnapshot).Ref(), Root: kept.Root})
		}
		log.Must(t, fsm.SnapshotCreate{Project: "db"})
		overlap := func(d time.Duration) { // a snapshot of db is pending whenever the node tries to collect
			must(t, m.collect(t.Context(), &maintenance{}))
			<-time.After(d)
			finish("db")
			log.Must(t, fsm.SnapshotCreate{Project: "db"})
		}
		want := func(waiting string) {
			t.Helper()
			var got []string
			for _, project := range []string{"plain", "failover", "new"} {
				if m.nextJob(log.State(), queue{project: project}, newSlots()) == nil {
					got = append(got, project)
				}
			}
			if strings.Join(got, " ") != waiting {
				t.Errorf("the projects %q wait, want %q", got, waiting)
			}
		}
		overlap(28 * time.Minute)
		for _, project := range []string{"plain", "failover"} {
			log.Must(t, fsm.SnapshotOrder{Project: project, Node: "n1"})
			finish(project)
		}
		overlap(time.Minute)
		want("")
		overlap(time.Minute)
		want("plain") // a failover could not use the last snapshot yet
		log.Must(t, fsm.SnapshotCopy{Ref: log.State().VolumeSnapshot("failover", 1).Ref(), Node: "n2"})
		want("plain failover")
		overlap(time.Minute)
		want("plain")
		overlap(9 * time.Minute)
		want("")
		overlap(30 * time.Minute)
		want("plain")

		finish("db")
		want("plain")
		must(t, m.collect(t.Context(), &maintenance{}))
		want("")
		if _, err := m.Store.Blobs.Stat(garbage.Digest); errs.CodeOf(err) != errs.NotFound {
			t.Errorf("the expired pack was not removed: %v", err)
		}
	})
}
