package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	markFile = "committed"
	markSize = 2*8 + 4
	markSync = time.Second // delay before a change is synced; a power failure loses at most this much
)

// mark is a small file next to raft.db that records the last entry that this node applied. Raft does not persist its
// commit index but learns it from a leader, so a node that starts without a leader would have only its last snapshot.
// The mark is only a hint: if it is missing or unreadable, only a leader can bring the node up to date. An
// in-memory store has a nil mark, which records nothing.
type mark struct {
	log *slog.Logger

	mu      sync.Mutex
	file    *os.File
	syncing *time.Timer // nil when no sync is scheduled
	failed  bool
}

func openMark(dir string, log *slog.Logger) *mark {
	if dir == "" {
		return nil
	}
	file, err := os.OpenFile(filepath.Join(dir, markFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		log.Warn("cannot open the saved index of the last applied log entry; if this node restarts without quorum, it will start from its last snapshot", "err", err)
		return nil
	}
	return &mark{file: file, log: log}
}

// set records an applied entry.
func (m *mark) set(index, term uint64) {
	if m == nil {
		return
	}
	data := markData(index, term)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.file == nil {
		return
	}
	if _, err := m.file.WriteAt(data, 0); err != nil {
		if !m.failed {
			m.log.Warn("cannot save the index of the last applied log entry; if this node restarts without quorum, it will start from an older state", "err", err)
		}
		m.failed = true
		return
	}
	if m.syncing == nil {
		m.syncing = time.AfterFunc(markSync, m.sync)
	}
}

func markData(index, term uint64) []byte {
	data := binary.BigEndian.AppendUint64(make([]byte, 0, markSize), index)
	data = binary.BigEndian.AppendUint64(data, term)
	return binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

func (m *mark) sync() {
	m.mu.Lock()
	file := m.file
	m.syncing = nil
	m.mu.Unlock()
	if file == nil {
		return
	}
	if err := file.Sync(); err != nil && !errors.Is(err, os.ErrClosed) {
		m.log.Debug("failed to sync the index of the last applied log entry to disk", "err", err)
	}
}

// get returns the last recorded entry, or zeros if the mark is unreadable.
func (m *mark) get() (index, term uint64) {
	if m == nil {
		return 0, 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	data := make([]byte, markSize)
	if m.file == nil {
		return 0, 0
	}
	if _, err := m.file.ReadAt(data, 0); err != nil || crc32.Checksum(data[:markSize-4], castagnoli) != binary.BigEndian.Uint32(data[markSize-4:]) {
		return 0, 0
	}
	return binary.BigEndian.Uint64(data), binary.BigEndian.Uint64(data[8:])
}

func (m *mark) close() error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.syncing != nil {
		m.syncing.Stop()
	}
	file := m.file
	m.file = nil
	if file == nil {
		return nil
	}
	return file.Close()
}

// marked opens the mark file and returns a machine that records applied entries in it. The file is closed
// together with the stores.
func (c *Cluster) marked(s *stores) *machine {
	m := &machine{sm: c.cfg.Machine, backlog: c.backlog, mark: openMark(c.cfg.Dir, c.log)}
	rest := s.close
	s.close = func() error { return errors.Join(m.mark.close(), rest()) }
	return m
}

// markedIndex returns the index of the entry that the mark records, or 0 if that entry is not in this log.
func (c *Cluster) markedIndex() uint64 {
	index, term := c.machine.mark.get()
	var l raft.Log
	if index == 0 || c.store.log.GetLog(index, &l) != nil || l.Term != term {
		return 0
	}
	return index
}

// ErrReplayInterrupted is returned by ReplayLocal if Raft has applied an entry in the meantime.
var ErrReplayInterrupted = errors.New("Raft has taken over the replay of the log")

// ReplayLocal replays the local log up to the last entry that this node applied before it restarted. It is for a node that
// has no leader to confirm the commit index. It stops with ErrReplayInterrupted as soon as Raft applies an entry, and can then
// be called again. If the log is corrupt, ReplayLocal may exit the calling goroutine; Failed then delivers the error.
func (c *Cluster) ReplayLocal(ctx context.Context) error {
	applied := c.cfg.Machine.Applied()
	for index := applied + 1; index <= c.machine.beforeStart && ctx.Err() == nil; index++ {
		var l raft.Log
		if err := c.store.GetLog(index, &l); errors.Is(err, raft.ErrLogNotFound) {
			continue // skip a gap in the log before the snapshot that the state was restored from
		} else if err != nil {
			return wrap(fmt.Sprintf("read entry %d of the Raft log", index), err)
		}
		if l.Type == raft.LogCommand && !c.machine.replayLocal(&l, &applied) {
			return ErrReplayInterrupted
		}
	}
	return ctx.Err()
}

// replayLocal applies the next entry. It returns false if Raft has applied an entry in the meantime, or if the state
// machine did not apply this one.
func (m *machine) replayLocal(l *raft.Log, applied *uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sm.Applied() != *applied {
		return false
	}
	m.sm.Apply(l.Index, l.Term, l.Data)
	*applied = m.sm.Applied()
	return *applied == l.Index
}
