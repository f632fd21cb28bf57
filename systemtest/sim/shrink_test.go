package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// Nodes are removed one at a time, including the leader, and the leader is killed during removals. The last node must
// keep working alone and have every acknowledged write.
func TestSimulationOfRemovals(t *testing.T) {
	testtier.Slow(t)
	for _, seed := range list(defaultSeeds / 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { play(t, seed, shrink) })
	}
}

func shrink(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, clusterSize(seed, 5, 2+int((seed+1)%2)))
		all := w.nodes
		defer func() { w.nodes = all; w.end() }()
		w.form()
		var written []string
		for len(w.nodes) > 1 {
			gone := w.nodes[w.rng.IntN(len(w.nodes))]
			written = append(written, "with-"+gone.id)
			w.commitWithRetry(fsm.ProjectCreate{Name: written[len(written)-1]})
			w.remove(gone)
		}
		w.commitWithRetry(fsm.ProjectCreate{Name: "alone"})
		last := w.nodes[0]
		if members := last.cluster.Members(); len(members) != 1 {
			w.fatalf("the last one has the members %+v", members)
		}
		for _, name := range append(written, "alone") {
			if last.fsm.State().Project(name) == nil {
				w.fatalf("project %s is lost", name)
			}
		}
		p = played{Tally: w.tally.n, Story: w.book.events()}
	})
	return p
}

// remove removes a node, and stops it once it learns of the removal. The leader is killed and restarted at a time
// chosen by the seed.
func (w *world) remove(gone *node) {
	rest := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == gone })
	w.commitWithRetry(fsm.NodeRemove{ID: gone.id})
	switch w.rng.IntN(3) {
	case 0:
		time.Sleep(time.Duration(w.rng.IntN(300)) * time.Millisecond)
		w.restart(w.choose((*node).leads))
	case 1: // as soon as the node is removed
		if leader := w.choose((*node).leads); leader != nil && leader != gone {
			leader.until(30*time.Second, func(s *fsm.State) bool { return s.Removed(gone.id) })
			w.restart(leader)
		}
	}
	w.until(2*time.Minute, gone.id+" to be out", func() string {
		for _, n := range w.nodes {
			if n.running() && n.fsm.State().Removed(gone.id) {
				gone.kill() // as package node does
			}
		}
		for _, n := range rest {
			if len(n.cluster.Members()) != len(rest) || !n.fsm.State().Removed(gone.id) {
				return fmt.Sprintf("%s has the members %+v", n.id, n.cluster.Members())
			}
		}
		return ""
	})
	gone.kill()
	w.nodes = rest
}

// restart kills and restarts a node.
func (w *world) restart(n *node) {
	if w.kill(n) {
		n.start()
	}
}

// until waits until the state satisfies the condition or the limit expires.
func (n *node) until(limit time.Duration, is func(*fsm.State) bool) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		changed := n.fsm.Changed()
		if is(n.fsm.State()) {
			return
		}
		select {
		case <-changed:
		case <-timer.C:
			return
		}
	}
}

// commitWithRetry retries a command through the nodes until it is committed.
func (w *world) commitWithRetry(b fsm.Body) {
	cmd := fsm.NewCommand(b, "test")
	w.until(2*time.Minute, string(b.Kind())+" to be committed", func() string {
		ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
		defer cancel()
		r, err := w.choose((*node).running).cluster.Propose(ctx, cmd)
		if r.Err != nil {
			w.fatalf("%s is refused: %v", b.Kind(), r.Err)
		}
		if err != nil {
			return err.Error()
		}
		return ""
	})
}
