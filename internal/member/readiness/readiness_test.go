package readiness

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// silentLeader is a Raft group whose leader confirms nothing.
type silentLeader struct {
	Raft
	replays     int
	interrupted int // how many replays Raft takes over
}

func (*silentLeader) ReadIndex(context.Context) (uint64, error) { return 0, errors.New("no response") }
func (*silentLeader) Stats() cluster.Stats                      { return cluster.Stats{} }

func (r *silentLeader) ReplayLocal(context.Context) error {
	if r.replays++; r.replays <= r.interrupted {
		return cluster.ErrReplayInterrupted
	}
	return nil
}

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

func TestRequestsWaitForTheWholeReplay(t *testing.T) {
	for interrupted, want := range map[int]errs.Code{0: "", 3: "", 60: errs.Unavailable} {
		synctest.Test(t, func(t *testing.T) {
			log, raft := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"}), &silentLeader{interrupted: interrupted}
			tracker := New(Config{Node: "n1", Replica: log.FSM, Raft: raft, Logger: slog.New(slog.DiscardHandler)})
			serves := make(chan bool)
			go func() { serves <- tracker.AwaitState(t.Context()) }()
			if err := tracker.AwaitReplay(t.Context()); errs.CodeOf(err) != want || err == nil && raft.replays != interrupted+1 {
				t.Errorf("with %d interruptions: %v", interrupted, err)
			}
			if <-serves; tracker.AwaitReplay(t.Context()) != nil {
				t.Errorf("with %d interruptions, the node serves traffic but no API request", interrupted)
			}
		})
	}
}
