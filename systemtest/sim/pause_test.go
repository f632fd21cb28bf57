package sim

import (
	"context"
	"testing"
	"time"

	"kontiki/cluster"
	"kontiki/fsm"
)

// A paused node is one that got SIGSTOP: whatever crosses a seam of its process is held where it is and goes on when it
// is continued, so that what a leader had decided, or an agent was about to do, happens after its successor's. The
// network holds Raft's messages and the calls between nodes (cluster.MemoryNetwork.Pause); here are the other seams:
// proposals, their answers, effects on the disk, entries of the log on their way to the state machine.
//
// The clock of a bubble cannot be stopped for some goroutines only, so a paused node's timers run. What it gives up in
// its pause a real one would give up right after; what passed its check before the pause is done all the same, as the
// instruction after the check would be.

// seam is where one process of a node can be held; kill ends it.
type seam struct {
	net   *cluster.MemoryNode
	tally *tally
}

// hold waits while the process is paused and counts what it held.
func (s seam) hold(what string) error {
	held, err := s.net.Hold()
	if held && err == nil {
		s.tally.count("held " + what)
	}
	return err
}

// lateFor bounds what goes on after a pause: the time it had is over, and it does not know.
const lateFor = 4 * time.Second

// proposer is the way to the log of what decides and acts on one node.
type proposer struct {
	*cluster.Cluster
	seam seam
	what string
}

// Propose holds a command on its way out and its answer on its way back. A command that was held goes out even where
// its sender has been told to stop meanwhile.
func (p proposer) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	held, err := p.seam.net.Hold()
	if err != nil {
		return fsm.Result{}, err
	}
	if held {
		p.seam.tally.count("held " + p.what)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), lateFor)
		defer cancel()
	}
	r, err := p.Cluster.Propose(ctx, cmd)
	if closed := p.seam.hold("answer"); closed != nil {
		return fsm.Result{}, closed
	}
	return r, err
}

// pause stops the node's process, unless it is stopped.
func (n *node) pause() {
	n.paused = true
	n.w.net.Pause(n.id)
}

// resume continues the node's process, if it is stopped.
func (n *node) resume() {
	n.paused = false
	n.w.net.Continue(n.id)
}

func (n *node) awake() bool { return n.running() && !n.paused }

// pauseOne pauses a node that is chosen by which.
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

// staleDecisions are what leaders decided and got into the log when they led no more.
const staleDecisions = "decisions of an earlier term refused"

// wantHeld fails unless every seam has held something, except the one to the state machine: applying takes no time here
// and a paused node is sent nothing to apply, so it takes a pause in the very moment.
func (t *tally) wantHeld(tt *testing.T) {
	for _, what := range []string{"decision", "report", "request", "answer", "effect"} {
		if t.n["held "+what] == 0 {
			tt.Errorf("no %s was ever held by a paused node", what)
		}
	}
}
