package monitor

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/loop"
)

const (
	// AlertInterval is how often the leader evaluates alerts.
	AlertInterval = 2 * time.Second
	// maxAlertsPerCommand keeps a command below its size limit.
	maxAlertsPerCommand = 50
)

// Recorder evaluates alerts on the leader and records them in the state. All fields are required.
type Recorder struct {
	Node    string // this node's ID
	State   func() *fsm.State
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// View returns the leader's view of the cluster. leads is false if this node is not the leader.
	View   func(ctx context.Context) (view View, leads bool)
	Logger *slog.Logger
}

// Lead commits new and resolved alerts while this node is the leader in term. Below Level6 the state has no
// alerts.
func (r *Recorder) Lead(ctx context.Context, term uint64) {
	var watch Watch
	for range loop.AfterEvery(ctx, AlertInterval) {
		if !r.State().Has(feature.Alerts) {
			continue
		}
		view, leads := r.View(ctx)
		if !leads {
			continue // leadership has just started or has ended
		}
		var changes []fsm.AlertNote
		loop.Contain(r.Logger, "evaluate alerts", func() { changes = watch.Evaluate(view, time.Now()) })
		for notes := range slices.Chunk(changes, maxAlertsPerCommand) {
			r.commit(ctx, term, notes)
		}
	}
}

// commit commits alert changes. If that fails, the next evaluation produces them again.
func (r *Recorder) commit(ctx context.Context, term uint64, notes []fsm.AlertNote) {
	for i := range notes {
		if notes[i].ID == "" {
			notes[i].ID = fsm.NewID()
		}
	}
	cmd := fsm.NewCommand(fsm.AlertsNote{Alerts: notes}, fsm.NodeActor(r.Node))
	cmd.Term = term
	if _, err := r.Propose(ctx, cmd); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
		r.Logger.Warn("failed to record alerts", "term", term, "error", err)
	}
}
