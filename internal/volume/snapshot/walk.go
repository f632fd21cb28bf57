package snapshot

import (
	"io/fs"
	"iter"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"kontiki/internal/volume"
)

// walkBatch is the number of entries that are passed between goroutines at once.
const walkBatch = 256

// dirEntry is a file's path and status, or the error that occurred while it was listed.
type dirEntry struct {
	path string
	st   unix.Stat_t
	err  error
}

// walkTree yields everything below root in lexical order, parents first. It does not follow symbolic links. With many files,
// listing them is most of the pause, so another goroutine does that ahead of the caller. An entry is valid until the next one.
func walkTree(root string) iter.Seq[*dirEntry] {
	return func(yield func(*dirEntry) bool) {
		w := treeWalker{full: make(chan []dirEntry), empty: make(chan []dirEntry, 2), stop: make(chan struct{})}
		w.empty <- nil
		defer close(w.stop)
		go func() {
			defer close(w.full)
			_ = w.list(root) && w.flush()
		}()
		for batch := range w.full {
			for i := range batch {
				if !yield(&batch[i]) {
					return
				}
			}
			w.empty <- batch[:0]
		}
	}
}

// openPath opens a path of any length for reading, unless it is a symbolic link.
func openPath(path string, flags int) (*os.File, error) {
	return volume.ResultAt(path, func(path string) (*os.File, error) { return os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|flags, 0) })
}

// treeWalker lists a tree. Its methods return false once the reader has stopped.
type treeWalker struct {
	batch       []dirEntry
	full, empty chan []dirEntry
	stop        chan struct{}
}

func (w *treeWalker) list(path string) bool {
	dir, err := openPath(path, unix.O_DIRECTORY)
	if err != nil {
		return w.add(dirEntry{path: path, err: err})
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return w.add(dirEntry{path: path, err: err})
	}
	slices.Sort(names)
	names = slices.Compact(names) // a file that is replaced meanwhile can be listed twice
	fd := int(dir.Fd())
	for _, name := range names {
		e := dirEntry{path: path + "/" + name}
		if err := unix.Fstatat(fd, name, &e.st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			e.err = &fs.PathError{Op: "stat", Path: e.path, Err: err}
		}
		if !w.add(e) || e.err == nil && e.st.Mode&unix.S_IFMT == unix.S_IFDIR && !w.list(e.path) {
			return false
		}
	}
	return true
}

func (w *treeWalker) add(e dirEntry) bool {
	w.batch = append(w.batch, e)
	return len(w.batch) < walkBatch || w.flush()
}

func (w *treeWalker) flush() bool {
	select {
	case w.full <- w.batch:
		w.batch = <-w.empty // the reader has returned the other batch before it received this one
		return true
	case <-w.stop:
		return false
	}
}
