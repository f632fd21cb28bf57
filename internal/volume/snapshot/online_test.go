package snapshot

import (
	"bytes"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kontiki/internal/volume"
)

func TestOnlineDirectoryIsReadBeforeThePause(t *testing.T) {
	f := newFixture(t)
	for _, dir := range []string{"db/base/tmp1", "db/log/status", "db/overlay/log"} {
		must(t, os.MkdirAll(f.path(dir), 0o700))
	}
	for _, name := range []string{"outside", "db/base/table", "db/base/dropped", "db/base/tmp1/x", "db/base/label", "db/label", "db/log/old"} {
		f.write(name, 0, []byte("before"))
	}
	b := f.NewBuilder(f.key, "")
	b.Online = []Online{{Dir: "data/db", Exclude: []string{"/label", "/log/*", "tmp*"}, Overlay: "overlay"}}
	inR, inW := io.Pipe()
	outR, outW := io.Pipe()
	done := make(chan struct{})
	go func() { outW.CloseWithError(Scan(f.root, inR, outW)); close(done) }()
	defer func() { inW.Close(); outR.Close(); <-done }()
	result, err := b.Create(t.Context(), inW, outR, func(during func() error) (time.Duration, error) {
		must(t, os.Remove(f.path("db/base/dropped")))
		for _, name := range []string{"outside", "db/base/table", "db/base/new", "db/overlay/label", "db/overlay/log/needed"} {
			f.write(name, 0, []byte("paused"))
		}
		return 0, during()
	})
	must(t, err)
	var archive bytes.Buffer
	restored := t.TempDir()
	must(t, f.export(result.Root, &archive))
	must(t, volume.Unpack(restored, &archive))
	files := map[string]string{"outside": "paused", "db/base/table": "before", "db/base/dropped": "before", "db/base/label": "before", "db/label": "paused", "db/log/needed": "paused"}
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join(restored, "data", name)); string(got) != want {
			t.Errorf("%s has %q, want %q: %v", name, got, want, err)
		}
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(entries(t, restored))), func(name string) bool { return !bytes.HasPrefix([]byte(name), []byte("data/")) })
	if len(names) != len(files)+4 { // data, db, base and log
		t.Errorf("the snapshot has %q", names)
	}
}

func TestSealedFileOpensOnlyWithItsKeyAndName(t *testing.T) {
	key := Key{1}
	sealed := key.Seal("name", []byte("content"))
	if got, err := key.Open("name", slices.Clone(sealed)); string(got) != "content" || bytes.Contains(sealed, got) {
		t.Errorf("opened %q, %v", got, err)
	}
	_, otherName := key.Open("other", slices.Clone(sealed))
	if _, otherKey := (Key{2}).Open("name", slices.Clone(sealed)); otherKey == nil || otherName == nil {
		t.Errorf("another key: %v; another name: %v", otherKey, otherName)
	}
	for i := range sealed {
		damaged := slices.Clone(sealed)
		damaged[i]++
		_, cut := key.Open("name", slices.Clone(sealed[:i]))
		if _, err := key.Open("name", damaged); err == nil || cut == nil {
			t.Errorf("at byte %d, a change: %v; the end: %v", i, err, cut)
		}
	}
}
