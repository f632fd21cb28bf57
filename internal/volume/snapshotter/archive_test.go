package snapshotter

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/volume/snapshot"
)

func TestGarbageIsCollectedDuringAStalledImport(t *testing.T) {
	store, err := snapshot.Open(t.TempDir())
	must(t, err)
	store.Space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	n, _ := newDamageNode(t, store)
	m := n.m
	m.CatchUp = func(context.Context) error { return nil }
	key, err := m.Key(t.Context(), "db")
	must(t, err)
	collect := func() (files int) {
		must(t, m.collect(t.Context(), &maintenance{}))
		all, err := store.Blobs.List()
		must(t, err)
		return len(all)
	}
	before := collect()
	garbage, err := store.Blobs.Put(t.Context(), strings.NewReader("garbage"), 0)
	must(t, err)

	var archive bytes.Buffer
	const size = 20 << 20 // more than one pack
	w := tar.NewWriter(&archive)
	must(t, w.WriteHeader(&tar.Header{Name: "file", Size: size}))
	_, err = io.CopyN(w, rand.Reader, size)
	must(t, err)
	must(t, w.Close())
	during := 0
	stall := iofunc.Reader(func([]byte) (int, error) {
		during = collect()
		return 0, io.EOF
	})
	must(t, m.Import(t.Context(), "db", "data", nil, io.MultiReader(io.LimitReader(&archive, size), stall, &archive), func(root string) error {
		collect()
		return store.Export(t.Context(), key, root, []string{"data"}, io.Discard)
	}))
	if _, err := store.Blobs.Stat(garbage.Digest); errs.CodeOf(err) != errs.NotFound || during <= before {
		t.Errorf("%d files were kept during the import, and %d before it; looking up the garbage returned %v", during, before, err)
	}
	if after := collect(); after != before {
		t.Errorf("an import that was not committed left %d files", after-before)
	}
}
