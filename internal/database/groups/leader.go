package groups

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loop"
	"kontiki/internal/database/failover"
	"kontiki/internal/reconcile/placement"
)

// Leader makes the decisions of all groups while its node leads the cluster.
type Leader struct {
	Node    string
	Replica Replica
	Fetch   func(ctx context.Context, node string) (map[string]Observation, error) // see Link.Fetch
	Propose func(context.Context, fsm.Command) (fsm.Result, error)
	Hosts   func() map[string]placement.Host
	Fenced  func() bool // whether a recovered cluster has replaced this one; may be nil
	Logger  *slog.Logger
}

// proposeTimeout limits one attempt to commit a decision. The next pass decides again.
const proposeTimeout = 5 * time.Second

// Lead runs until ctx is done. term is the Raft term in which this node is the leader.
func (l *Leader) Lead(ctx context.Context, term uint64) {
	forEachGroup(ctx, l.Replica, func(*fsm.DatabaseGroup) bool { return true }, func(ctx context.Context, group current) { l.lead(ctx, term, group) })
}

// watch holds what the leader knows about one group's members.
type watch struct {
	mu       sync.Mutex
	monitor  failover.Monitor
	lastSeen map[string]time.Time // by member name; when it last responded and was not a stuck standby, or when this leader first knew it
	polling  map[string]bool      // by node
	polledAt map[string]time.Time
}

func (l *Leader) lead(ctx context.Context, term uint64, group current) {
	var wg sync.WaitGroup
	defer wg.Wait()
	w := &watch{lastSeen: map[string]time.Time{}, polling: map[string]bool{}, polledAt: map[string]time.Time{}}
	wake := make(chan struct{}, 1)
	for pace := range (loop.Pace{Interval: failover.ReportInterval, MinDelay: minDelay, Changed: l.Replica.Changed, Wake: wake}).Passes(ctx) {
		s, g := group()
		if g == nil {
			continue
		}
		if active, next := s.GroupWorkloads(g); next == nil && (active == nil || active.Stopped) {
			w.forget()
			continue
		}
		pace.Interval = interval(g) / 2 // twice as often as the nodes, because both delays add up
		for _, node := range w.due(g, pace.Interval-minDelay, time.Now()) {
			wg.Go(func() { // a node that hangs must not delay the others
				all, _ := l.Fetch(ctx, node) // a node that does not respond has no reports
				w.observe(g, node, all, time.Now())
				select {
				case wake <- struct{}{}:
				default:
				}
			})
		}
		if decision := w.decide(s, g, l.Hosts, time.Now()); decision != nil && !l.yields(w, g) {
			l.propose(ctx, term, g, decision)
		}
	}
}

// yields reports whether this cluster leaves the group alone, because its primary may be running in a recovered cluster.
func (l *Leader) yields(w *watch, g *fsm.DatabaseGroup) bool {
	if l.Fenced == nil || !l.Fenced() {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(g.Members, func(m fsm.DatabaseMember) bool {
		_, responds := w.monitor.Report(g, m, time.Now())
		return m.Name == g.Primary && responds
	})
}

// forget keeps the time during which a group is stopped from counting as an absence of its members.
func (w *watch) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.lastSeen)
}

// due returns the nodes to poll now. Each must be passed to observe.
func (w *watch) due(g *fsm.DatabaseGroup, interval time.Duration, now time.Time) (nodes []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range g.Members {
		if !w.polling[m.Node] && now.Sub(w.polledAt[m.Node]) >= interval {
			w.polling[m.Node], w.polledAt[m.Node] = true, now
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

func (w *watch) observe(g *fsm.DatabaseGroup, node string, all map[string]Observation, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.polling, node)
	if o, found := all[g.ID]; found {
		w.monitor.Observe(g, node, o.Report, now.Add(-max(o.Age, 0)))
	}
}

func (w *watch) decide(s *fsm.State, g *fsm.DatabaseGroup, hosts func() map[string]placement.Host, now time.Time) fsm.Body {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen, absent := map[string]time.Time{}, map[string]time.Duration{}
	for _, m := range g.Members {
		at, known := w.lastSeen[m.Name]
		r, responds := w.monitor.Report(g, m, now)
		stuck := r.Stuck() && m.Name != g.Primary && m.State != fsm.MemberJoining // the next new member would fare no better
		if responds && !stuck || !known {
			at = now
		}
		seen[m.Name], absent[m.Name] = at, now.Sub(at)
	}
	w.lastSeen = seen
	if decision := w.monitor.Decide(g, Wishes(s, g, hosts, absent), now); decision != nil {
		return decision
	}
	// A primary outlives its node process, but its node then admits no new containers and creates no snapshots.
	// A standby that is only cut off from that node counts, because it can take part in a promotion.
	working := 0
	for _, m := range g.Members {
		r, _ := w.monitor.Report(g, m, now)
		cutOff := r.Silence > 0 && r.Damaged == "" && r.Refused == "" && !r.Stuck() && !r.Inconsistent
		if (r.Ready || cutOff) && r.Epoch == g.Epoch && m.State == fsm.MemberEligible {
			working++
		}
	}
	if g.Phase == fsm.GroupServing && working == fsm.DatabaseGroupSize-1 && absent[g.Primary] >= absenceLimit(s) {
		return fsm.DatabaseFence{Group: g.Ref(), Reason: "node " + g.PrimaryNode() + " does not respond", Avoid: g.Primary}
	}
	return nil
}

func (l *Leader) propose(ctx context.Context, term uint64, g *fsm.DatabaseGroup, decision fsm.Body) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	cmd := fsm.NewCommand(decision, fsm.NodeActor(l.Node))
	cmd.Term = term
	err := fault.Point("database.decision.before")
	if err == nil {
		_, err = l.Propose(ctx, cmd)
	}
	if err == nil {
		err = fault.Point("database.decision.after")
	}
	logger := l.Logger.With("project", g.Project, "service", g.Service, "epoch", g.Epoch, "phase", g.Phase, "command", decision.Kind())
	switch {
	case err == nil:
		logger.Info("database replication changed")
	case ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport:
		logger.Warn("cannot change a database's replication", "error", err)
	}
}
