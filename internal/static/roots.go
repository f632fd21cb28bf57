package static

import (
	"container/list"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxRoots is how many releases are held open at once.
	maxRoots = 128
	// maxFiles is how many files those may have whose files are known by name. One takes 200 bytes.
	maxFiles = 1_000_000
	// lookAgain is how long a path is taken to mean what it did, where who changes releases tells.
	lookAgain = 100 * time.Millisecond
)

// roots keeps the directories of releases open that were asked for last. What a path means is looked up every time, so
// a release that was replaced, by whatever process, is never served from the old directory. Where this process makes the releases it
// forgets what it changes, and only somebody's hand may be noticed a moment later.
type roots struct {
	told  bool // of all changes but those by hand
	mu    sync.Mutex
	open  map[string]*openRoot
	order list.List // of *openRoot, the last used in front
	files int       // of the open ones whose files are known
	most  int       // of files, unless one release has more
	// memory has files of the open ones. Its lock is taken within that of roots, never around it.
	memory memory
}

// openRoot is a release's directory, held open.
type openRoot struct {
	*os.Root
	path    string
	release []string               // its name, as a header
	names   atomic.Pointer[string] // the listing of its files, once somebody asked for it
	listed  atomic.Pointer[listing]
	reading sync.Mutex // held while that is read, which takes long for a large site
	info    fs.FileInfo
	element *list.Element
	looked  time.Time // when the path last led here
	users   int
	files   int  // how many it adds to those of roots
	dropped bool // closed by its last user

	compared  sync.Map             // by name, whether what is compressed holds the file beside it
	documents map[string]*document // of memory, by name
	forgotten bool                 // of memory: nothing more is kept
}

// named reports whether the directory still has its name.
func (o *openRoot) named() bool {
	info, err := os.Lstat(o.path)
	return err == nil && os.SameFile(info, o.info)
}

// acquire gives the directory at path, which must be below base without any link on the way; release it. The error is
// fs.ErrNotExist when there is none.
func (c *roots) acquire(base, path string) (*openRoot, error) {
	now := time.Now()
	if o := c.recent(path, now); o != nil {
		return o, nil
	}
	info, err := os.Lstat(path)
	if err != nil {
		return nil, fmt.Errorf("look at release: %w", err)
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("release is a %s: %w", info.Mode().Type(), fs.ErrNotExist)
	}
	if o := c.known(path, info, now); o != nil {
		return o, nil
	}
	root, err := openRelease(base, path, info)
	if err != nil {
		return nil, err
	}
	return c.add(&openRoot{Root: root, path: path, release: []string{filepath.Base(path)}, info: info, looked: now, users: 1}), nil
}

// recent gives the directory of a path that was looked at a moment ago.
func (c *roots) recent(path string, now time.Time) *openRoot {
	if !c.told {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.open[path]
	if o == nil || now.Sub(o.looked) > lookAgain {
		return nil
	}
	o.users++
	return o
}

// doubt has the path looked at again.
func (c *roots) doubt(o *openRoot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o.looked = time.Time{}
}

func (c *roots) known(path string, info fs.FileInfo, now time.Time) *openRoot {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.open[path]
	if o == nil {
		return nil
	}
	if !os.SameFile(o.info, info) {
		c.drop(o)
		return nil
	}
	c.order.MoveToFront(o.element)
	o.looked = now
	o.users++
	return o
}

// openRelease opens a directory after checking that no directory above it, up to base, is a link.
func openRelease(base, path string, info fs.FileInfo) (*os.Root, error) {
	for dir := filepath.Dir(path); dir != base; dir = filepath.Dir(dir) {
		if ok, err := realDir(dir); err != nil || !ok {
			return nil, errors.Join(err, fmt.Errorf("a directory above the release is not ours: %w", fs.ErrNotExist))
		}
	}
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, fmt.Errorf("open release: %w", err)
	}
	opened, err := root.Stat(".")
	if err == nil && !os.SameFile(opened, info) {
		err = fmt.Errorf("release was replaced meanwhile: %w", fs.ErrNotExist)
	}
	if err != nil {
		_ = root.Close() // only read
		return nil, err
	}
	return root, nil
}

func (c *roots) add(o *openRoot) *openRoot {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open == nil {
		c.open = map[string]*openRoot{}
	}
	if other := c.open[o.path]; other != nil {
		c.drop(other) // opened by two at once
	}
	o.element = c.order.PushFront(o)
	c.open[o.path] = o
	for c.order.Len() > maxRoots {
		c.drop(c.order.Back().Value.(*openRoot))
	}
	return o
}

// drop forgets a directory; its last user closes it. c.mu is held.
func (c *roots) drop(o *openRoot) {
	c.order.Remove(o.element)
	delete(c.open, o.path)
	c.files -= o.files
	o.dropped = true
	c.memory.forget(o)
	if o.users == 0 {
		_ = o.Close() // only read
	}
}

func (c *roots) release(o *openRoot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := o.listed.Load(); l != nil && o.files == 0 && !o.dropped {
		o.files = len(l.marks)
		c.files += o.files
		for c.files > c.most && c.order.Len() > 1 {
			c.drop(c.order.Back().Value.(*openRoot))
		}
	}
	if o.users--; o.users == 0 && o.dropped {
		_ = o.Close() // only read
	}
}

// forget drops a directory and all below it.
func (c *roots) forget(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p, o := range c.open {
		if p == path || strings.HasPrefix(p, path+string(filepath.Separator)) {
			c.drop(o)
		}
	}
}
