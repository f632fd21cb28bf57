package readiness

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/cluster"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// silentLeader is a Raft group whose leader confirms nothing.
type silentLeader struct {
	Raft
	replays int
}

func (*silentLeader) ReadIndex(context.Context) (uint64, error) { return 0, errors.New("no response") }
func (*silentLeader) Stats() cluster.Stats                      { return cluster.Stats{} }
func (r *silentLeader) ReplayLocal(context.Context) error       { r.replays++; return nil }

// A node serves users even if its leader confirms nothing, for example because the leader's disk hangs.
func TestTrafficIsAcceptedWhenTheLeaderConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, raft := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"}), &silentLeader{}
		tracker := New(Config{Node: "n1", Replica: log.FSM, Raft: raft, Logger: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithTimeout(t.Context(), 2*leaderlessWait)
		defer cancel()
		if !tracker.AwaitState(ctx) {
			t.Error("the node accepts no traffic")
		}
		if waited := time.Since(tracker.started); waited < leaderlessWait || raft.replays != 1 {
			t.Errorf("it waited %s and replayed its log %d times", waited, raft.replays)
		}
	})
}
