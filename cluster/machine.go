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

// machine puts a StateMachine behind Raft's interface. Recall applies entries to it too, ahead of Raft.
type machine struct {
	sm      StateMachine
	backlog *backlog
	mark    *mark // nil without a disk

	mu    sync.Mutex // held while an entry is applied or a snapshot restored
	given uint64     // up to where Raft has had it go
}

// Apply implements raft.FSM; the response is a []fsm.Result. What Recall has applied is not applied again: nobody waits for
// the results of an entry from before this start. A fault at its point is a node that misses an entry.
func (m *machine) Apply(l *raft.Log) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.backlog.add(len(l.Data))
	m.given = l.Index
	if l.Index <= m.sm.Applied() || fault.Point("cluster.apply.before") != nil {
		return []fsm.Result(nil)
	}
	results := m.sm.Apply(l.Index, l.Term, l.Data)
	m.mark.set(l.Index, l.Term)
	return results
}

// Snapshot implements raft.FSM. Raft calls a snapshot by the index that it has had applied, so there is none of a state that
// is ahead of that.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sm.Applied() > m.given {
		return nil, errors.New("the state is ahead of what a leader has confirmed since the start: the next snapshot will do")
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
	m.given = m.sm.Applied()
	m.backlog.covered(entries, bytes, 0, 0)
	return nil
}

// snapshot is a moment of the state machine, which Raft writes out beside Apply. Raft closes or cancels the sink.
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

// Release implements raft.FSMSnapshot: the state is garbage-collected memory.
func (s snapshot) Release() {}
