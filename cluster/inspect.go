package cluster

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/peer"
)

// Inspection describes the end of a node's log.
type Inspection struct {
	Last    uint64   // index of the last entry
	Members []Member // the Raft configuration at that entry
	term    uint64   // of that entry
}

// Covers reports whether the log is at least as up to date as that of the running node at url. It then has every entry that
// the node may have applied, so the node can follow it.
func (i Inspection) Covers(ctx context.Context, client peer.Client, url string) (bool, error) {
	var other progressReport
	err := client.Do(ctx, url, peer.Call{Path: pathPeerProgress, Within: peer.Timeout}, &other)
	return err == nil && !(logPos{i.term, i.Last}).before(other.Last), err
}

// Inspect inspects a stopped node offline: it applies the node's snapshot and whole log to cfg.Machine. It is
// read-only, because the caller may run as a different user than the node, and the directory must stay intact for the
// next start. The node must not be running.
func Inspect(cfg Config) (out Inspection, err error) {
	cfg.Network = struct{ Network }{} // placeholder; no peer is contacted
	if cfg, err = cfg.withDefaults(); err != nil {
		return out, err
	}
	stored, err := readDisk(cfg)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, stored.close()) }()
	store := &guard{stores: stored, fail: func(error) {}, stall: &stallWatch{}}
	if err := store.checkState(cfg.Expect && !stored.files.inProgress()); err != nil {
		return out, err
	}
	from, err := store.restoreNewest(cfg.Machine)
	if err != nil {
		return out, err
	}
	snapshot, err := store.snapshotAt(from)
	if err != nil {
		return out, err
	}
	group, term := snapshot.Configuration, snapshot.Term
	last, err := store.LastIndex()
	if err != nil {
		return out, err
	}
	for i := from + 1; i <= last; i++ {
		var l raft.Log
		if err := store.GetLog(i, &l); err != nil {
			return out, fmt.Errorf("failed to read Raft log entry %d: %w", i, err)
		}
		switch term = l.Term; l.Type {
		case raft.LogCommand:
			cfg.Machine.Apply(l.Index, l.Term, l.Data)
		case raft.LogConfiguration:
			group = raft.DecodeConfiguration(l.Data)
		}
	}
	return Inspection{Last: max(from, last), Members: membersOf(group, ""), term: term}, nil
}

// snapshotAt describes the snapshot at index. The result is empty for index 0.
func (g *guard) snapshotAt(index uint64) (raft.SnapshotMeta, error) {
	metas, err := g.snapshots.List()
	for _, m := range metas {
		if m.Index == index {
			return *m, err
		}
	}
	return raft.SnapshotMeta{}, err
}

// readDisk is a read-only openDisk: it creates, changes and removes nothing.
func readDisk(cfg Config) (s stores, err error) {
	if err := disk.CheckAccess(cfg.Dir, ""); err != nil {
		return s, err
	}
	var closers closers
	defer func() {
		if err != nil {
			err = errors.Join(err, closers.close())
		}
	}()
	unlock, err := lockToRead(cfg.Dir)
	if err != nil {
		return s, err
	}
	closers.add(unlock)
	files := &logFiles{dir: cfg.Dir}
	if err := files.readResync(); err != nil {
		return s, fmt.Errorf("failed to check for a pending resync in %s: %w", cfg.Dir, err)
	}
	w, existed, err := readHighWater(cfg.Dir)
	if err != nil {
		return s, err
	}
	s = stores{highWater: w, files: files, path: filepath.Join(cfg.Dir, boltFile), close: closers.close}
	expect := cfg.Expect && !files.inProgress() // a resync may have been interrupted while it replaced the log
	if err := checkBolt(s.path, expect || existed && w.seen != seen{}); err != nil {
		return s, openError(s.path, err)
	}
	begun, err := hasBuckets(s.path)
	if err != nil {
		return s, err
	}
	if begun {
		bolt, err := boltAt(s.path, true)
		if err != nil {
			return s, err
		}
		closers.add(bolt.Close)
		s.log, s.stable = bolt, bolt
	} else {
		empty := raft.NewInmemStore()
		s.log, s.stable = empty, empty
	}
	s.snapshots, err = verifySnapshots(cfg, storedSnapshots{filepath.Join(cfg.Dir, "snapshots")}, w)
	return s, err
}

// lockToRead takes a shared lock, which fails if a node is using the directory. There is no lock file if the node has
// never started.
func lockToRead(dir string) (unlock func() error, err error) {
	f, err := os.Open(filepath.Join(dir, lockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return func() error { return nil }, nil
	}
	if err != nil {
		return nil, fmt.Errorf("failed to lock the Raft log: %w", err)
	}
	return hold(f, dir, syscall.LOCK_SH)
}

// hasBuckets reports whether path holds an initialized log. The node may have crashed while it was creating the file.
func hasBuckets(path string) (has bool, err error) {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return false, nil
	}
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return false, fmt.Errorf("failed to open %s: %w", path, err)
	}
	err = db.View(func(tx *bbolt.Tx) error {
		has = tx.Bucket([]byte(boltBuckets[0])) != nil
		return nil
	})
	return has, errors.Join(err, db.Close())
}

// storedSnapshots is a read-only view of a directory written by raft.FileSnapshotStore, which itself writes to the
// directory when opened.
type storedSnapshots struct{ dir string }

// snapshotMeta is the metadata that Raft stores next to a snapshot.
type snapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte
}

func (s storedSnapshots) meta(id string) (m snapshotMeta, err error) {
	text, err := os.ReadFile(filepath.Join(s.dir, id, "meta.json"))
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	return m, err
}

// List implements raft.SnapshotStore. It returns the newest snapshot first and, like Raft, skips incomplete ones.
func (s storedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var all []*raft.SnapshotMeta
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		if m, err := s.meta(e.Name()); err == nil && m.Version >= raft.SnapshotVersionMin && m.Version <= raft.SnapshotVersionMax {
			all = append(all, &m.SnapshotMeta)
		}
	}
	slices.SortFunc(all, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return all, nil
}

// Open implements raft.SnapshotStore.
func (s storedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, err := s.meta(id)
	if err != nil {
		return nil, nil, err
	}
	f, err := os.Open(filepath.Join(s.dir, id, "state.bin"))
	if err != nil {
		return nil, nil, err
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	_, err = io.Copy(sum, f)
	if err == nil && !bytes.Equal(sum.Sum(nil), m.CRC) {
		err = errors.New("checksum mismatch")
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return &m.SnapshotMeta, struct {
		io.Reader
		io.Closer
	}{bufio.NewReader(f), f}, nil
}

// Create implements raft.SnapshotStore.
func (s storedSnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (raft.SnapshotSink, error) {
	return nil, errs.New(errs.Internal, "%s is read-only", s.dir)
}

// restoreNewest restores the newest snapshot and returns its index, or 0 if there is none.
func (g *guard) restoreNewest(machine StateMachine) (uint64, error) {
	metas, err := g.snapshots.List()
	if err != nil {
		return 0, fmt.Errorf("failed to list the snapshots for %s: %w", g.path, err)
	}
	if len(metas) == 0 {
		return 0, nil
	}
	meta, content, err := g.snapshots.Open(metas[0].ID)
	if err != nil {
		return 0, fmt.Errorf("failed to open the snapshot at entry %d: %w", metas[0].Index, err)
	}
	return meta.Index, errors.Join(machine.Restore(content), content.Close())
}
