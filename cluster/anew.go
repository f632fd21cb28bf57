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

// logFiles is what there is in the log's directory beside the log itself: notes about it, and logs that were set aside. A nil
// one, that of a store in memory, has nothing.
type logFiles struct {
	dir   string
	moved bool  // the log's file is another one than at the last run
	anew  *anew // until the log that was begun anew is filled
	trust bool  // an operator has said that the log is to be taken as it is
}

// anew says that the log was to begin anew, and what the node had before that.
type anew struct {
	Aside string `json:"aside"` // where the old log goes, in the log's directory
	Had   place  `json:"had"`
}

const (
	inodeFile = "inode" // tells the log's file from a copy
	anewFile  = "anew.json"
	trustFile = "trust-log" // made by an operator: the log is taken as it is, once
	asideDir  = "aside"
	mostAside = 2
)

// openFiles reads the notes and ends what a node that begins anew has left to do.
func openFiles(dir string, log *slog.Logger) (*logFiles, error) {
	f := &logFiles{dir: dir}
	err := f.readAnew()
	if err == nil && f.anew != nil {
		err = f.setAside(log)
	}
	if err != nil {
		return nil, fmt.Errorf("begin the log in %s anew: %w", dir, err)
	}
	if err = os.Remove(f.path(trustFile)); err == nil {
		f.trust = true
		log.Warn("the log is taken as it is, as an operator has said: what the node may have lost is not asked for", "path", dir)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove what an operator has said: %w", err)
	}
	was, err := os.ReadFile(f.path(inodeFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read where the log's file was: %w", err)
	}
	f.moved = len(was) > 0 && string(was) != f.inode()
	return f, nil
}

// readAnew reads whether the log is to begin anew.
func (f *logFiles) readAnew() error {
	text, err := os.ReadFile(f.path(anewFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		f.anew = &anew{}
		err = json.Unmarshal(text, f.anew)
	}
	return err
}

func (f *logFiles) path(name ...string) string {
	return filepath.Join(append([]string{f.dir}, name...)...)
}

// inode names the log's file: a copy has another number or time of birth. It is "" when there is none.
func (f *logFiles) inode() string {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, f.path(boltFile), 0, unix.STATX_INO|unix.STATX_BTIME, &s); err != nil {
		return ""
	}
	return fmt.Sprintf("%d %d.%09d\n", s.Ino, s.Btime.Sec, s.Btime.Nsec)
}

// settled takes the log's file for the one that belongs here.
func (f *logFiles) settled() error {
	if f == nil {
		return nil
	}
	if was, err := os.ReadFile(f.path(inodeFile)); err == nil && string(was) == f.inode() {
		return nil
	}
	return os.WriteFile(f.path(inodeFile), []byte(f.inode()), 0o600)
}

// strict reports whether the log may be an older copy.
func (f *logFiles) strict() bool { return f != nil && f.moved && !f.trust }

// trusted reports whether an operator has said that the log is to be taken as it is.
func (f *logFiles) trusted() bool { return f != nil && f.trust }

// refills reports whether the log was begun anew and may still be empty.
func (f *logFiles) refills() bool { return f != nil && f.anew != nil }

// filled is told when a log that was begun anew has what the node had before.
func (f *logFiles) filled() error {
	if f == nil || f.anew == nil {
		return nil
	}
	f.anew = nil
	return os.Remove(f.path(anewFile))
}

// BeginAnew has the next Open set this node's log and snapshots aside and begin with none, to be filled by the leader. The
// node keeps its term and its vote, and has no say in elections until it has what it had before.
func (c *Cluster) BeginAnew() error {
	if c.store.files == nil {
		return errs.New(errs.Unavailable, "a log in memory is not set aside")
	}
	note := anew{Aside: time.Now().UTC().Format("20060102T150405.000000000Z"), Had: c.reach()}
	return wrap("take note that the log is to begin anew", c.store.files.writeAnew(note))
}

// BeginsAnew reports whether the next start sets the log in dir aside, since the node's state was not that of the others.
func BeginsAnew(dir string) (bool, error) {
	f := &logFiles{dir: dir}
	if err := f.readAnew(); err != nil || f.anew == nil {
		return false, wrap("read whether the log begins anew", err)
	}
	_, err := os.Stat(f.path(asideDir, f.anew.Aside, boltFile))
	return errors.Is(err, fs.ErrNotExist), nil
}

func (f *logFiles) writeAnew(note anew) error {
	text, err := json.Marshal(note)
	if err != nil {
		return err
	}
	return writeSynced(f.path(anewFile), text)
}

// recount adds to what the node had what it has stored since it was told to begin anew, until it stopped: end is that of its log.
func (f *logFiles) recount(end place, log *slog.Logger) error {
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
			end = later(end, place{meta.Term, meta.Index})
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !f.anew.Had.before(end) {
		return nil
	}
	f.anew.Had = end
	return f.writeAnew(*f.anew)
}

// setAside moves the log and the snapshots aside and leaves a log with nothing but the term and the vote. It may have been cut
// off at any point, and goes on from there: the log that is moved last is the sign that it was done.
func (f *logFiles) setAside(log *slog.Logger) error {
	aside, fresh := f.path(asideDir, f.anew.Aside), f.path(boltFile+".new")
	if _, err := os.Stat(filepath.Join(aside, boltFile)); errors.Is(err, fs.ErrNotExist) {
		end, err := remade(f.path(boltFile), fresh)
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
		log.Warn("the node's log begins anew and is filled by the leader; what it had is kept", "path", aside, "index", f.anew.Had.Index)
	}
	return errors.Join(disk.SyncDir(aside), f.putInPlace(fresh), f.tidy())
}

// putInPlace makes the fresh log the node's own, unless that was done.
func (f *logFiles) putInPlace(fresh string) error {
	if err := os.Rename(fresh, f.path(boltFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(os.WriteFile(f.path(inodeFile), []byte(f.inode()), 0o600), disk.SyncDir(f.dir))
}

// tidy removes the oldest of what was set aside; the names begin with the time.
func (f *logFiles) tidy() error {
	entries, err := os.ReadDir(f.path(asideDir))
	if err != nil {
		return err
	}
	for _, old := range entries[:max(0, len(entries)-mostAside)] { // by name
		err = errors.Join(err, os.RemoveAll(f.path(asideDir, old.Name())))
	}
	return err
}

// remade makes a log at fresh that has only the term and the vote of the one at path, and says where that one ends.
func remade(path, fresh string) (end place, err error) {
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
	return (&guard{stores: stores{log: from, path: path}}).last()
}

// writeSynced replaces a file: after a crash it has the old or the new content.
func writeSynced(path string, data []byte) error {
	f, err := os.Create(path + ".new")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return errors.Join(os.Rename(f.Name(), path), disk.SyncDir(filepath.Dir(path)))
}

// end is where the log ends; the zero place when it is empty.
func (g *guard) end() place {
	end, _ := g.last() // an entry that cannot be read has ended the node
	return end
}

func (g *guard) last() (place, error) {
	index, err := g.LastIndex()
	if err != nil || index == 0 {
		return place{}, err
	}
	var last raft.Log
	if err := g.GetLog(index, &last); err != nil {
		return place{}, err
	}
	return place{last.Term, last.Index}, nil
}
