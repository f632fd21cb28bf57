package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/internal/base/disk"
	"kontiki/internal/database/spool"
)

// A project's WAL takes at most a tenth of a node's disk, within these bounds.
const (
	minLimit = 128 << 20
	maxLimit = 20 << 30
	// Timeline histories are never evicted, so they have their own limits: for one file, and for all.
	maxHistory   = 64 << 10
	maxHistories = minLimit / 2
)

// local is one project's WAL on this node. It is safe for concurrent use.
type local struct {
	dir   string
	space func() (free, total int64, err error)
	// chains returns, for each database, the segments among the sorted files that roll its newest base forward.
	chains func(files []spool.File) [][]spool.File

	mu      sync.Mutex
	sizes   map[spool.File]int64 // nil until the directory has been read
	hidden  map[spool.File]bool  // see hide
	read    time.Time            // when the directory was last read
	used    int64
	limit   int64       // as of the last new file
	short   bool        // whether the disk was below its reserve then
	version uint64      // increases with each new file
	evicted *spool.File // the last segment that was evicted; nil once the directory is half empty
}

// rereadInterval is how long files that were deleted by hand can still be listed.
const rereadInterval = time.Minute

// load reads the directory, unless it was read recently.
func (l *local) load() error {
	if l.sizes != nil && time.Since(l.read) < rereadInterval {
		return nil
	}
	entries, err := os.ReadDir(l.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	sizes, used := map[spool.File]int64{}, int64(0)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), disk.NewPrefix) {
			_ = os.Remove(filepath.Join(l.dir, e.Name())) // the next process tries again
		} else if f, err := spool.ParseFile(e.Name()); err == nil && l.sizes[f] > 0 {
			sizes[f], used = l.sizes[f], used+l.sizes[f]
		} else if err == nil {
			info, err := e.Info()
			if err != nil {
				return err
			}
			sizes[f], used = cost(info.Size()), used+cost(info.Size())
		}
	}
	l.sizes, l.used, l.read = sizes, used, time.Now()
	return nil
}

// cost returns what a file counts for, so that many small files are limited too.
func cost(size int64) int64 { return max(size, 16<<10) }

// list returns the sorted files and, if the directory has reached its limit, the last segment that it evicted.
func (l *local) list() (files []spool.File, evicted *spool.File, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	err = l.load()
	files = slices.SortedFunc(maps.Keys(l.sizes), spool.Compare)
	return slices.DeleteFunc(files, func(f spool.File) bool { return l.hidden[f] }), l.evicted, err
}

// hide omits a damaged file from list, so that it counts as missing and put replaces it. The file stays on disk, because the error
// may be temporary, or the file may have a later format.
func (l *local) hide(f spool.File) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hidden == nil {
		l.hidden = map[spool.File]bool{}
	}
	l.hidden[f] = true
}

// unhide makes the hidden files count as new, so that sending them is retried. It returns all files, sorted.
func (l *local) unhide() ([]spool.File, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version += uint64(len(l.hidden))
	clear(l.hidden)
	err := l.load()
	return slices.SortedFunc(maps.Keys(l.sizes), spool.Compare), err
}

// overReserve reports whether a database's files take more than its share of the space that evict reserves, here or in a
// store with the other limit.
func (l *local) overReserve(files []spool.File, other int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	databases := max(len(l.chains(slices.SortedFunc(maps.Keys(l.sizes), spool.Compare))), 1)
	return len(l.within(files, max(min(l.limit, other), minLimit)/2/int64(databases))) < len(files)
}

func (l *local) sizeLimit() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit
}

// within returns the longest prefix of the files that takes at most size.
func (l *local) within(files []spool.File, size int64) []spool.File {
	for i, f := range files {
		if size -= l.sizes[f]; size < 0 {
			return files[:i]
		}
	}
	return files
}

func (l *local) changes() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.version
}

func (l *local) path(f spool.File) string { return filepath.Join(l.dir, f.String()) }

// reserve returns the free space at which the WAL stops growing. The limits of many projects add up to more than the disk, so it is
// more than snapshots require. The build cache shrinks before it is reached.
func reserve(total int64) int64 { return min(total/8, 8<<30) }

// evictionSlack is more than an eviction frees beyond what it must: one segment of the default size.
const evictionSlack = 32 << 20

// put durably stores a file, and evicts segments if the directory exceeds its limit.
func (l *local) put(f spool.File, sealed []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	} else if l.sizes[f] > 0 && !l.hidden[f] {
		return disk.SyncDir(l.dir) // an earlier process may have been killed before it did
	}
	if f.History() && (len(sealed) > maxHistory || l.histories()+cost(int64(len(sealed))) > maxHistories) {
		return fmt.Errorf("timeline history %s exceeds the size limit", f.PostgresName())
	}
	if len(l.sizes) == 0 {
		if err := errors.Join(os.MkdirAll(l.dir, 0o700), disk.SyncDir(filepath.Dir(l.dir))); err != nil {
			return err
		}
	}
	free, total, err := l.space()
	if err != nil {
		return err
	}
	// If other data is filling the disk, keep the size from when that began. Eviction leaves less than the limit, so the current size would shrink.
	spare := free - reserve(total)
	if spare >= 0 || !l.short {
		room := l.used + max(spare, 0)
		if l.evicted != nil && l.limit-l.used < evictionSlack {
			room = max(room, l.limit)
		}
		l.limit = max(min(total/10, maxLimit, room), minLimit)
	}
	l.short = spare < 0
	if err := disk.Replace(l.path(f), sealed); err != nil {
		return err
	}
	delete(l.hidden, f)
	l.used -= l.sizes[f]
	l.sizes[f] = cost(int64(len(sealed)))
	l.used, l.version = l.used+l.sizes[f], l.version+1
	if l.used > l.limit {
		return l.evict()
	} else if l.used <= l.limit/2 {
		l.evicted = nil
	}
	return nil
}

// evict removes the oldest segments until the directory is within its limit. Half of the limit is reserved for the segments right
// after the newest bases, because later ones cannot be replayed without them. The other half is left for the next base's.
func (l *local) evict() error {
	chains, reserved := l.chains(slices.SortedFunc(maps.Keys(l.sizes), spool.Compare)), map[spool.File]bool{}
	for _, chain := range chains {
		for _, f := range l.within(chain, l.limit/2/int64(len(chains))) {
			reserved[f] = true
		}
	}
	for _, old := range oldestFirst(l.sizes) {
		if l.used <= l.limit {
			break
		}
		if !reserved[old] {
			if err := l.removeLocked(old); err != nil {
				return err
			}
			l.evicted = &old
		}
	}
	return nil
}

// histories returns the space that timeline histories take.
func (l *local) histories() (used int64) {
	for f, size := range l.sizes {
		if f.History() {
			used += size
		}
	}
	return used
}

// oldestFirst returns the segments in the order in which they were written.
func oldestFirst[V any](files map[spool.File]V) (segments []spool.File) {
	ended := map[string]int64{}
	for f := range files {
		if !f.History() {
			segments, ended[f.Archive] = append(segments, f), max(ended[f.Archive], f.LastCommit)
		}
	}
	slices.SortFunc(segments, spool.Compare)
	// A segment without a commit is as old as the next one that has any.
	times := map[spool.File]int64{}
	for _, f := range slices.Backward(segments) {
		ended[f.Archive] = min(ended[f.Archive], cmp.Or(f.LastCommit, ended[f.Archive]))
		times[f] = ended[f.Archive]
	}
	slices.SortStableFunc(segments, func(a, b spool.File) int { return cmp.Compare(times[a], times[b]) })
	return segments
}

func (l *local) remove(f spool.File) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.removeLocked(f)
}

func (l *local) removeLocked(f spool.File) error {
	if err := os.Remove(l.path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l.used -= l.sizes[f]
	delete(l.sizes, f)
	return nil
}
