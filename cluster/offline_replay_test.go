package cluster

import (
	"slices"
	"testing"

	"kontiki/errs"
)

// Replaying a node's stored data reproduces its state at any entry, from the log alone or from a snapshot.
func TestReplay(t *testing.T) {
	dir := t.TempDir()
	cfg := lone(t, dir)
	ids := fill(t, cfg, 20)
	applied := cfg.Machine.Applied()
	var seen []uint64
	m := newRecord()
	if err := Replay(dir, applied, m, func(i uint64) error { seen = append(seen, i); return nil }); err != nil || !slices.Equal(m.ids(), ids) {
		t.Fatalf("%d of %d commands, %v", len(m.ids()), len(ids), err)
	}
	if seen[0] != 1 || !slices.IsSorted(seen) || len(seen) != int(applied) {
		t.Errorf("seen entries %v", seen)
	}
	half := newRecord()
	if err := Replay(dir, applied-5, half, nil); err != nil || len(half.ids()) >= len(ids) || !slices.Equal(half.ids(), ids[:len(half.ids())]) {
		t.Errorf("up to an earlier one: %d commands, %v", len(half.ids()), err)
	}
	if err := Replay(dir, applied+100, newRecord(), nil); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("beyond the end: %v", err)
	}
	if again, err := reopen(t, dir); err != nil || !slices.Equal(again, ids) {
		t.Errorf("the node starts with %d commands after all that, %v", len(again), err)
	}
}

func TestReplayFromASnapshotAndOfARunningNode(t *testing.T) {
	cfg := lone(t, t.TempDir())
	cfg.Snapshots = Snapshots{Threshold: 1000, Trailing: minTrailing}
	fill(t, cfg, 10+minTrailing)
	cfg2 := lone(t, cfg.Dir)
	cfg2.Expect, cfg2.Snapshots = true, cfg.Snapshots
	c, err := Open(cfg2)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Kill()
	index, err := c.ReadIndex(soon(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := cfg2.Machine.Wait(soon(t), index); err != nil {
		t.Fatal(err)
	}
	if err := c.Snapshot(soon(t)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Propose(soon(t), command("after")); err != nil {
		t.Fatal(err)
	}
	if err := Replay(cfg.Dir, index, newRecord(), nil); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("while it runs: %v", err)
	}
	want, applied := cfg2.Machine.(*record).ids(), cfg2.Machine.Applied()
	c.Kill()
	m, first := newRecord(), uint64(0)
	err = Replay(cfg.Dir, applied, m, func(i uint64) error {
		if first == 0 {
			first = i
		}
		return nil
	})
	if err != nil || !slices.Equal(m.ids(), want) || first < 10 {
		t.Errorf("from entry %d: %d of %d commands, %v", first, len(m.ids()), len(want), err)
	}
	if err := Replay(cfg.Dir, 2, newRecord(), nil); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("before the snapshot: %v", err)
	}
}

func TestReplayOfNothing(t *testing.T) {
	if err := Replay(t.TempDir(), 1, newRecord(), nil); errs.CodeOf(err) != errs.StateCorrupt {
		t.Errorf("%v", err)
	}
}
