package static

import (
	"maps"
	"path/filepath"
	"strings"
	"sync"

	"kontiki/internal/base/disk"
)

// syncedPaths remembers which paths this process has synced, and their targets. Even a path that is already correct is
// synced once, because the process that created it may have been killed before syncing. Later calls skip the sync. The
// zero value is ready to use.
type syncedPaths struct {
	mu    sync.Mutex
	names map[string]string
}

// ensure syncs the parent directory of path, unless path was already synced with the same target. The what argument is
// the path's current target.
func (d *syncedPaths) ensure(path, what string) error {
	d.mu.Lock()
	known, ok := d.names[path]
	d.mu.Unlock()
	if ok && known == what {
		return nil
	}
	if err := disk.SyncDir(filepath.Dir(path)); err != nil {
		return err
	}
	d.note(path, what)
	return nil
}

func (d *syncedPaths) note(path, what string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names == nil {
		d.names = map[string]string{}
	}
	d.names[path] = what
}

// changing marks path as not synced. It must be called before path is changed.
func (d *syncedPaths) changing(path string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.names, path)
}

// forget drops path and everything below it.
func (d *syncedPaths) forget(path string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.names, func(name, _ string) bool {
		return name == path || strings.HasPrefix(name, path+string(filepath.Separator))
	})
}
