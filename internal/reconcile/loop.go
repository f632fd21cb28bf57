package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/inventory"
)

// Replica is this node's view of the committed state.
type Replica interface {
	State() *fsm.State
	Changed() <-chan struct{}
}

// Proposer commits commands.
type Proposer interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
}

// Config configures a Loop.
type Config struct {
	Node     string // this node's ID
	Term     uint64 // the leader's term; proposals take effect only in this term
	Replica  Replica
	Proposer Proposer
	// Silence returns how long each node has been unreachable, 0 for a reachable one.
	Silence func() map[string]time.Duration
	// Voters returns the voting nodes. If it is nil, a removal does not wait for the node's demotion.
	Voters func() []string
	// Inventory requests a node's inventory. After an error the node's status is unknown. If it is nil, no node is
	// polled.
	Inventory func(ctx context.Context, node string, q inventory.Query) (inventory.Report, error)
	// Hints delivers change notifications from nodes, each of which triggers an immediate poll. It may be nil.
	Hints <-chan inventory.Hint
	// Fenced reports whether a recovered cluster has replaced this one. It may be nil.
	Fenced func() bool
	// EngineHint tells users how to add a Docker engine when no node has one. If it is empty, a default is used.
	EngineHint string
	// Booted is when this machine started, or zero.
	Booted time.Time
	// Passed, if set, is called after every pass.
	Passed func(took time.Duration, full bool)
	Logger *slog.Logger
	// Tick is the interval for checking timeouts (default 200 ms). Full is the interval between full passes (default
	// from the cluster settings).
	Tick, Full time.Duration
}

// Loop is the leader's reconciliation loop. One goroutine runs it; Status and Trigger are safe for concurrent use.
type Loop struct {
	cfg       Config
	watch     Watch
	windows   windows
	poller    poller
	collected map[string]inventory.Report // reports collected for the next pass
	rounds
	pollSchedule
	account  account
	triggers chan *triggerRequest
	done     chan struct{}
}

// rounds records what the previous passes covered.
type rounds struct {
	seen  uint64 // log index up to which the placement of changed deployments has been planned
	nodes string // fingerprint of the nodes and their states at the last full pass
	hosts string // which nodes could accept work when placement was last planned for all projects
	full  time.Time
	deep  time.Time
}

// NewLoop returns a new loop. Each term gets its own, so that observations from an earlier term are never used.
func NewLoop(cfg Config) *Loop {
	cfg.Tick = cmp.Or(cfg.Tick, 200*time.Millisecond)
	return &Loop{cfg: cfg, poller: newPoller(&cfg), collected: map[string]inventory.Report{}, triggers: make(chan *triggerRequest), done: make(chan struct{})}
}

// Run runs a pass after every state change and on every tick, until ctx is done. If a command was not committed, Run
// waits for the next tick, because a rejected command is also a log entry and would trigger another pass immediately.
func (l *Loop) Run(ctx context.Context) {
	defer close(l.done)
	tick := time.NewTicker(l.cfg.Tick)
	defer tick.Stop()
	defer l.poller.wg.Wait()
	l.watch.booted = l.cfg.Booted
	l.watch.inherit(l.cfg.Replica.State(), time.Now())
	l.deep = time.Now()
	for ctx.Err() == nil {
		changed, answers := l.cfg.Replica.Changed(), l.poller.results
		if !l.Pass(ctx) {
			changed, answers = nil, nil
		}
		select {
		case <-changed:
		case <-tick.C:
			select { // a command that is always rejected must not stop the polls
			case a := <-l.poller.results:
				l.handleResponse(ctx, a)
			default:
			}
		case a := <-answers:
			l.handleResponse(ctx, a)
		case h := <-l.cfg.Hints:
			l.schedulePoll(h.Node, h.Project, time.Now())
		case a := <-l.triggers:
			a.respond(l.triggeredPass(ctx, a))
		case <-ctx.Done():
		}
	}
}

// handleResponse processes a node's response and any others that are already waiting.
func (l *Loop) handleResponse(ctx context.Context, a pollResult) {
	for {
		l.poller.ended(ctx, a)
		if a.err == nil {
			l.mergeReport(a.node, withoutRepaired(l.cfg.Replica.State(), a), a.sentAt)
			a.report = l.watch.withRestarts(a.node, a.report)
		} else if a.lane == laneAgain || a.lane == laneFull {
			l.engine(a.node, a.err.Error(), time.Now()) // the node's health and inventory are both unknown
			l.watch.unanswered(a.node, time.Now())
		}
		l.account.answered(a)
		select {
		case a = <-l.poller.results:
		default:
			return
		}
	}
}

// withoutRepaired returns a report without the problems of instances whose repair has finished since the request. The node may
// have inspected them before it had finished, and another repair would count toward a crash loop.
func withoutRepaired(s *fsm.State, a pollResult) inventory.Report {
	outdated := func(h inventory.Holding) bool {
		if assess(&h).repair == "" {
			return false
		}
		for r := range s.Repairs() {
			if r.Node == a.node && r.Deployment == h.Deployment && r.State == fsm.StepDone && r.ModifyIndex > a.index &&
				(r.Kind == fsm.RepairPlace || r.Kind == fsm.RepairRestart) {
				return true
			}
		}
		return false
	}
	if slices.ContainsFunc(a.report.Holdings, outdated) {
		a.report.Holdings = slices.DeleteFunc(slices.Clone(a.report.Holdings), outdated)
	}
	return a.report
}

// mergeReport merges a node's report into those received since the last pass.
func (l *Loop) mergeReport(node string, r inventory.Report, asked time.Time) {
	if r.Engine != "" || len(r.Projects) == 0 { // any report can show an engine failure, but only a full report shows a recovery
		l.engine(node, r.Engine, time.Now())
	}
	r = l.watch.answered(node, r, asked, time.Now())
	s := l.cfg.Replica.State()
	l.watch.recordInterrupted(s, node, r)
	l.pollOmitted(s, node, r, time.Now())
	if before, ok := l.collected[node]; ok {
		newer := map[string]bool{}
		for i := range r.Holdings {
			newer[r.Holdings[i].Project] = true
		}
		for _, h := range before.Holdings {
			if !newer[h.Project] {
				r.Holdings = append(r.Holdings, h)
			}
		}
		r.Zombies, r.Damaged, r.Deep = append(r.Zombies, before.Zombies...), append(r.Damaged, before.Damaged...), r.Deep || before.Deep
	}
	l.collected[node] = r
}

// Pass plans once and waits until each command is committed or rejected. It reports whether all were committed.
func (l *Loop) Pass(ctx context.Context) bool {
	s, began := l.cfg.Replica.State(), time.Now()
	o, everything := l.observe(s, began)
	if everything {
		l.watch.forget(s)
		l.prune(s)
		l.account.began(began, l.poller.begin(ctx, s))
	}
	l.pollDue(ctx, s, began)
	o.Failing = l.windows.failing(s, began, o.Inventories)
	o.InWindow = l.windows.open()
	bodies := l.debounce(s, Plan(s, o), began)
	ok := l.commit(ctx, bodies)
	l.pollUnhealthy(s, o, began)
	l.collected = map[string]inventory.Report{}
	took := time.Since(began)
	l.account.passed(o)
	if l.cfg.Passed != nil {
		l.cfg.Passed(took, everything)
	}
	return ok
}

// observe returns the observation for a pass, and whether all nodes are due for a full poll.
func (l *Loop) observe(s *fsm.State, now time.Time) (o Observation, everything bool) {
	o = l.known(&l.watch, s, now)
	o.Scope, everything = l.scope(s, now)
	o.Inventories = l.collected
	return o, everything
}

// known combines the observations of w with the cluster's membership status. Every pass uses it, including manually
// triggered passes.
func (l *Loop) known(w *Watch, s *fsm.State, now time.Time) Observation {
	o := w.Observe(s, now)
	o.Silent, o.EngineHint = l.cfg.Silence(), l.cfg.EngineHint
	o.Fenced = l.cfg.Fenced != nil && l.cfg.Fenced()
	if l.cfg.Voters != nil {
		o.Voters = l.cfg.Voters()
	}
	return o
}

// pollDue sends the polls that are due outside a full pass: those for single projects, and the periodic deep
// verification.
func (l *Loop) pollDue(ctx context.Context, s *fsm.State, now time.Time) {
	for _, d := range l.windows.due(s, now) {
		for _, i := range d.Instances {
			l.schedulePoll(i.Node, d.Project, now)
		}
	}
	l.pollFailingEngines(ctx, s, now)
	for node, projects := range l.duePolls(s, now) {
		if len(projects) > 0 && l.poller.poll(ctx, node, lanePoll, inventory.Query{Projects: projects}) {
			l.clearScheduled(node, projects)
		}
	}
	if now.Sub(l.deep) < s.Settings().DeepPass.Std() {
		return
	}
	l.deep = now
	for n := range s.Nodes() {
		if n.State == fsm.NodeReady {
			l.poller.poll(ctx, n.ID, laneDeep, inventory.Query{Deep: true})
		}
	}
}

// scope limits the pass to projects whose deployments changed. If nodes changed or a full pass is due, it covers all
// projects and requests a full poll. A change in disk or engine status replans the placement of all projects without a
// full poll, so that a flapping engine does not cause a full poll each time.
func (l *Loop) scope(s *fsm.State, now time.Time) (scope map[string]bool, everything bool) {
	var nodes, hosts string
	lost := s.Settings().NodeLost.Std()
	for n := range s.Nodes() {
		h := l.watch.hosts[n.ID]
		nodes += fmt.Sprintln(n.ID, n.State, n.Drain)
		since, failing := l.watch.failing[n.ID]
		hosts += fmt.Sprintln(n.ID, h.Full(), h.Engine != "", h.EngineDownFor(lost), failing && now.Sub(since) >= lost)
	}
	first := l.seen == 0
	scope = map[string]bool{}
	for d := range s.DeploymentsSince(l.seen) {
		l.windows.note(s, d, now, first)
		l.seen = d.ModifyIndex
		l.pollChanged(d, now)
		l.pollEngines(d, now)
		scope[d.Project] = true
	}
	l.dueNotes(scope, now)
	every := l.cfg.Full
	every = cmp.Or(every, s.Settings().FullPass.Std())
	everything = nodes != l.nodes || now.Sub(l.full) >= every
	if everything {
		l.nodes, l.full = nodes, now
	}
	if everything || hosts != l.hosts {
		l.hosts = hosts
		return nil, everything
	}
	return scope, false
}

// commit proposes the commands together, so that they share log entries.
func (l *Loop) commit(ctx context.Context, bodies []fsm.Body) bool {
	if len(bodies) == 0 {
		return true
	}
	if fault.Point("reconcile.commit.before") != nil {
		return false
	}
	at := make([]uint64, len(bodies)) // log index of each command; 0 if it was not committed
	rejections := make([]*errs.Error, len(bodies))
	var wg sync.WaitGroup
	for i, b := range bodies {
		wg.Go(func() { at[i], rejections[i] = l.propose(ctx, b) })
	}
	wg.Wait()
	_ = fault.Point("reconcile.commit.after") // ignore the error: the commands are already committed
	for i, b := range bodies {
		if at[i] > 0 {
			l.watch.ordered(b, time.Now())
			l.recordHealth(b, at[i])
			l.account.committed(b)
		} else if rejections[i] != nil {
			l.watch.countRejection(b, rejections[i].Message)
		}
	}
	return !slices.Contains(at, 0)
}

// propose returns the log index at which the command took effect, or 0 if it did not. The error is set if Apply rejected it.
func (l *Loop) propose(ctx context.Context, b fsm.Body) (uint64, *errs.Error) {
	switch r := b.(type) { // Plan is deterministic and cannot generate IDs
	case fsm.DeploymentRollback:
		r.ID = fsm.NewID()
		b = r
	case fsm.FailoverStart:
		r.ID = fsm.NewID()
		b = r
	}
	cmd := fsm.NewCommand(b, fsm.NodeActor(l.cfg.Node))
	cmd.Term = l.cfg.Term
	r, err := l.cfg.Proposer.Propose(ctx, cmd)
	switch {
	case ctx.Err() != nil:
	case err != nil && errs.CodeOf(err) != errs.StaleReport && errs.CodeOf(err) != errs.Exists:
		l.cfg.Logger.Warn("the cluster rejected an automatic change from the reconciliation loop", "command", b.Kind(), "error", err)
	case err == nil:
		l.cfg.Logger.Debug("the reconciliation loop applied a change", "command", b.Kind(), "index", r.Index)
	}
	if err != nil {
		return 0, r.Err
	}
	return r.Index, nil
}
