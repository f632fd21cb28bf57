package trash

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// unmountedDisk is an engine that has no volumes.
type unmountedDisk struct{ equalVolumes }

func (unmountedDisk) MeasureVolume(context.Context, engine.VolumeRef) (volume.Usage, error) {
	return volume.Usage{}, errs.New(errs.NotFound, "no such volume")
}

// deleteWhileUnmounted deletes a project whose node sees no volumes. It returns the node's trash and the project's entry.
func deleteWhileUnmounted(t *testing.T) (*fsmtest.Log, *Trash, *fsm.TrashEntry) {
	log, spec := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}), fsm.DefaultSpec()
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "shop", "n1", spec)
	log.Must(t, fsm.ProjectDelete{Name: "shop"}, fsm.TrashAdd{Project: "shop", Name: "unrecorded", Node: "n1", Reason: "test"})
	bin := &Trash{Node: "n1", Replica: log.FSM, CatchUp: func(context.Context) error { return nil }, Propose: log.Propose, Engine: unmountedDisk{}}
	passAfter(t, bin, 0)
	passAfter(t, bin, expiryInterval)
	entries := log.State().Trash()
	if len(entries) != 1 || entries[0].Name != "data" || !entries[0].Missing {
		t.Fatalf("the trash has %+v", entries)
	}
	return log, bin, entries[0]
}

func passAfter(t *testing.T, bin *Trash, delay time.Duration) {
	t.Helper()
	time.Sleep(delay)
	if err := bin.pass(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestAnEntryIsRestoredWhenItsDiskReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, bin, e := deleteWhileUnmounted(t)
		restore := fsm.TrashRestore{Project: "shop", IDs: []string{e.ID}}
		if err := log.Try(restore); errs.CodeOf(err) != errs.Conflict {
			t.Fatalf("a restore without the data: %v", err)
		}
		bin.Engine = equalVolumes{}
		passAfter(t, bin, expiryInterval)
		log.Must(t, restore)
	})
}

func TestAMissingEntryExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, bin, _ := deleteWhileUnmounted(t)
		log.Must(t, fsm.ClusterUptime{Uptime: fsm.Millis(fsm.TrashRetention.Milliseconds()) + fsm.UptimeStep})
		passAfter(t, bin, fsm.TrashRetention)
		passAfter(t, bin, 0)
		if entries := log.State().Trash(); len(entries) > 0 {
			t.Errorf("the trash has %+v", entries[0])
		}
	})
}

// writtenAt is an engine whose volumes were last modified at a fixed time.
type writtenAt struct {
	equalVolumes
	at time.Time
}

func (w writtenAt) MeasureVolume(context.Context, engine.VolumeRef) (volume.Usage, error) {
	return volume.Usage{Entries: 1, Modified: w.at.UnixMilli()}, nil
}

// With a state from before the entry was restored, its volume may be in use again.
func TestAnEntryThatWasWrittenToGetsAnotherRetention(t *testing.T) {
	for written, periods := range map[time.Duration]int{time.Minute: 1, 24 * time.Hour: 2} {
		synctest.Test(t, func(t *testing.T) {
			log, bin, _ := deleteWhileUnmounted(t)
			bin.Engine = writtenAt{at: time.Now().Add(-time.Hour)}
			passAfter(t, bin, expiryInterval)
			bin.Engine = writtenAt{at: time.Now().Add(written)}
			for i := 1; i <= periods; i++ {
				log.Must(t, fsm.ClusterUptime{Uptime: fsm.Millis(i) * (fsm.Millis(fsm.TrashRetention.Milliseconds()) + fsm.UptimeStep)})
				passAfter(t, bin, fsm.TrashRetention)
				if e := log.State().Trash()[0]; e.Purging != (i == periods) || e.Changed != (periods > 1) {
					t.Fatalf("written after %s: after period %d, the entry is %+v", written, i, e)
				}
			}
		})
	}
}

func TestAMoveSetsAsideAVolumeThatItHasNotCreated(t *testing.T) {
	id := fsm.NewID()
	for creator, stale := range map[string]int{engine.StageOwner + id: 0, "stage-earlier": 1, "": 1} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker})
		spec := fsm.DefaultSpec()
		spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		log.DeployImage(t, "shop", "n1", spec)
		log.Must(t, fsm.MoveStart{ID: id, Project: "shop", From: "n1", To: "n2"})
		for _, node := range []string{"n1", "n2"} {
			l := Leftovers{Node: node, Replica: log.FSM, Propose: log.Propose, RemoveVolumes: func(_ context.Context, _ string, keep func(engine.Volume) bool) error {
				keep(engine.Volume{Project: "shop", Deployment: creator, Index: log.State().Project("shop").CreateIndex, Name: "data"})
				return nil
			}}
			if err := l.SetAsideUntracked(t.Context(), "shop", id); err != nil {
				t.Fatal(err)
			}
		}
		if p := log.State().Project("shop"); len(p.Volumes) != 1 || len(p.StaleVolumes) != stale || p.VolumeGeneration("data", "n2") != uint64(stale) || !p.Restore.Moving() {
			t.Errorf("created by %q: the project is %+v", creator, p)
		}
	}
}

// fullDisk is an engine that cannot start a helper.
type fullDisk struct{ equalVolumes }

func (fullDisk) MeasureVolume(context.Context, engine.VolumeRef) (volume.Usage, error) {
	return volume.Usage{}, errs.New(errs.DiskFull, "no space left on device")
}

func TestAnEntryThatCannotBeMeasuredAgainExpiresLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, bin, _ := deleteWhileUnmounted(t)
		bin.Engine, bin.Logger = equalVolumes{}, slog.New(slog.DiscardHandler)
		passAfter(t, bin, expiryInterval)
		log.Must(t, fsm.ClusterUptime{Uptime: fsm.Millis(fsm.TrashRetention.Milliseconds()) + fsm.UptimeStep})
		time.Sleep(fsm.TrashRetention)
		if bin.Engine = (fullDisk{}); bin.pass(t.Context()) == nil || log.State().Trash()[0].Purging {
			t.Fatal("the entry has expired without a check")
		}
		if passAfter(t, bin, measureGrace); !log.State().Trash()[0].Purging {
			t.Error("the entry does not expire")
		}
	})
}
