package snapshot

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
	"kontiki/internal/volume"
)

// packed returns the metadata and content of everything below root, according to volume.Pack.
func packed(t *testing.T, root string) map[string]string {
	var archive bytes.Buffer
	must(t, volume.Pack(root, &archive))
	out := map[string]string{}
	for r := tar.NewReader(&archive); ; {
		h, err := r.Next()
		if err == io.EOF {
			return out
		}
		must(t, err)
		content, err := io.ReadAll(r)
		must(t, err)
		delete(h.PAXRecords, "atime")
		delete(h.PAXRecords, "ctime")
		out[h.Name] = string(appendHeader(nil, h)) + string(content)
	}
}

func TestPathsBeyondPathMax(t *testing.T) {
	testtier.Slow(t)
	const depth = 45
	f := newFixture(t)
	deep := strings.Repeat(strings.Repeat("d", 200)+"/", depth)
	root, err := os.OpenRoot(f.path(""))
	must(t, err)
	defer root.Close()
	must(t, errors.Join(root.MkdirAll(deep+"gone", 0o750), root.MkdirAll("tree/"+deep, 0o750), root.WriteFile(deep+"file", random(5*blockSize), 0o640), root.Link(deep+"file", deep+"link"),
		root.Symlink("file", deep+"symlink"), volume.At(f.path(deep+"fifo"), func(path string) error { return unix.Mkfifo(path, 0o600) })))
	if err := volume.At(f.path(deep+"file"), func(path string) error { return unix.Setxattr(path, "user.note", []byte("x"), 0) }); !errors.Is(err, unix.EOPNOTSUPP) {
		must(t, err)
	}
	unpack := func(what, to string, write func(io.Writer) error) {
		t.Helper()
		var archive bytes.Buffer
		must(t, write(&archive))
		must(t, volume.Replace(to, &archive))
		if got := packed(t, to); len(got) < depth+6 || !maps.Equal(got, packed(t, f.root)) {
			t.Errorf("%s: the files differ", what)
		}
	}
	first, to := f.create("", func() {}), t.TempDir()
	imported, err := f.importArchive(f.exportTar(first.Root, true))
	must(t, err)
	unpack("backup", to, func(w io.Writer) error { return volume.Pack(f.root, w) })
	unpack("import", to, func(w io.Writer) error { return f.export(imported.Root, w) })
	unpack("restore", to, func(w io.Writer) error { return f.export(first.Root, w) })

	f.hook = Hook{Volume: "data", Run: func() error {
		return errors.Join(root.WriteFile(deep+"file", random(blockSize), 0o640), root.Remove(deep+"gone"), root.RemoveAll("tree"))
	}}
	second := f.create(first.Root, func() {})
	delta, err := f.NewDelta(f.key, first.Root, []string{"data"})
	must(t, err)
	var changes bytes.Buffer
	must(t, delta.Export(t.Context(), second.Root, &changes))
	if must(t, volume.Unpack(to, &changes)); !maps.Equal(packed(t, to), packed(t, f.root)) {
		t.Error("move: the files differ")
	}
	must(t, volume.Discard(filepath.Join(to, "data")))
}

func TestImportRefusesNamesThatCannotBeRestored(t *testing.T) {
	testtier.Slow(t)
	f := newFixture(t)
	for _, name := range []string{strings.Repeat("x", maxComponent+1), strings.Repeat("x/", maxString/2) + "x"} {
		if _, err := f.importArchive(archiveOf(t, tar.Header{Name: name})); errs.CodeOf(err) != errs.InvalidArchive {
			t.Errorf("a name of %d bytes: got %v", len(name), err)
		}
	}
	f.importMemory.Store(minImportMemory - 1<<20) // the parents of one deep name must not bypass the limit
	if _, err := f.importArchive(archiveOf(t, tar.Header{Name: strings.Repeat("x/", maxString/4) + "x"})); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("got %v", err)
	}
}
