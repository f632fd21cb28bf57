package wal

import (
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/internal/database/spool"
)

// newLocal returns a directory with the smallest limit.
func newLocal(t *testing.T, bases *[]Base) *local {
	return &local{
		dir:    filepath.Join(t.TempDir(), "shop"),
		space:  func() (int64, int64, error) { return 10 * minLimit, 10 * minLimit, nil },
		chains: func(files []spool.File) [][]spool.File { return newestChains(*bases, files) },
	}
}

// putLarge stores files, and pretends that each has a size.
func putLarge(t *testing.T, l *local, size int64, files ...spool.File) {
	for _, f := range files {
		must(t, l.put(f, []byte("x")))
		if _, kept := l.sizes[f]; kept {
			l.used, l.sizes[f] = l.used-l.sizes[f]+size, size
		}
	}
}

func TestLocalArchiveIsBounded(t *testing.T) {
	l, free := newLocal(t, new([]Base)), int64(1<<40)
	l.space = func() (int64, int64, error) { return free, 1 << 40, nil }
	files := segments(first, 1, 1, 2, 3, 4)
	putLarge(t, l, minLimit/2, files[:3]...)
	free = 1 << 20
	putLarge(t, l, minLimit/2, files[3], files[0])
	got, evicted, err := l.list()
	if stored, _ := os.ReadDir(l.dir); err != nil || evicted == nil || !slices.Equal(got, files[1:]) || len(stored) != 3 {
		t.Errorf("on a full disk, it has %v in %d files, and evicted %v, %v", got, len(stored), evicted, err)
	}
	if skipped := slices.SortedFunc(maps.Keys(holdings(listing{Files: files[1:3], Evicted: evicted}, files)), spool.Compare); !slices.Equal(skipped, files[:3]) {
		t.Errorf("a full store is not sent %v", skipped)
	}
}

func TestEvictionKeepsTheWALAfterTheNewestBase(t *testing.T) {
	files := segments(first, 1, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	baseAt := func(f spool.File) Base {
		return Base{Service: "db", Archive: first, Timeline: 1, Position: f.Start}
	}
	bases := []Base{baseAt(files[0]), baseAt(files[1])}
	l := newLocal(t, &bases)
	putLarge(t, l, minLimit/4, files[:3]...)
	if !l.overReserve(files[:3], maxLimit) || l.overReserve(files[1:3], maxLimit) {
		t.Error("two files fit into half of the limit, and three do not")
	}
	if bases = append(bases, Base{Service: "other", Archive: first, Timeline: 1, Position: files[2].Start}); !l.overReserve(files[1:3], maxLimit) {
		t.Error("two databases share that half")
	}
	bases = bases[:2]
	putLarge(t, l, minLimit/4, files[3:8]...)
	got, evicted, err := l.list()
	if want := slices.Concat(files[1:3], files[6:8]); err != nil || !slices.Equal(got, want) {
		t.Fatalf("while snapshots fail, it keeps %v, %v; want %v", got, err, want)
	}
	if has := holdings(listing{Files: got, Evicted: evicted}, files); len(has) != 8 {
		t.Errorf("it would be sent the evicted files again: %v", has)
	}
	bases = append(bases, baseAt(files[6]))
	putLarge(t, l, minLimit/4, files[8:]...)
	if got, _, err = l.list(); err != nil || !slices.Equal(got, files[6:]) {
		t.Errorf("after the next snapshot, it keeps %v, %v; want %v", got, err, files[6:])
	}
}

func TestFilesThatWereDeletedByHandAreNotListedAndCanBeStoredAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, f := newLocal(t, new([]Base)), segments(first, 1, 1)[0]
		must(t, l.put(f, []byte("x")))
		must(t, os.RemoveAll(l.dir))
		time.Sleep(rereadInterval)
		if files, _, err := l.list(); len(files) > 0 || err != nil {
			t.Errorf("got %v, %v", files, err)
		}
		must(t, l.put(f, []byte("x")))
		_, err := os.Stat(l.path(f))
		must(t, err)
	})
}

func TestASlowlyFillingDiskDoesNotShrinkTheArchive(t *testing.T) {
	const total, held = 40 << 30, 2 * minLimit
	l, random := newLocal(t, new([]Base)), rand.New(rand.NewPCG(1, 1))
	other := total - reserve(total) - held - 8<<20
	l.space = func() (int64, int64, error) { return total - other - l.used, total, nil }
	putLarge(t, l, held, segments(first, 1, 1000)...) // it is evicted last
	var reached int64
	for n := range uint64(80) {
		other += 32 << 10
		must(t, l.put(segments(first, 1, n+1)[0], make([]byte, 200<<10+random.IntN(400<<10))))
		if reached == 0 && l.evicted != nil {
			reached = l.limit
		}
	}
	if reached == 0 || l.limit < reached {
		t.Errorf("the limit has fallen from %d KiB to %d KiB", reached>>10, l.limit>>10)
	}
}

func TestALowDiskDoesNotShrinkTheArchive(t *testing.T) {
	l, free := newLocal(t, new([]Base)), int64(1<<40)
	l.space = func() (int64, int64, error) { return free, 1 << 40, nil }
	files := segments(first, 1, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	putLarge(t, l, minLimit, files[:5]...)
	free = 1 << 20
	for _, f := range files[5:] { // each is tiny, so only the first requires an eviction
		must(t, l.put(f, []byte("x")))
	}
	if got, _, err := l.list(); err != nil || !slices.Equal(got, files[1:]) {
		t.Errorf("it has %v, %v", got, err)
	}
}
