package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
)

// One node after the other is removed, whoever leads, and the leader is killed in the middle of that, until one is left: it must
// go on alone, with everything that was acknowledged.
func TestSimulationOfRemovals(t *testing.T) {
	for _, seed := range list(*seeds / 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { play(t, seed, shrink) })
	}
}

func shrink(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, 2+int((seed+1)%2))
		all := w.nodes
		defer func() { w.nodes = all; w.stop() }()
		w.form()
		var written []string
		for len(w.nodes) > 1 {
			gone := w.nodes[w.rng.IntN(len(w.nodes))]
			written = append(written, "with-"+gone.id)
			w.insist(fsm.ProjectCreate{Name: written[len(written)-1]})
			w.remove(gone)
		}
		w.insist(fsm.ProjectCreate{Name: "alone"})
		last := w.nodes[0]
		if members := last.cluster.Members(); len(members) != 1 {
			w.fatalf("the last one has the members %+v", members)
		}
		for _, name := range append(written, "alone") {
			if last.fsm.State().Project(name) == nil {
				w.fatalf("project %s is lost", name)
			}
		}
		p = played{Tally: w.tally.n, Story: w.book.story}
	})
	return p
}

// remove takes a node out, and lets it end when it knows or is told. At a moment that the seed chooses the leader is killed and
// comes back.
func (w *world) remove(gone *node) {
	rest := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == gone })
	w.insist(fsm.NodeRemove{ID: gone.id})
	switch w.rng.IntN(3) {
	case 0:
		time.Sleep(time.Duration(w.rng.IntN(300)) * time.Millisecond)
		w.again(w.choose((*node).leads))
	case 1: // at the moment when it is out
		if leader := w.choose((*node).leads); leader != nil && leader != gone {
			leader.until(30*time.Second, func(s *fsm.State) bool { return s.Removed(gone.id) })
			w.again(leader)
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

// again kills a node and starts it.
func (w *world) again(n *node) {
	if w.kill(n) {
		n.start()
	}
}

// until waits for a state, or for as long as it may take.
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

// insist has a command committed by one of the nodes.
func (w *world) insist(b fsm.Body) {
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
