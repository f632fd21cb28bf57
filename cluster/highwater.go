package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// highWater is the high-water mark of the Raft state: a small file beside raft.db with the highest index, snapshot and term
// that were stored. Checksums detect corrupt data but not missing data, such as when a damaged page makes bolt read
// from an older tree. A log that ends below its high-water mark reveals that loss.
//
// The mark is written after the state that it describes is on disk, and is not synced. It is exact after kill -9 and may be
// behind after a power cut, but is never ahead. When the log is truncated, the mark is lowered and synced first.
type highWater struct {
	mu   sync.Mutex
	file *os.File
	seen seen
	// snapshotIndex is a copy of seen.snapshot, which can be read while a write hangs.
	snapshotIndex atomic.Uint64
}

// seen holds the highest log index, snapshot index, term and vote term that were stored.
type seen struct{ last, snapshot, term, vote uint64 }

const (
	highWaterFile = "witness"
	highWaterSize = 4*8 + 4
)

// openHighWater opens or creates the high-water mark in dir. existed reports whether the file already existed.
func openHighWater(dir string) (w *highWater, existed bool, err error) {
	if w, existed, err = readHighWater(dir); err != nil {
		return nil, existed, err
	}
	w.file, err = os.OpenFile(filepath.Join(dir, highWaterFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, false, fmt.Errorf("failed to open the saved index of the last Raft log entry: %w", err)
	}
	return w, existed, nil
}

// readHighWater reads the high-water mark in dir. The result is read-only.
func readHighWater(dir string) (w *highWater, existed bool, err error) {
	path := filepath.Join(dir, highWaterFile)
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, fmt.Errorf("failed to read the saved index of the last Raft log entry: %w", err)
	}
	w = &highWater{}
	if existed = len(data) > 0; existed {
		if len(data) != highWaterSize || crc32.Checksum(data[:highWaterSize-4], castagnoli) != binary.BigEndian.Uint32(data[highWaterSize-4:]) {
			return nil, true, corrupt(path, errors.New("checksum mismatch")).
				WithHint("if this is the only node or the last surviving one, delete %s and retry; otherwise, %s", path, recovery)
		}
		for i, field := range w.seen.fields() {
			*field = binary.BigEndian.Uint64(data[8*i:])
		}
	}
	w.snapshotIndex.Store(w.seen.snapshot)
	return w, existed, nil
}

func (s *seen) fields() [4]*uint64 { return [4]*uint64{&s.last, &s.snapshot, &s.term, &s.vote} }

// update changes the mark and writes it. It does nothing if the mark is nil, as it is for an in-memory store.
func (w *highWater) update(change func(*seen)) error {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.seen)
	w.snapshotIndex.Store(w.seen.snapshot)
	data := make([]byte, 0, highWaterSize)
	for _, field := range w.seen.fields() {
		data = binary.BigEndian.AppendUint64(data, *field)
	}
	data = binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
	_, err := w.file.WriteAt(data, 0)
	return err
}

func (w *highWater) stored(l *raft.Log) error { return w.update(func(s *seen) { s.last = l.Index }) }

func (w *highWater) snapshot(index uint64) error {
	return w.update(func(s *seen) { s.snapshot = max(s.snapshot, index) })
}

// set records the term and the vote, which must never decrease. The keys are those that Raft uses in its stable store.
func (w *highWater) set(key string, value []byte) error {
	if len(value) != 8 || key != "CurrentTerm" && key != "LastVoteTerm" {
		return nil
	}
	n := binary.BigEndian.Uint64(value)
	return w.update(func(s *seen) {
		if key == "CurrentTerm" {
			s.term = n
		} else {
			s.vote = n
		}
	})
}

// deleting is called before log entries are deleted. It lowers the high-water mark if they include the last entry.
func (w *highWater) deleting(first, last uint64) error {
	back := false
	err := w.update(func(s *seen) {
		if back = last >= s.last; back {
			s.last = min(s.last, first-1)
		}
	})
	if err != nil || !back {
		return err
	}
	return w.file.Sync()
}

func (w *highWater) close() error {
	if w == nil {
		return nil
	}
	return w.file.Close()
}
