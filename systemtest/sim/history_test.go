package sim

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/cluster"
	"kontiki/fsm"
)

// history is a record shared by all nodes: the entry, its results and the resulting state at each log index.
type history struct {
	t     *testing.T
	disks map[string]*disk
	// observe, if set, is called once for each entry, with the clients' commands that took effect.
	observe atomic.Pointer[func(*fsm.State, []fsm.Body)]

	mu       sync.Mutex
	entries  map[uint64]string // index → the entry and its results
	hashes   map[uint64]string
	applied  map[string][]uint64 // command ID → the indexes at which it took effect
	newest   uint64
	requests map[string]fsm.Body // the clients' commands, by their encoding
	story    []string            // events in order
	summary  []string            // those that a failure prints: commands, faults and outcomes

	instances map[string][]fsm.Instance // the last ones of each deployment that has been active
	away      map[string]bool           // whether each node was unreachable when it was last in the cluster
}

// logEvent adds a line to the story and the log.
func (b *history) logEvent(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	line := time.Now().Format("04:05.000000000 ") + fmt.Sprintf(format, args...)
	b.story = append(b.story, line)
	fmt.Fprintln(childLog{}, line)
}

const stepTime = "04:05.000"

// logStep is like logEvent, for a line that a failure prints.
func (b *history) logStep(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	b.logEvent("%s", line)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.summary = append(b.summary, time.Now().Format(stepTime)+" "+line)
}

func (b *history) steps() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Join(b.summary, "\n")
}

// noteRequest records a command that a client proposes.
func (b *history) noteRequest(cmd fsm.Command, body fsm.Body) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.requests[string(cmd.Kind)+string(cmd.Body)] = body
}

// events returns the story so far.
func (b *history) events() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.story)
}

func newBook(t *testing.T) *history {
	return &history{t: t, disks: map[string]*disk{}, entries: map[uint64]string{}, hashes: map[uint64]string{}, applied: map[string][]uint64{},
		requests: map[string]fsm.Body{}, instances: map[string][]fsm.Instance{}, away: map[string]bool{}}
}

// checker wraps a node's state machine and checks the invariants with every entry.
type checker struct {
	*fsm.FSM
	b       *history
	node    string
	process seam
	last    map[string]progress // deployments
	was     map[string]uint64   // projects that have had an active deployment, with their creation index
}

type progress struct {
	phase  int
	status fsm.Status
}

var _ cluster.StateMachine = (*checker)(nil)

func (b *history) checker(node string, f *fsm.FSM, process seam) *checker {
	return &checker{FSM: f, b: b, node: node, process: process, last: map[string]progress{}, was: map[string]uint64{}}
}

// Restore implements cluster.StateMachine. The next entry is compared with the snapshot.
func (w *checker) Restore(r io.Reader) error {
	err := w.FSM.Restore(r)
	if err == nil {
		w.checkTransition()
	}
	return err
}

// Apply implements cluster.StateMachine.
func (w *checker) Apply(index, term uint64, entry []byte) []fsm.Result {
	_ = w.process.hold("entry") // a killed process finishes applying, but nothing observes the result
	results := w.FSM.Apply(index, term, entry)
	applied, requests := w.b.note(w.node, index, entry, results)
	if index%16 == 0 && (index <= 128 || index%128 == 0) { // the state keeps growing, and a difference would last
		w.b.same(w.b.hashes, w.node, index, hashOf(w.FSM))
	}
	w.checkTransition()
	if w.b.leading(index) {
		w.b.logEvent("%s applies entry %d of term %d: %v %x", w.node, index, term, applied, sha256.Sum256(entry))
		w.serving()
		w.fenced(index, term, entry, results)
		if observe := w.b.observe.Load(); observe != nil {
			(*observe)(w.State(), requests)
		}
	}
	return results
}

// leading reports whether no node has applied entries beyond index.
func (b *history) leading(index uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if index <= b.newest {
		return false
	}
	b.newest = index
	return true
}

// serving reports an error if a node lacks the currently active release that it must serve from this log entry on.
// Earlier and later releases are ignored.
func (w *checker) serving() {
	s := w.State()
	w.b.noteInstances(s)
	for n := range s.Nodes() {
		if n.State == fsm.NodeLost && n.ModifyIndex == s.Index {
			w.process.tally.count("nodes lost")
		}
		if n.Drain == fsm.NodeDrained && n.ModifyIndex == s.Index {
			w.drained(s, n)
		}
	}
	for d := range s.DeploymentsIn(fsm.StatusActive) {
		if d.IsChild() && !s.ActiveOf(s.Project(d.Project)).Includes(d) {
			w.b.t.Errorf("at index %d service %s of #%d is active without its deployment", s.Index, d.Service, d.Number)
		}
		// After a move or failover, a service with volumes has no instance until it has started again. Nor has
		// any service that was restored with its project.
		p := s.Project(d.Project)
		restarting := d.HasVolumes() && (p.Restore != nil || len(p.VolumeGenerations) > 0) || d.CreateIndex == p.CreateIndex && d.StartedIndex == d.CreateIndex
		// Removing an unreachable node removes its instances before they can be replaced.
		if len(d.Instances) == 0 && !d.Stopped && !restarting && !w.b.lostWithNodes(s, d) {
			w.b.t.Errorf("at index %d nobody serves %s, the active deployment of %s", s.Index, d.ID, d.Project)
		}
		for _, i := range d.Instances {
			if !d.IsImage() && !w.b.disks[i.Node].serves(d) { // the engines check containers
				w.b.t.Errorf("at index %d %s does not have %s, the active deployment of %s", s.Index, i.Node, d.ID, d.Project)
			}
		}
	}
}

// lostWithNodes reports whether the last instances of a deployment were on nodes that were down when they left the cluster.
func (b *history) lostWithNodes(s *fsm.State, d *fsm.Deployment) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	last := b.instances[d.ID]
	return len(last) > 0 && !slices.ContainsFunc(last, func(i fsm.Instance) bool { return !s.Removed(i.Node) || !b.away[i.Node] })
}

// noteInstances records what lostWithNodes requires.
func (b *history) noteInstances(s *fsm.State) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for n := range s.Nodes() {
		b.away[n.ID] = n.State == fsm.NodeAway || n.State == fsm.NodeLost
	}
	for d := range s.DeploymentsIn(fsm.StatusActive) {
		if len(d.Instances) > 0 {
			b.instances[d.ID] = d.Instances
		}
	}
}

// drained reports an error if a drained node still serves a deployment.
func (w *checker) drained(s *fsm.State, n *fsm.Node) {
	w.process.tally.count("nodes drained")
	for d := range s.DeploymentsIn(fsm.StatusActive) {
		if d.Serves(n.ID) {
			w.b.t.Errorf("at index %d %s is drained and serves %s, the active deployment of %s", s.Index, n.ID, d.ID, d.Project)
		}
	}
}

// fenced reports an error if a leader's decision took effect outside its term.
func (w *checker) fenced(index, term uint64, entry []byte, results []fsm.Result) {
	commands, _ := fsm.DecodeEntry(entry) // note has already checked the entry
	for i, data := range commands {
		cmd, err := fsm.DecodeCommand(data)
		if err != nil || cmd.Term == 0 || cmd.Term == term {
			continue
		}
		if w.process.tally.count(staleDecisions); results[i].Err == nil && !results[i].Replayed {
			w.b.t.Errorf("at index %d, in term %d, the %s decided in term %d took effect", index, term, cmd.Kind, cmd.Term)
		}
	}
}

func hashOf(f *fsm.FSM) string { return f.Snapshot().(*fsm.Snapshot).Hash() }

// note records an entry, and returns the commands that took effect and the clients' among them, unless another node has applied it before.
func (b *history) note(node string, index uint64, entry []byte, results []fsm.Result) (applied []fsm.Kind, requests []fsm.Body) {
	b.same(b.entries, node, index, string(entry)+"\x00"+string(fsm.EncodeResults(results)))
	commands, err := fsm.DecodeEntry(entry)
	if err != nil || len(commands) != len(results) {
		b.t.Errorf("entry %d: %d commands, %d results: %v", index, len(commands), len(results), err)
		return nil, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, r := range results {
		cmd, err := fsm.DecodeCommand(commands[i])
		if err == nil && r.Err == nil && !r.Replayed && !slices.Contains(b.applied[cmd.ID], index) {
			b.applied[cmd.ID] = append(b.applied[cmd.ID], index)
			applied = append(applied, cmd.Kind)
			if body := b.requests[string(cmd.Kind)+string(cmd.Body)]; body != nil {
				requests = append(requests, body)
			}
		}
	}
	return applied, requests
}

// same reports an error if two nodes disagree at one index.
func (b *history) same(all map[uint64]string, node string, index uint64, what string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if first, ok := all[index]; ok && first != what {
		b.t.Errorf("node %s differs from another one at log index %d", node, index)
	}
	all[index] = what
}

// checkTransition compares the state with the state after the previous entry.
func (w *checker) checkTransition() {
	s := w.State()
	for d := range s.Deployments("") {
		w.step(s, d)
	}
	for p := range s.Projects("") {
		var active []string
		for d := range s.DeploymentsOf(p.Name, 0) {
			if d.Status == fsm.StatusActive {
				active = append(active, d.ID)
			}
		}
		if len(active) > 1 || len(active) == 1 && active[0] != p.Active || len(active) == 0 && p.Active != "" {
			w.b.t.Errorf("node %s at index %d: project %s has %q active, and these are: %v", w.node, s.Index, p.Name, p.Active, active)
		}
		if len(active) == 0 && w.was[p.Name] == p.CreateIndex {
			w.b.t.Errorf("node %s at index %d: project %s has had an active deployment and has none", w.node, s.Index, p.Name)
		}
		if len(active) > 0 {
			w.was[p.Name] = p.CreateIndex
		}
	}
}

// step reports an error if a deployment moved backward or changed after finishing.
func (w *checker) step(s *fsm.State, d *fsm.Deployment) {
	now, before := progress{d.Phase.Order(), d.Status}, w.last[d.ID]
	w.last[d.ID] = now
	if before.status == "" || reflect.DeepEqual(before, now) {
		return
	}
	superseded := before.status == fsm.StatusActive && now.status == fsm.StatusSuperseded
	if before.phase > now.phase || before.status.Terminal() && !superseded {
		w.b.t.Errorf("node %s at index %d: deployment %s went from %v to %v", w.node, s.Index, d.ID, before, now)
	}
}

// countEvents counts what happened.
type countEvents struct {
	mu sync.Mutex
	n  map[string]int
}

func newTally() *countEvents { return &countEvents{n: map[string]int{}} }

func (t *countEvents) count(what string) { t.plus(what, 1) }

func (t *countEvents) plus(what string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n[what] += n
}

func (t *countEvents) most(what string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n[what] = max(t.n[what], n)
}

func (t *countEvents) add(other map[string]int) {
	for what, n := range other {
		if strings.HasPrefix(what, "most ") {
			t.most(what, n)
			continue
		}
		t.plus(what, n)
	}
}

func (t *countEvents) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []string
	for _, what := range slices.Sorted(maps.Keys(t.n)) {
		out = append(out, fmt.Sprint(what, " ", t.n[what]))
	}
	return strings.Join(out, ", ")
}

// wantAll fails unless every kind of fault occurred, because a fault that never occurs tests nothing.
func (t *countEvents) wantAll(tt *testing.T) {
	for _, f := range faults {
		if t.n[f.name] == 0 {
			tt.Errorf("%s never happened", f.name)
		}
	}
	for _, what := range []string{"active", "failed", "cancelled", "superseded", "retries"} {
		if t.n[what] == 0 {
			tt.Errorf("no deployment or write was %s", what)
		}
	}
	for _, d := range drifts {
		if t.n["lost "+d.name] == 0 {
			tt.Errorf("no %s was ever lost", d.name)
		}
	}
	for _, what := range []string{"repairs place", "repairs cleanup", "drains", "nodes drained", "upgrades"} {
		if t.n[what] == 0 {
			tt.Errorf("there were no %s", what)
		}
	}
}
