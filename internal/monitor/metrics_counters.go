package monitor

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"kontiki/fsm"
)

var RepairKinds = []fsm.RepairKind{fsm.RepairPlace, fsm.RepairCleanup, fsm.RepairForget, fsm.RepairFetchBlob, fsm.RepairDropBlob,
	fsm.RepairRestart, fsm.RepairRemove, fsm.RepairRetire, fsm.RepairFetchImage}

// The outcomes of deployments and repairs.
const (
	outcomeSucceeded = "succeeded"
	outcomeFailed    = "failed"
	outcomeCancelled = "cancelled"
	outcomeDone      = "done"
	outcomeAbandoned = "abandoned"
)

// tracker derives counters from the changes between successive states. It starts only after the node has caught up, so
// that replayed history is not counted. All nodes count the same events. An object that is created and pruned between
// two scrapes is missed, but that can happen only if scrapes are at least an hour apart.
type tracker struct {
	mu       sync.Mutex
	started  bool
	index    uint64         // last log index counted
	attempts map[string]int // attempt counts of open repairs, by repair ID
	restarts map[replicaKey]int

	deployments *prometheus.CounterVec
	repairs     *prometheus.CounterVec
	restarted   *prometheus.CounterVec
	phases      *prometheus.HistogramVec
}

func newTracker(r prometheus.Registerer) *tracker {
	t := &tracker{attempts: map[string]int{}, restarts: map[replicaKey]int{},
		deployments: newCounters("kontiki_deployments_total"),
		repairs:     newCounters("kontiki_repairs_total"),
		restarted:   newCounters("kontiki_container_restarts_total"),
		phases:      newHistograms("kontiki_deployment_phase_duration_seconds", longBuckets),
	}
	for _, outcome := range []string{outcomeSucceeded, outcomeFailed, outcomeCancelled} {
		t.deployments.WithLabelValues(outcome)
	}
	for _, kind := range RepairKinds {
		for _, outcome := range []string{outcomeDone, outcomeFailed, outcomeAbandoned} {
			t.repairs.WithLabelValues(string(kind), outcome)
		}
	}
	r.MustRegister(t.deployments, t.repairs, t.restarted, t.phases)
	return t
}

// follow counts the changes since the previous call.
func (t *tracker) follow(s *fsm.State) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.Index < t.index {
		return // a concurrent scrape already saw a newer state
	}
	if t.started {
		for d := range fsm.Numbered(s.DeploymentsSince(t.index)) {
			if at := outcomeOf(d); at != nil && at.Index > t.index {
				t.ended(d, at)
			}
		}
	}
	t.followRepairs(s)
	t.followRestarts(s)
	t.started, t.index = true, s.Index
}

func (t *tracker) ended(d *fsm.Deployment, at *fsm.Event) {
	outcome := outcomeFailed
	switch {
	case d.Status == fsm.StatusCancelled:
		outcome = outcomeCancelled
	case succeeded(d):
		outcome = outcomeSucceeded
	}
	t.deployments.WithLabelValues(outcome).Inc()
	for phase, took := range phaseDurations(d, at) {
		t.phases.WithLabelValues(string(phase)).Observe(took.Std().Seconds())
	}
}

// phaseDurations returns the time that a finished deployment spent in each phase that it did not skip.
func phaseDurations(d *fsm.Deployment, end *fsm.Event) map[fsm.Phase]fsm.Millis {
	out := map[fsm.Phase]fsm.Millis{}
	for i := range d.Events {
		from := &d.Events[i]
		if from.Index > end.Index || from.Phase == end.Phase {
			break
		}
		if step := d.Step(from.Phase, ""); step != nil && step.State == fsm.StepSkipped {
			continue
		}
		next := end
		if i+1 < len(d.Events) {
			next = &d.Events[i+1]
		}
		out[from.Phase] += fsm.Millis(max(0, next.At-from.At))
	}
	return out
}

// followRepairs counts the outcomes of repairs since the previous call. It scans all repairs, which is cheap because
// the state keeps at most a few thousand.
func (t *tracker) followRepairs(s *fsm.State) {
	open := make(map[string]int, len(t.attempts))
	for r := range s.Repairs() {
		if r.State == fsm.StepPending {
			open[r.ID] = r.Attempt
		}
		if !t.started || r.ModifyIndex <= t.index {
			continue
		}
		before := max(1, t.attempts[r.ID]) // a new repair starts at attempt 1
		if failed := r.Attempt - before; failed > 0 {
			t.repairs.WithLabelValues(string(r.Kind), outcomeFailed).Add(float64(failed))
		}
		switch r.State {
		case fsm.StepDone:
			t.repairs.WithLabelValues(string(r.Kind), outcomeDone).Inc()
		case fsm.StepAbandoned:
			t.repairs.WithLabelValues(string(r.Kind), outcomeAbandoned).Inc()
		}
	}
	t.attempts = open
}

// replicaKey identifies a replica. It stays the same when the replica's container is recreated.
type replicaKey struct {
	deployment, node string
	index            uint64
}

// followRestarts counts the increase in each replica's restart count.
func (t *tracker) followRestarts(s *fsm.State) {
	seen := make(map[replicaKey]int, len(t.restarts))
	for d := range s.DeploymentsIn(fsm.StatusActive) {
		for _, i := range d.Instances {
			if i.Container == "" {
				continue
			}
			at := replicaKey{d.ID, i.Node, i.PlacedIndex}
			seen[at] = i.Restarts
			more := i.Restarts - t.restarts[at]
			if c := t.restarted.WithLabelValues(i.Node); t.started && more > 0 {
				c.Add(float64(more))
			}
		}
	}
	t.restarts = seen
}
