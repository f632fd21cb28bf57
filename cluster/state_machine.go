package cluster

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// machine adapts a StateMachine to raft.FSM. ReplayLocal also applies entries through it, ahead of Raft.
type machine struct {
	sm      StateMachine
	backlog *backlog
	mark    *mark // nil for an in-memory store
	// beforeStart is the last index that the node had applied before it started, or 0 if that is unknown.
	beforeStart uint64

	mu        sync.Mutex // held while an entry is applied or a snapshot restored
	lastIndex uint64     // the last index that Raft applied or restored
}

// Apply implements raft.FSM and returns a []fsm.Result. It skips entries that ReplayLocal has already applied; they
// predate this process, so no caller is waiting for their results. A fault injected here simulates a node that misses
// an entry.
func (m *machine) Apply(l *raft.Log) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.backlog.add(len(l.Data))
	m.lastIndex = l.Index
	if l.Index <= m.sm.Applied() || fault.Point("cluster.apply.before") != nil {
		return []fsm.Result(nil)
	}
	results := m.sm.Apply(l.Index, l.Term, l.Data)
	if l.Index > m.beforeStart { // a node that stops during its replay must not forget the later entries
		m.mark.set(l.Index, l.Term)
	}
	return results
}

// Snapshot implements raft.FSM. Raft labels a snapshot with the last index that it applied, so Snapshot fails while
// ReplayLocal has moved the state past that index.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sm.Applied() > m.lastIndex {
		return nil, errors.New("Raft snapshot postponed until the log entries replayed at startup are confirmed as committed")
	}
	entries, bytes := m.backlog.mark()
	return snapshot{m.sm.Snapshot(), func(size int64, took time.Duration) { m.backlog.covered(entries, bytes, size, took) }}, nil
}

// Restore implements raft.FSM.
func (m *machine) Restore(r io.ReadCloser) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	entries, bytes := m.backlog.mark()
	if err := m.sm.Restore(r); err != nil {
		return err
	}
	m.lastIndex = m.sm.Applied()
	m.backlog.covered(entries, bytes, 0, 0)
	return nil
}

// snapshot is a point-in-time state that Raft writes out concurrently with Apply. Raft closes or cancels the sink.
type snapshot struct {
	state   io.WriterTo
	written func(size int64, took time.Duration)
}

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	began := time.Now()
	size, err := s.state.WriteTo(sink)
	if err == nil {
		s.written(size, time.Since(began))
	}
	return err
}

// Release implements raft.FSMSnapshot. It does nothing, because the garbage collector frees the state.
func (s snapshot) Release() {}
