package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"kontiki/errs"
	"kontiki/internal/base/disk"
)

// logFiles manages the files next to the Raft log: marker files and archived logs. It is nil for an in-memory store.
type logFiles struct {
	dir    string
	moved  bool    // the log file was moved or copied since the last run
	resync *resync // set while a resync is in progress, until the leader has refilled the log
	trust  bool    // an operator has asked to trust the log as it is
}

// resync records a request to discard the local log and refill it from the leader. Had is where the discarded log
// ended.
type resync struct {
	Aside string `json:"aside"` // directory below oldLogsDir that receives the old log
	Had   logPos `json:"had"`
}

const (
	inodeFile  = "inode" // identifies the log file, to detect a copy
	resyncFile = "anew.json"
	trustFile  = "trust-log" // created by an operator so that the next start trusts the log as it is
	oldLogsDir = "aside"
	maxOldLogs = 2
)

// openFiles reads the marker files and, if a resync was requested, finishes archiving the old log.
func openFiles(dir string, log *slog.Logger) (*logFiles, error) {
	f := &logFiles{dir: dir}
	err := f.readResync()
	if err == nil && f.resync != nil {
		err = f.archive(log)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to reset the Raft log in %s for a resync: %w", dir, err)
	}
	if err = os.Remove(f.path(trustFile)); err == nil {
		f.trust = true
		log.Warn("skipping the check for lost Raft log entries, because an operator created a file named trust-log", "path", dir)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("failed to remove a marker file from the data directory: %w", err)
	}
	was, err := os.ReadFile(f.path(inodeFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("failed to check whether the Raft log was moved or copied: %w", err)
	}
	f.moved = len(was) > 0 && string(was) != f.inode()
	return f, nil
}

// readResync loads the resync marker, if there is one.
func (f *logFiles) readResync() error {
	text, err := os.ReadFile(f.path(resyncFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		f.resync = &resync{}
		err = json.Unmarshal(text, f.resync)
	}
	return err
}

func (f *logFiles) path(name ...string) string {
	return filepath.Join(append([]string{f.dir}, name...)...)
}

func (f *logFiles) inode() string { return inodeOf(f.path(boltFile)) }

// inodeOf identifies a file by inode number and creation time, which are different for a copy but do not change on a
// rename. It returns "" if the file does not exist.
func inodeOf(path string) string {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME, &s); err != nil {
		return ""
	}
	return fmt.Sprintf("%d %d.%09d\n", s.Ino, s.Btime.Sec, s.Btime.Nsec)
}

// settled records the inode of the current log file, so that the next start does not mistake the file for a copy.
func (f *logFiles) settled() error {
	if f == nil {
		return nil
	}
	if was, err := os.ReadFile(f.path(inodeFile)); err == nil && string(was) == f.inode() {
		return nil
	}
	return os.WriteFile(f.path(inodeFile), []byte(f.inode()), 0o600)
}

// mayBeStale reports whether the log may be an older copy.
func (f *logFiles) mayBeStale() bool { return f != nil && f.moved && !f.trust }

// trusted reports whether an operator has asked to trust the log as it is.
func (f *logFiles) trusted() bool { return f != nil && f.trust }

// inProgress reports whether a resync is in progress, so that the log may still be empty.
func (f *logFiles) inProgress() bool { return f != nil && f.resync != nil }

// finishResync removes the resync marker. It is called once the log has caught up to where it ended before the resync.
func (f *logFiles) finishResync() error {
	if f == nil || f.resync == nil {
		return nil
	}
	f.resync = nil
	return os.Remove(f.path(resyncFile))
}

// RequestResync requests a resync: the next Open archives this node's log and snapshots and starts with an empty log, which
// the leader refills. The node keeps its term and its vote. Until it has caught up to where its old log ended, it does
// not stand for election and votes only for candidates whose log reaches that far.
func (c *Cluster) RequestResync() error {
	if c.store.files == nil {
		return errs.New(errs.Unavailable, "cannot resync an in-memory Raft log")
	}
	note := resync{Aside: time.Now().UTC().Format("20060102T150405.000000000Z"), Had: c.reach()}
	return wrap("record the resync request", c.store.files.writeResync(note))
}

// ResyncPending reports whether the next start will archive the log in dir and resync, because the node's state diverged
// from the cluster's.
func ResyncPending(dir string) (bool, error) {
	f := &logFiles{dir: dir}
	if err := f.readResync(); err != nil || f.resync == nil {
		return false, wrap("check for a pending resync", err)
	}
	_, err := os.Stat(f.path(oldLogsDir, f.resync.Aside, boltFile))
	return errors.Is(err, fs.ErrNotExist), nil
}

func (f *logFiles) writeResync(note resync) error {
	text, err := json.Marshal(note)
	if err != nil {
		return err
	}
	return disk.Replace(f.path(resyncFile), text)
}

// recount updates the resync marker to include the entries that the node stored between the resync request and its
// shutdown. end is the end of its log.
func (f *logFiles) recount(end logPos, log *slog.Logger) error {
	if _, err := os.Stat(f.path("snapshots")); err == nil {
		store, err := raft.NewFileSnapshotStoreWithLogger(f.dir, 1, raftLogger(log))
		if err != nil {
			return err
		}
		metas, err := store.List()
		if err != nil {
			return err
		}
		for _, meta := range metas {
			end = later(end, logPos{meta.Term, meta.Index})
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !f.resync.Had.before(end) {
		return nil
	}
	f.resync.Had = end
	return f.writeResync(*f.resync)
}

// archive moves aside the log and the snapshots and leaves a log that holds only the term and the vote. It can resume
// after a crash at any point: the log is moved last, so its presence in the archive shows that the move is complete.
func (f *logFiles) archive(log *slog.Logger) error {
	aside, fresh := f.path(oldLogsDir, f.resync.Aside), f.path(boltFile+".new")
	if _, err := os.Stat(filepath.Join(aside, boltFile)); errors.Is(err, fs.ErrNotExist) {
		end, err := newEmptyLog(f.path(boltFile), fresh)
		if err == nil {
			err = errors.Join(f.recount(end, log), os.MkdirAll(aside, 0o700))
		}
		if err != nil {
			return err
		}
		for _, name := range []string{"snapshots", highWaterFile, boltFile} {
			if err := os.Rename(f.path(name), filepath.Join(aside, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		log.Warn("resyncing the Raft log from the leader; the old log was archived", "path", aside, "index", f.resync.Had.Index)
	}
	return errors.Join(disk.SyncDir(aside), f.install(fresh), f.pruneArchives())
}

// install records the inode of the new log at the path fresh, and renames that log into place. If the log was already
// renamed, the recorded inode is left unchanged, so that a copy made during the resync is still detected.
func (f *logFiles) install(fresh string) error {
	if inode := inodeOf(fresh); inode != "" {
		if err := os.WriteFile(f.path(inodeFile), []byte(inode), 0o600); err != nil {
			return err
		}
		if err := os.Rename(fresh, f.path(boltFile)); err != nil {
			return err
		}
	}
	return disk.SyncDir(f.dir)
}

// pruneArchives removes all but the newest maxOldLogs archives. Their names are timestamps.
func (f *logFiles) pruneArchives() error {
	entries, err := os.ReadDir(f.path(oldLogsDir))
	if err != nil {
		return err
	}
	for _, old := range entries[:max(0, len(entries)-maxOldLogs)] { // sorted by name, so oldest first
		err = errors.Join(err, os.RemoveAll(f.path(oldLogsDir, old.Name())))
	}
	return err
}

// newEmptyLog creates a log at fresh with only the term and the vote of the log at path. It returns the end of the old
// log.
func newEmptyLog(path, fresh string) (end logPos, err error) {
	if err := os.Remove(fresh); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return end, err
	}
	if err := checkBolt(path, true); err != nil {
		return end, corrupt(path, err)
	}
	from, err := openBolt(path)
	if err != nil {
		return end, err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	to, err := openBolt(fresh)
	if err != nil {
		return end, err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	for _, key := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		sealed, err := from.Get([]byte(key))
		if err != nil && err.Error() != "not found" {
			return end, err
		}
		if len(sealed) == 0 {
			continue
		}
		if _, err := openValue([]byte(key), sealed); err != nil {
			return end, corrupt(path, err)
		}
		if err := to.Set([]byte(key), sealed); err != nil {
			return end, err
		}
	}
	return (&guard{log: from, path: path}).last()
}

// end returns the position of the last log entry, or the zero value if the log is empty.
func (g *guard) end() logPos {
	end, _ := g.last() // an unreadable entry has already stopped the node
	return end
}

func (g *guard) last() (logPos, error) {
	index, err := g.LastIndex()
	if err != nil || index == 0 {
		return logPos{}, err
	}
	var last raft.Log
	if err := g.GetLog(index, &last); err != nil {
		return logPos{}, err
	}
	return logPos{last.Term, last.Index}, nil
}
