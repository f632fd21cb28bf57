// Package jobs starts the runs of scheduled jobs. The Scheduler runs on the leader and only proposes commands. The
// state machine then assigns the runs to nodes, and the nodes' agents execute them.
package jobs

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loop"
)

// Scheduler proposes the runs that are due. All exported fields are required.
type Scheduler struct {
	Node    string
	State   func() *fsm.State
	Changed func() <-chan struct{}
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// EngineDown returns the nodes whose Docker engine is down.
	EngineDown func() []string
	Logger     *slog.Logger
}

const (
	minDelay = 100 * time.Millisecond // minimum delay between passes, so that a burst of log entries causes only one pass
	maxDelay = 10 * time.Second       // maximum delay between passes, so that a change of the wall clock is noticed
	// maxProposals is the number of commands that are in flight at once.
	maxProposals = 64
)

// Lead runs the scheduler until ctx is done. term is the Raft term in which this node is the leader.
func (s *Scheduler) Lead(ctx context.Context, term uint64) {
	var plan planner
	for pace := range (loop.Pace{MinDelay: minDelay, Changed: s.Changed}).Passes(ctx) {
		now := fsm.Now()
		commands, next := plan.pass(s.State(), now, s.EngineDown())
		pace.Interval = fsm.Millis(next - now).Std()
		s.proposeAll(ctx, term, commands)
	}
}

func (s *Scheduler) proposeAll(ctx context.Context, term uint64, commands []fsm.Body) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxProposals)
	for _, body := range commands {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := s.propose(ctx, term, body); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
				s.Logger.Warn("cannot schedule a job", "term", term, "command", body.Kind(), "error", err)
			}
		})
	}
	wg.Wait()
}

func (s *Scheduler) propose(ctx context.Context, term uint64, body fsm.Body) error {
	cmd := fsm.NewCommand(body, fsm.NodeActor(s.Node))
	cmd.Term = term
	trigger, _ := body.(fsm.JobTrigger)
	if trigger.Run {
		if err := fault.Point("jobs.trigger.before"); err != nil {
			return err
		}
	}
	if _, err := s.Propose(ctx, cmd); err != nil || !trigger.Run {
		return err
	}
	return fault.Point("jobs.trigger.after")
}
