package snapshotter

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/internal/engine"
)

// leakingEngine has the stages that are sent to left, and sends those that it discards to discarded.
type leakingEngine struct {
	Engine
	left, discarded chan engine.Stage
}

func (e leakingEngine) Stages(context.Context) ([]engine.Stage, error) {
	if len(e.left) == 0 {
		return nil, nil
	}
	return []engine.Stage{<-e.left}, nil
}

func (e leakingEngine) DiscardStage(_ context.Context, s engine.Stage) error {
	e.discarded <- s
	return nil
}

func TestAStageThatAppearsLaterIsSwept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newHolder(t)
		e := leakingEngine{left: make(chan engine.Stage, 1), discarded: make(chan engine.Stage)}
		m.Engine = e
		go m.sweepStages(t.Context())
		synctest.Wait()
		e.left <- engine.Stage{Project: "db", ID: "1"}
		select {
		case <-e.discarded:
		case <-time.After(time.Hour):
			t.Error("the stage was not discarded")
		}
	})
}
