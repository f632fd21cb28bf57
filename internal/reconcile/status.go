package reconcile

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// Status describes the leader's reconciliation work. Times are from the leader's clock.
type Status struct {
	Term     uint64
	Passes   uint64            // full passes completed by this leader
	Commands map[string]uint64 // committed commands by kind; repairs include their type, as in "repair.order place"
	At       time.Time         // start of the last completed full pass
	Took     time.Duration     // duration of that pass, including all responses and planning
	Deep     time.Time         // when a node last responded to a deep poll
	Silent   map[string]string // nodes that the pass could not poll, with the reason
	Reports  map[string]Latest // keyed by node ID
	// Idle is how long each running deployment has had no progress or heartbeat.
	Idle map[string]time.Duration
	// Draining is how long this leader has seen each node draining.
	Draining map[string]time.Duration
	Hosts    map[string]placement.Host // disk and engine status used for scheduling, by node
}

// Latest is a node's last full report, updated with its later reports on single projects.
type Latest struct {
	At     time.Time // time of the full report
	Deep   time.Time // time of the last report that verified all blobs
	Report inventory.Report
}

// account collects the loop's statistics. It is safe for concurrent use.
type account struct {
	mu     sync.Mutex
	status Status
	start  time.Time
	open   map[string]bool // nodes that have not responded in the current round
	silent map[string]string
	ended  bool // whether all nodes have responded; the next pass then completes the round
}

// began records the start of a full pass that polls the given nodes.
func (a *account) began(at time.Time, nodes []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.open) > 0 && at.Sub(a.start) < pollTimeout {
		for _, n := range nodes { // the previous round continues and includes any new nodes
			a.open[n] = true
		}
		return
	}
	a.start, a.open, a.silent, a.ended = at, map[string]bool{}, map[string]string{}, len(nodes) == 0
	for _, n := range nodes {
		a.open[n] = true
	}
}

func (a *account) answered(x answer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.status.Reports == nil {
		a.status.Reports = map[string]Latest{}
	}
	switch {
	case x.lane == laneDeep && x.err == nil:
		a.status.Deep = time.Now()
	case x.lane == laneFull:
		if delete(a.open, x.node); x.err != nil {
			a.silent[x.node] = x.err.Error()
		}
		a.ended = a.ended || len(a.open) == 0
	}
	latest, known := a.status.Reports[x.node]
	switch {
	case x.err != nil || x.lane == laneLook && !known:
		return
	case x.lane == laneLook:
		latest.Report.Holdings = merged(latest.Report.Holdings, x.report.Holdings)
	default:
		if latest.At, latest.Report = time.Now(), x.report; x.report.Deep {
			latest.Deep = latest.At
		}
	}
	a.status.Reports[x.node] = latest
}

// merged returns the instances in old, replacing those of every project that newer covers.
func merged(old, newer []inventory.Holding) []inventory.Holding {
	replaced := make(map[string]bool, len(newer))
	for i := range newer {
		replaced[newer[i].Project] = true
	}
	return append(slices.DeleteFunc(slices.Clone(old), func(h inventory.Holding) bool { return replaced[h.Project] }), newer...)
}

// passed records a pass. It completes a full pass if all nodes have responded.
func (a *account) passed(o Observation) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.status.Idle, a.status.Draining, a.status.Hosts = o.Idle, o.Draining, maps.Clone(o.Hosts)
	if a.ended {
		a.status.Passes++
		a.status.At, a.status.Took, a.status.Silent, a.ended = a.start, time.Since(a.start), a.silent, false
	}
}

func (a *account) committed(b fsm.Body) {
	a.mu.Lock()
	defer a.mu.Unlock()
	kind := string(b.Kind())
	if o, ok := b.(fsm.RepairOrder); ok {
		kind += " " + string(o.Repair)
	}
	if a.status.Commands == nil {
		a.status.Commands = map[string]uint64{}
	}
	a.status.Commands[kind]++
}

// Status returns a snapshot of the statistics. The loop does not modify it afterwards.
func (l *Loop) Status() Status {
	a := &l.account
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.status
	s.Term, s.Commands, s.Reports, s.Silent = l.cfg.Term, maps.Clone(s.Commands), maps.Clone(s.Reports), maps.Clone(s.Silent)
	return s
}

// Result holds the findings and commands of a triggered pass. In a dry run the commands are not committed.
type Result struct {
	Took     time.Duration
	Commands []fsm.Body
	Held     []fsm.RepairOrder           // removals that wait for an operator's confirmation
	Reports  map[string]inventory.Report // keyed by node ID
	Silent   map[string]string           // nodes that could not be polled, with the reason
}

// ask is a request for a pass, with the reports collected for it.
type ask struct {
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

func (a *ask) answer(r reply) { a.reply <- r } // the channel is buffered

// Trigger polls all nodes and runs a full pass now. A dry run commits nothing and does not change the leader's
// observations. The error is errs.NoLeader if this node is no longer the leader, or the context's error.
func (l *Loop) Trigger(ctx context.Context, dry bool) (Result, error) {
	began := time.Now()
	reports, silent := pollAll(ctx, &l.cfg, l.cfg.Replica.State())
	a := &ask{dry: dry, reports: reports, at: began, reply: make(chan reply, 1)}
	select {
	case l.asks <- a:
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
func (l *Loop) triggeredPass(ctx context.Context, a *ask) reply {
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
	o.Inventories, o.InWindow = l.heard, l.windows.open()
	p := plan(s, o)
	bodies := l.debounce(s, p.out, now)
	l.commit(ctx, bodies)
	l.pollUnhealthy(s, o, now)
	l.heard = map[string]inventory.Report{}
	return reply{bodies, p.heldBack}
}
