// Package scratch gives folders that end with their process. Who removes them is the process; what one that was killed has left
// the next one removes, with whatever was going on in it.
//
// A folder is held by a lock on it, which the kernel gives back when its process ends, however that comes about. All functions are
// safe for concurrent use.
package scratch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
)

// Dir is a folder that its process holds.
type Dir struct {
	Path string
	lock *os.File
}

var (
	mu   sync.Mutex
	held = map[*Dir]struct{}{} // a file that nobody refers to would be closed, and the lock given back
)

// New makes a folder under parent, of a name that begins with prefix. Those of that prefix whose process has ended are removed
// first: clear, nil for nothing, ends what is left of them elsewhere, such as processes and mounts. One that it gives an error
// for stays.
func New(parent, prefix string, clear func(path string) error) (*Dir, error) {
	left, err := filepath.Glob(filepath.Join(parent, prefix+"*"))
	if err != nil {
		return nil, err
	}
	for _, path := range left {
		if d, ok := hold(path); ok { // else it is in use, is gone or is another user's
			d.clear(clear)
		}
	}
	for range mostTries { // another process may take a new one for one that was left
		path, err := os.MkdirTemp(parent, prefix)
		if err != nil {
			return nil, err
		}
		if d, ok := hold(path); ok {
			mu.Lock()
			defer mu.Unlock()
			held[d] = struct{}{}
			return d, nil
		}
		_ = os.Remove(path) // the other one does
	}
	return nil, fmt.Errorf("make a folder under %s: none can be locked", parent)
}

const mostTries = 10

// hold locks a folder, unless somebody has it or it is gone.
func hold(path string) (*Dir, bool) {
	f, err := os.Open(path)
	if err != nil {
		return nil, false
	}
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
		locked, err := f.Stat()
		now, gone := os.Lstat(path)
		if err == nil && gone == nil && now.IsDir() && os.SameFile(locked, now) {
			return &Dir{Path: path, lock: f}, true
		}
	}
	_ = f.Close() // it was only looked at
	return nil, false
}

// clear removes a folder that was left.
func (d *Dir) clear(end func(path string) error) {
	if end != nil && end(d.Path) != nil {
		_ = d.lock.Close() // it was only locked
		return
	}
	_ = d.Remove() // what cannot be removed is nobody's loss
}

// Remove removes the folder, with what is mounted in it, and gives it back.
func (d *Dir) Remove() error {
	err := errors.Join(d.unmount(), os.RemoveAll(d.Path))
	_ = d.lock.Close() // it was only locked
	mu.Lock()
	defer mu.Unlock()
	delete(held, d)
	return err
}

func (d *Dir) unmount() error {
	mounts, err := os.ReadFile("/proc/mounts")
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 1 && strings.HasPrefix(f[1], d.Path+"/") {
			_ = syscall.Unmount(f[1], syscall.MNT_DETACH) // what stays makes RemoveAll fail
		}
	}
	return err
}
