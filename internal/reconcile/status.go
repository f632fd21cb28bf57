package reconcile

import (
	"maps"
	"slices"
	"sync"
	"time"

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
	Deep     time.Time         // when a node last responded to a deep poll, which verifies content
	Silent   map[string]string // nodes that the pass could not poll, with the reason
	Reports  map[string]Latest // keyed by node ID
	// Idle is how long each running deployment has had no progress or heartbeat.
	Idle map[string]time.Duration
	// Draining is how long this leader has seen each node draining.
	Draining map[string]time.Duration
	// LeaseSilent is how long this leader has seen no renewal from each node that holds a lease.
	LeaseSilent map[string]time.Duration
	Hosts       map[string]placement.Host // disk and engine status used for scheduling, by node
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
		for _, n := range nodes { // the previous round is still open, so add the nodes to it
			a.open[n] = true
		}
		return
	}
	a.start, a.open, a.silent, a.ended = at, map[string]bool{}, map[string]string{}, len(nodes) == 0
	for _, n := range nodes {
		a.open[n] = true
	}
}

func (a *account) answered(x pollResult) {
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
	case x.err != nil || x.lane == lanePoll && !known:
		return
	case x.lane == lanePoll:
		latest.Report.Holdings = merged(latest.Report.Holdings, x.report.Holdings)
	default:
		if latest.At, latest.Report = time.Now(), x.report; x.report.Deep {
			latest.Deep = latest.At
		}
	}
	a.status.Reports[x.node] = latest
}

// merged returns the instances in old, with the instances of every project that appears in newer replaced by those in
// newer.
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
	a.status.LeaseSilent = o.LeaseSilent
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

func (a *triggerRequest) respond(r reply) { a.reply <- r } // the channel is buffered
