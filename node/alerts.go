package node

import (
	"context"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/monitor"
)

const (
	alertsEvery  = 2 * time.Second // interval at which the leader evaluates alerts
	alertsAsk    = 500 * time.Millisecond
	alertsAtOnce = 50 // per command, which has a size limit
)

// raiseAlerts commits new and resolved alerts while this node is the leader in term. Below Level6 the state has no
// alerts.
func (n *Node) raiseAlerts(ctx context.Context, term uint64) {
	tick := time.NewTicker(alertsEvery)
	defer tick.Stop()
	var watch monitor.Watch
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if n.fsm.State().Level() < fsm.Level6 {
			continue
		}
		seen, leads := n.leaderView(ctx)
		if !leads {
			continue // leadership has just started or has ended
		}
		for notes := range slices.Chunk(watch.Look(seen, time.Now()), alertsAtOnce) {
			n.noteAlerts(ctx, term, notes)
		}
	}
}

// leaderView returns the leader's view of the cluster. leads is false if this node is not the leader.
func (n *Node) leaderView(ctx context.Context) (seen monitor.View, leads bool) {
	loop := n.loop.Load()
	if loop == nil {
		return seen, false
	}
	seen.Group = n.clusterStatus(ctx, alertsAsk)
	status := n.leaderStatus(loop)
	seen.State, seen.Leader, seen.Stuck, seen.Changes, seen.Now = n.fsm.State(), &status, n.stuck(loop), n.cluster.Stats().LeaderChanges, fsm.Now()
	monitor.Describe(seen.State, seen.Group.Peers, seen.Leader)
	return seen, ctx.Err() == nil && seen.Group.Leader == n.ID()
}

// noteAlerts commits alert changes. If that fails, the next evaluation produces them again.
func (n *Node) noteAlerts(ctx context.Context, term uint64, notes []fsm.AlertNote) {
	for i := range notes {
		if notes[i].ID == "" {
			notes[i].ID = fsm.NewID()
		}
	}
	cmd := fsm.NewCommand(fsm.AlertsNote{Alerts: notes}, fsm.NodeActor(n.ID()))
	cmd.Term = term
	if _, err := n.cluster.Propose(ctx, cmd); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
		n.cfg.Logger.Warn("failed to record alerts", "term", term, "error", err)
	}
}
