package snapshotter

import (
	"context"
	"testing"
	"testing/synctest"

	"kontiki/fsm"
	"kontiki/internal/engine"
)

// stalledEngine lists no stages, and its scans and stages last until they are canceled.
type stalledEngine struct{ Engine }

func (stalledEngine) Stages(context.Context) ([]engine.Stage, error) { return nil, nil }

func (stalledEngine) FindVolumes(ctx context.Context, _ string, _ []string) ([]fsm.FoundVolume, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (stalledEngine) OpenStage(ctx context.Context, _ engine.Stage) (engine.StageWriter, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestWhatStartsDuringARecoveryToAPointInTime(t *testing.T) {
	for name, c := range map[string]struct {
		command  fsm.Body
		attempts int
	}{
		"snapshot": {fsm.SnapshotOrder{Project: "shop", Node: "n1"}, 1},
		"move":     {fsm.MoveStart{ID: fsm.NewID(), Project: "shop", To: "n2"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newReplayNode(t)
				n.archive(1, 2)
				n.m.Engine, n.m.CatchUp = stalledEngine{}, func(context.Context) error { return nil }
				n.log.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: "orders", Target: fsm.PointInTime{Service: "orders", Base: n.v.Number, Time: 150}})
				n.log.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, c.command)
				n.m.Peers.Addr = func(string) (string, bool) { return "", false }
				n.m.Databases.Archive.Peers = n.m.Peers
				go n.m.Run(t.Context())
				synctest.Wait()
				for number, want := range map[uint64]int{2: 1, 3: c.attempts} {
					if v := n.log.State().VolumeSnapshot("shop", number); v.Status != fsm.SnapshotPending || v.Attempts != want {
						t.Errorf("the %s snapshot is %s after %d attempts, want pending after %d: %s", v.Trigger, v.Status, v.Attempts, want, v.Error)
					}
				}
			})
		})
	}
}

func TestLongSnapshotsLeaveTheSlotsToOthers(t *testing.T) {
	s := newSlots()
	move := func(phase fsm.RestorePhase) chan struct{} {
		return s.pool(&fsm.VolumeSnapshot{Number: 1, Trigger: fsm.SnapshotMove}, &fsm.Restore{Snapshot: 1, Phase: phase, Move: &fsm.Move{}}, false)
	}
	plain, awaited := s.pool(&fsm.VolumeSnapshot{}, nil, false), s.pool(&fsm.VolumeSnapshot{Trigger: fsm.SnapshotRestore}, nil, false)
	if s.pool(&fsm.VolumeSnapshot{Recovered: &fsm.PointInTime{}}, nil, false) == plain || awaited == plain || s.pool(&fsm.VolumeSnapshot{}, nil, true) == plain {
		t.Error("they share a pool")
	}
	if move(fsm.RestoreCopying) != plain || move(fsm.RestoreSyncing) != awaited {
		t.Error("only a move's final snapshot should be awaited")
	}
}
