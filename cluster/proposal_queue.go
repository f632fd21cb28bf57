package cluster

import (
	"runtime"
	"slices"
	"sync"

	"kontiki/errs"
	"kontiki/fsm"
)

const (
	// Limits on the size of a group, a batch of commands that share one log entry. In larger groups, the added latency
	// outweighs the disk writes saved.
	maxGroupCommands = 400
	maxGroupBytes    = 256 << 10
	// maxCommandBytes limits one command. A command over maxGroupBytes has a log entry of its own.
	maxCommandBytes = 1 << 20
	// maxQueued bounds memory use on a node whose proposals are not being committed.
	maxQueued = 16384
)

// proposal is a pending command. It receives exactly one outcome.
type proposal struct {
	data []byte
	// foreign marks a proposal forwarded by another node. Such a proposal is never forwarded again.
	foreign bool
	// sent means that the command may be in a log, so its outcome is unknown without a response. abandoned means that the
	// caller has stopped waiting. The queue's mutex guards both.
	sent, abandoned bool
	done            chan outcome
}

type outcome struct {
	result fsm.Result
	err    error
}

// queue holds proposals until the dispatcher takes them.
type queue struct {
	mu    sync.Mutex
	items []*proposal
	ended bool          // the dispatcher has stopped
	wake  chan struct{} // signals the dispatcher to check the queue
}

// add appends the proposals to the queue atomically: on error, none is added.
func (q *queue) add(ps ...*proposal) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return errStopping
	}
	if len(q.items)+len(ps) > maxQueued {
		return errs.New(errs.TooMany, "too many pending writes: %d are waiting for the leader", len(q.items)).WithHint("try again later")
	}
	q.items = append(q.items, ps...)
	q.signal()
	return nil
}

// requeue returns proposals to the front of the queue. It returns false if the queue is shut down.
func (q *queue) requeue(ps []*proposal) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return false
	}
	q.items = slices.Concat(ps, q.items)
	q.signal()
	return true
}

// shutdown shuts the queue down and returns the remaining proposals.
func (q *queue) shutdown() []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	left := q.items
	q.items, q.ended = nil, true
	return left
}

// take removes and returns the next group.
func (q *queue) take() []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	var group []*proposal
	size, n := 0, 0
	for _, p := range q.items {
		if len(group) == maxGroupCommands || len(group) > 0 && size+len(p.data) > maxGroupBytes {
			break
		}
		n++
		if p.abandoned {
			continue
		}
		p.sent = true
		size += len(p.data)
		group = append(group, p)
	}
	clear(q.items[:n]) // clear the entries so that they can be garbage collected
	q.items = q.items[n:]
	return group
}

// gather lets callers that have just received a result submit their next command before the next group is taken.
// Without gather, the callers split into two half-size groups that alternate. With 64 proposers, it raised the number
// of commands per entry from 32 to 55. It yields only to runnable goroutines, and only while the queue keeps growing.
func (q *queue) gather() {
	for before, now := -1, q.len(); now > before && now < maxGroupCommands; now = q.len() {
		before = now
		runtime.Gosched()
	}
}

// remove removes and returns the proposals that match the predicate.
func (q *queue) remove(which func(*proposal) bool) []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	var out []*proposal
	q.items = slices.DeleteFunc(q.items, func(p *proposal) bool {
		if which(p) {
			out = append(out, p)
			return true
		}
		return false
	})
	return out
}

// leave records that the caller has stopped waiting for p, and reports whether p may have been sent.
func (q *queue) leave(p *proposal) (sent bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	p.abandoned = true
	return p.sent
}

func (q *queue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items)
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}
