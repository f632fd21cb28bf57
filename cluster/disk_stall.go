package cluster

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// stallWatch detects a hanging log write. Raft's main loop is blocked in that write and cannot step down, while its
// heartbeats continue and prevent the other nodes from electing a leader with a working disk. So nothing is sent to
// followers while the write hangs. The followers then elect a new leader, and this node learns of that leader once the
// write returns.
type stallWatch struct {
	after time.Duration
	// ended is called after a stalled write returns. It runs on Raft's goroutine and must not wait for Raft.
	ended   func()
	mu      sync.Mutex
	stalled atomic.Bool
}

// watch starts timing a write; call done when it returns. Raft performs one write at a time.
func (s *stallWatch) watch() (done func()) {
	over := false
	timer := time.AfterFunc(s.after, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.stalled.Store(!over) // the timer may fire just after the write returned
	})
	return func() {
		timer.Stop()
		s.mu.Lock()
		defer s.mu.Unlock()
		over = true
		if s.stalled.Swap(false) {
			s.ended()
		}
	}
}

var errStalled = errors.New("the disk with the Raft log is not responding; replication is paused")

// latencies records the durations of the last writes. The window is small, so that the statistics quickly reflect a
// disk's recovery, even on an idle node.
type latencies struct {
	mu   sync.Mutex
	last [16]time.Duration
	n    int
}

func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last[l.n%len(l.last)] = d
	l.n++
}

// quantiles returns the median and the maximum of the recorded durations.
func (l *latencies) quantiles() (p50, longest time.Duration) {
	l.mu.Lock()
	seen := slices.Clone(l.last[:min(l.n, len(l.last))])
	l.mu.Unlock()
	if len(seen) == 0 {
		return 0, 0
	}
	slices.Sort(seen)
	return seen[len(seen)/2], seen[len(seen)-1]
}
