package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"kontiki/errs"
	"kontiki/internal/base/disk"
)

const (
	boltFile = "raft.db"
	lockFile = "lock"
)

// openDisk opens the stores in cfg.Dir. It returns a StateCorrupt error for damaged files. checkState verifies that the
// contents are consistent with each other.
func openDisk(cfg Config) (s stores, err error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return s, fmt.Errorf("failed to create the Raft log directory: %w", err)
	}
	if err := disk.CheckAccess(cfg.Dir, ""); err != nil {
		return s, err
	}
	var closers closers
	defer func() {
		if err != nil {
			err = errors.Join(err, closers.close())
		}
	}()
	unlock, err := lock(cfg.Dir)
	if err != nil {
		return s, err
	}
	closers.add(unlock)
	files, err := openFiles(cfg.Dir, cfg.Logger)
	if err != nil {
		return s, err
	}
	path := filepath.Join(cfg.Dir, boltFile)
	w, existed, err := openHighWater(cfg.Dir)
	if err != nil {
		return s, err
	}
	closers.add(w.close)
	if err := checkBolt(path, cfg.Expect || existed && w.seen != seen{}); err != nil {
		return s, openError(path, err)
	}
	bolt, err := openBolt(path)
	if err != nil {
		return s, err
	}
	closers.add(bolt.Close)
	snapshots, err := openSnapshots(cfg, w)
	if err != nil {
		return s, err
	}
	return stores{log: bolt, stable: bolt, snapshots: snapshots, highWater: w, files: files, path: path, close: closers.close}, nil
}

func openBolt(path string) (*raftboltdb.BoltStore, error) { return boltAt(path, false) }

// boltAt opens a bolt store and converts bolt's panics on invalid pages into errors. SetPanicOnFault makes memory-map
// faults, such as those caused by a truncated file, recoverable as well.
func boltAt(path string, readOnly bool) (store *raftboltdb.BoltStore, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = corrupt(path, fmt.Errorf("bolt: %v", p))
		}
	}()
	store, err = raftboltdb.New(raftboltdb.Options{
		Path: path,
		// Do not write the free list to disk. bolt can rebuild it from the tree, and writing it gets slower with every
		// free page.
		BoltOptions:             &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: time.Second, ReadOnly: readOnly},
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return nil, openError(path, err)
	}
	return store, nil
}

// lock takes an exclusive lock on the directory, so that no other process can use it.
func lock(dir string) (unlock func() error, err error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("failed to lock the Raft log: %w", err)
	}
	return hold(f, dir, syscall.LOCK_EX)
}

func hold(f *os.File, dir string, how int) (unlock func() error, err error) {
	if err := syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(errs.New(errs.Conflict, "the data directory that contains %s is in use by another process", dir).
			WithHint("stop the other kontiki process first"), f.Close())
	}
	return f.Close, nil
}

// closers closes resources in the reverse order of opening.
type closers struct{ all []func() error }

func (c *closers) add(f func() error) { c.all = append(c.all, f) }

func (c *closers) close() error {
	var err error
	for len(c.all) > 0 {
		last := len(c.all) - 1
		err = errors.Join(err, c.all[last]())
		c.all = c.all[:last]
	}
	return err
}
