package reconcile

import (
	"context"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// Result holds the findings and commands of a triggered pass. In a dry run the commands are not committed.
type Result struct {
	Took     time.Duration
	Commands []fsm.Body
	Held     []fsm.RepairOrder           // removals that wait for an operator's confirmation
	Reports  map[string]inventory.Report // keyed by node ID
	Silent   map[string]string           // nodes that could not be polled, with the reason
}

// triggerRequest is a request for a pass, with the reports collected for it.
type triggerRequest struct {
	dry     bool
	reports map[string]inventory.Report
	at      time.Time
	reply   chan reply
}

// reply holds the commands of a triggered pass and the removals that it held back.
type reply struct {
	bodies []fsm.Body
	held   []fsm.RepairOrder
}

// Trigger polls all nodes and runs a full pass now. A dry run commits nothing and does not change the leader's
// observations. The error is errs.NoLeader if this node is no longer the leader, or the context's error.
func (l *Loop) Trigger(ctx context.Context, dry bool) (Result, error) {
	began := time.Now()
	reports, silent := pollAll(ctx, &l.cfg, l.cfg.Replica.State())
	a := &triggerRequest{dry: dry, reports: reports, at: began, reply: make(chan reply, 1)}
	select {
	case l.triggers <- a:
	case <-l.done:
		return Result{}, errs.New(errs.NoLeader, "node %q is no longer the leader", l.cfg.Node)
	case <-ctx.Done():
		return Result{}, ctx.Err()
	}
	select {
	case r := <-a.reply:
		return Result{Took: time.Since(began), Commands: r.bodies, Held: r.held, Reports: reports, Silent: silent}, nil
	case <-l.done:
		return Result{}, errs.New(errs.NoLeader, "node %q is no longer the leader", l.cfg.Node)
	}
}

// triggeredPass runs a triggered pass.
func (l *Loop) triggeredPass(ctx context.Context, a *triggerRequest) reply {
	s, now := l.cfg.Replica.State(), time.Now()
	if a.dry {
		w := l.watch.copy()
		for node, r := range a.reports {
			a.reports[node] = w.answered(node, r, a.at, now)
		}
		o := l.known(w, s, now)
		o.Inventories, o.InWindow = a.reports, l.windows.open()
		p := plan(s, o)
		return reply{p.out, p.heldBack}
	}
	for node, r := range a.reports {
		l.mergeReport(node, r, a.at)
	}
	o := l.known(&l.watch, s, now)
	o.Inventories, o.InWindow = l.collected, l.windows.open()
	p := plan(s, o)
	bodies := l.debounce(s, p.out, now)
	l.commit(ctx, bodies)
	l.pollUnhealthy(s, o, now)
	l.collected = map[string]inventory.Report{}
	return reply{bodies, p.heldBack}
}
