package cluster

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"kontiki/errs"
)

// Replay loads a stopped node's stored state into a state machine, up to the entry at upTo: first the newest valid
// snapshot at or before that index, then the log. It verifies the data as Open does and does not change it. If the
// callback each is not nil, it is called with the current index after the snapshot and after every entry. An error from
// the callback stops the replay.
//
// Replay returns a StateCorrupt error if the data is damaged, Conflict if the node is running, and NotFound if an entry
// needed to reach upTo is not stored.
func Replay(dir string, upTo uint64, machine StateMachine, each func(index uint64) error) (err error) {
	cfg := Config{Dir: dir, Expect: true, Logger: slog.New(slog.DiscardHandler), Snapshots: Snapshots{}.withDefaults()}
	s, err := openDisk(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	g := &guard{stores: s, fail: func(error) {}, stall: &stallWatch{}}
	if err := g.checkState(true); err != nil {
		return err
	}
	if each == nil {
		each = func(uint64) error { return nil }
	}
	at, err := g.restoreBefore(upTo, machine)
	if err != nil {
		return err
	}
	if at > 0 {
		if err := each(at); err != nil {
			return err
		}
	}
	for index := at + 1; index <= upTo; index++ {
		var l raft.Log
		switch err := g.GetLog(index, &l); {
		case errors.Is(err, raft.ErrLogNotFound):
			return errs.New(errs.NotFound, "the Raft log %s has no entry %d", g.path, index)
		case err != nil:
			return err
		}
		if l.Type == raft.LogCommand {
			machine.Apply(l.Index, l.Term, l.Data)
		}
		if err := each(index); err != nil {
			return err
		}
	}
	return nil
}

// restoreBefore restores the newest snapshot at or before upTo and returns its index, or 0 if there is none.
func (g *guard) restoreBefore(upTo uint64, machine StateMachine) (uint64, error) {
	metas, err := g.snapshots.List()
	if err != nil {
		return 0, fmt.Errorf("failed to list the snapshots for %s: %w", g.path, err)
	}
	for _, m := range metas {
		if m.Index > upTo {
			continue
		}
		meta, content, err := g.snapshots.Open(m.ID)
		if err != nil {
			return 0, fmt.Errorf("failed to open the snapshot at entry %d: %w", m.Index, err)
		}
		return meta.Index, errors.Join(machine.Restore(content), content.Close())
	}
	return 0, nil
}
