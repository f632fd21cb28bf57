package cluster

import (
	"testing"
	"time"

	"kontiki/internal/base/testtier"
)

// Large entries trigger a snapshot by their size, so that a node that restarts after a burst does not have to replay
// thousands of them.
func TestLargeEntriesTriggerASnapshot(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, true, func(c *Config) { c.Snapshots.Interval = time.Hour })
	g.form(1)
	n := g.leader()
	n.backlog.add(2 * replayBytes) // simulate large entries
	g.propose(n, "a")
	g.until("there is a snapshot", func() bool { return n.Stats().SnapshotIndex > 0 })
	if entries, bytes := n.backlog.mark(); entries > 1 || bytes > replayBytes {
		t.Errorf("%d entries of %d bytes are left to apply anew", entries, bytes)
	}
}

func TestBacklog(t *testing.T) {
	due := func(b *backlog) bool {
		select {
		case <-b.due:
			return true
		default:
			return false
		}
	}
	b := newBacklog()
	b.spread = 0
	if b.add(replayBytes - 1); due(b) {
		t.Error("a snapshot before it is due")
	}
	if b.add(1); !due(b) {
		t.Error("no snapshot of much")
	}
	entries, bytes := b.mark()
	b.add(10) // while the snapshot is written
	b.covered(entries, bytes, 3*replayBytes, 0)
	if entries, bytes := b.mark(); entries != 1 || bytes != 10 {
		t.Errorf("%d entries of %d bytes are left", entries, bytes)
	}
	if b.add(2 * replayBytes); due(b) {
		t.Error("a large state is written again for little")
	}
	for range replayEntries {
		b.add(0)
	}
	if !due(b) {
		t.Error("no snapshot of many")
	}
	entries, bytes = b.mark()
	b.covered(entries, bytes, 3*replayBytes, time.Hour)
	for range replayEntries {
		b.add(0)
	}
	if due(b) {
		t.Error("a state that takes long to write is written again for many small entries")
	}
	if b.add(3 * replayBytes); !due(b) {
		t.Error("no snapshot of much after one that took long")
	}
}
