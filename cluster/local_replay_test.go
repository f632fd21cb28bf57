package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"kontiki/internal/base/testtier"
)

// A node that starts alone restores its last committed state, with or without a snapshot, and continues from there once
// there is a quorum. No entry is applied twice, which the test state machine would detect.
func TestLocalReplay(t *testing.T) {
	testtier.Slow(t)
	for _, snapshot := range []bool{false, true} {
		t.Run(fmt.Sprintf("snapshot=%v", snapshot), func(t *testing.T) {
			g := newGroup(t, false, nil)
			g.form(3)
			for i := range 20 {
				g.propose(g.leader(), fmt.Sprintf("a%d", i))
				if i == 10 && snapshot {
					g.until("there is a snapshot", func() bool { return g.nodes["n1"].Snapshot(soon(t)) == nil })
				}
			}
			want := g.leader().machine.ids()
			g.until("n1 has everything", func() bool { return slices.Equal(g.nodes["n1"].machine.ids(), want) })
			for _, id := range []string{"n1", "n2", "n3"} {
				g.kill(id)
			}
			alone := g.open("n1")
			if got := alone.machine.ids(); len(got) == len(want) {
				t.Error("the node has everything before the replay, so this test proves nothing")
			}
			g.must(alone.ReplayLocal(soon(t)))
			if got := alone.machine.ids(); !slices.Equal(got, want) {
				t.Errorf("it has %v, not %v", got, want)
			}
			g.open("n2")
			g.open("n3")
			g.propose(g.leader(), "later")
			g.until("n1 goes on", func() bool { return slices.Equal(alone.machine.ids(), append(want, "later")) })
			g.must(alone.ReplayLocal(soon(t))) // a second call has no effect
			g.until("n1 takes snapshots again", func() bool { return alone.Snapshot(soon(t)) == nil })
		})
	}
}

// Only entries known to be committed are replayed, and a commit marker from another log is ignored.
func TestLocalReplayNeedsAMatchingIndexFile(t *testing.T) {
	testtier.Slow(t)
	for name, edit := range map[string]func([]byte) []byte{
		"none":    func([]byte) []byte { return nil },
		"torn":    func(b []byte) []byte { b[3] ^= 1; return b },
		"foreign": func(b []byte) []byte { return markData(5, 99) },
		"beyond":  func(b []byte) []byte { return markData(1000, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, false, nil)
			g.form(2)
			g.propose(g.nodes["n1"], "a") // returns when n1 has applied it, whichever node leads
			g.kill("n1")
			g.kill("n2")
			path := filepath.Join(g.dir, "n1", markFile)
			if content, err := os.ReadFile(path); err != nil || len(content) != markSize {
				t.Fatalf("%d bytes, %v", len(content), err)
			}
			change(t, path, edit)
			alone := g.open("n1")
			g.must(alone.ReplayLocal(soon(t)))
			if got := alone.machine.ids(); len(got) > 0 {
				t.Errorf("it has replayed %v", got)
			}
			g.open("n2")
			g.propose(g.leader(), "b")
			g.until("n1 goes on", func() bool { return slices.Equal(alone.machine.ids(), []string{"a", "b"}) })
		})
	}
}

// A node that stops again while Raft replays its log still knows how far it had been.
func TestAnInterruptedReplayKeepsTheIndexFile(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, false, nil)
	g.form(2)
	g.propose(g.nodes["n1"], "a")
	g.propose(g.nodes["n1"], "b")
	g.kill("n1")
	g.kill("n2")
	alone := g.open("n1")
	var first raft.Log
	for index := uint64(1); first.Type != raft.LogCommand || first.Index == 0; index++ {
		g.must(alone.store.GetLog(index, &first))
	}
	alone.Cluster.machine.Apply(&first)
	g.kill("n1")
	alone = g.open("n1")
	g.must(alone.ReplayLocal(soon(t)))
	if got := alone.machine.ids(); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("it has replayed %v", got)
	}
}
