package sim

import (
	"context"
	"testing"
	"time"

	"kontiki/cluster"
	"kontiki/fsm"
)

// Pausing a node simulates SIGSTOP. Anything that crosses a boundary (seam) of its process is held until the node
// resumes, so a leader's decision or an agent's action can happen after those of its successor. The network holds Raft
// messages and calls between nodes (cluster.MemoryNetwork.Pause). This file covers the other seams: proposals, their
// results, disk effects, and log entries on their way to the state machine.
//
// A synctest bubble cannot stop the clock for only some goroutines, so a paused node's timers keep running. Whatever
// times out during the pause would time out right after it on a real node. An operation that passed its check before
// the pause still runs, as it would on a real node.

// seam is the point at which a node's process can be held. kill closes it.
type seam struct {
	net   *cluster.MemoryNode
	tally *countEvents
}

// hold waits while the process is paused and counts what it held.
func (s seam) hold(what string) error {
	held, err := s.net.Hold()
	if held && err == nil {
		s.tally.count("held " + what)
	}
	return err
}

// resumeTimeout is the timeout for an operation that continues after a pause, unaware that its original deadline has passed.
const resumeTimeout = 4 * time.Second

// proposer submits commands to the log for one node's components.
type proposer struct {
	*cluster.Cluster
	seam seam
	what string
}

// Propose holds the outgoing command and the returning result while the node is paused. A held command is sent even if
// its context was cancelled meanwhile.
func (p proposer) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	held, err := p.seam.net.Hold()
	if err != nil {
		return fsm.Result{}, err
	}
	if held {
		p.seam.tally.count("held " + p.what)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), resumeTimeout)
		defer cancel()
	}
	r, err := p.Cluster.Propose(ctx, cmd)
	if closed := p.seam.hold("answer"); closed != nil {
		return fsm.Result{}, closed
	}
	return r, err
}

// pause pauses the node's process, if it is not paused already.
func (n *node) pause() {
	n.w.book.logStep("%s is paused", n.id)
	n.paused = true
	n.w.net.Pause(n.id)
}

// resume resumes the node's process, if it is paused.
func (n *node) resume() {
	if n.paused {
		n.w.book.logStep("%s resumes", n.id)
	}
	n.paused = false
	n.w.net.Continue(n.id)
}

func (n *node) awake() bool { return n.running() && !n.paused }

// pauseOne pauses a node for which the function returns true.
func (w *world) pauseOne(which func(*node) bool) bool {
	n := w.choose(func(n *node) bool { return n.awake() && which(n) })
	if n != nil {
		n.pause()
	}
	return n != nil
}

func (w *world) resumeOne() bool {
	n := w.choose(func(n *node) bool { return n.running() && n.paused })
	if n != nil {
		n.resume()
	}
	return n != nil
}

// staleDecisions counts decisions that reached the log after their leader had lost leadership.
const staleDecisions = "decisions of an earlier term refused"

// wantHeld fails unless every seam has held something. The state machine's seam is exempt: applying takes no virtual
// time and a paused node receives no entries, so only a pause at that exact moment would hit it.
func (t *countEvents) wantHeld(tt *testing.T) {
	for _, what := range []string{"decision", "report", "request", "answer", "effect"} {
		if t.n["held "+what] == 0 {
			tt.Errorf("no %s was ever held by a paused node", what)
		}
	}
}
