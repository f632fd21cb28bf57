package snapshot

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
	"kontiki/internal/volume"
)

func archiveOf(t testing.TB, headers ...tar.Header) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, h := range headers {
		h.Mode, h.Uid, h.Gid = 0o700, os.Getuid(), os.Getgid()
		err := w.WriteHeader(&h)
		if err == nil {
			_, err = w.Write(bytes.Repeat([]byte{1}, int(h.Size)))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func gzipped(t *testing.T, data []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(data)
	must(t, errors.Join(err, w.Close()))
	return out.Bytes()
}

func (f *fixture) importArchive(archive []byte) (Result, error) {
	return f.Import(f.t.Context(), f.key, "data", nil, bytes.NewReader(archive), func() error { return nil })
}

func (f *fixture) exportTar(root string, sparse bool) []byte {
	var out bytes.Buffer
	must(f.t, f.ExportTar(f.t.Context(), f.key, root, "data", sparse, &out))
	return out.Bytes()
}

// populate creates one entry of each kind, and returns a snapshot of them.
func (f *fixture) populate() string {
	long := "dir/" + strings.Repeat("ü", 100)
	must(f.t, os.Mkdir(f.path("dir"), 0o751))
	f.write(long, 0, random(blockSize+7))
	f.write("empty", 0, nil)
	f.write("sparse", 100*blockSize, random(blockSize))
	must(f.t, errors.Join(os.Truncate(f.path("sparse"), 200*blockSize+3), os.Link(f.path(long), f.path("link")),
		os.Symlink("/etc/passwd", f.path("symlink")), unix.Mkfifo(f.path("fifo"), 0o600)))
	if os.Getuid() == 0 {
		must(f.t, os.Chown(f.path("link"), 999, 3_000_000))
	}
	must(f.t, unix.Chmod(f.path("link"), 0o4750))
	_ = unix.Setxattr(f.path("sparse"), "user.a=%b", []byte("\x00c"), 0) // not supported everywhere
	return f.create("", func() {}).Root
}

func TestExportAndImportRoundTrip(t *testing.T) {
	f := newFixture(t)
	root := f.populate()
	plain, sparse := f.exportTar(root, false), f.exportTar(root, true)
	if len(plain) < 200*blockSize || len(sparse) > 10*blockSize {
		t.Errorf("the archives have %d and %d bytes", len(plain), len(sparse))
	}
	for name, archive := range map[string][]byte{"plain": plain, "sparse": sparse, "gzip": gzipped(t, plain)} {
		r, err := f.importArchive(archive)
		must(t, err)
		var st unix.Stat_t
		must(t, unix.Stat(filepath.Join(f.restore(r.Root), "data", "sparse"), &st))
		if st.Blocks*512 > 10*blockSize {
			t.Errorf("%s: the sparse file takes %d bytes", name, st.Blocks*512)
		}
	}
}

func TestArchivesAreCompatibleWithGNUTar(t *testing.T) {
	testtier.Slow(t)
	if version, _ := exec.Command("tar", "--version").Output(); !bytes.Contains(version, []byte("GNU tar")) {
		t.Fatal("this test requires GNU tar")
	}
	f, to := newFixture(t), t.TempDir()
	root := f.populate()
	must(t, os.Mkdir(filepath.Join(to, "data"), 0o700))
	extract := exec.Command("tar", "-xp", "--xattrs", "--numeric-owner", "-f", "-", "-C", filepath.Join(to, "data"))
	extract.Stdin = bytes.NewReader(f.exportTar(root, true))
	if out, err := extract.CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("tar: %v: %s", err, out)
	}
	f.wantContent(to, "extracted by tar")
	archive, err := exec.Command("tar", "-c", "--xattrs", "--sparse", "--format=posix", "-f", "-", "-C", f.path(""), ".").Output()
	must(t, err)
	r, err := f.importArchive(archive)
	must(t, err)
	f.restore(r.Root)
}

// imported returns the names in the volume that an archive is imported as, with their owners unless that is the current user.
func (f *fixture) imported(archive []byte, strip *int) (string, error) {
	r, err := f.Import(f.t.Context(), f.key, "data", strip, bytes.NewReader(archive), func() error { return nil })
	if err != nil {
		return "", err
	}
	var names []string
	for entries := tar.NewReader(bytes.NewReader(f.exportTar(r.Root, false))); ; {
		h, err := entries.Next()
		if err != nil {
			return strings.Join(names, " "), nil
		}
		if names = append(names, h.Name+h.Linkname); h.Uid != os.Getuid() {
			names = append(names, strconv.Itoa(h.Uid))
		}
	}
}

func TestImportOfArchivesFromOtherTools(t *testing.T) {
	f := newFixture(t)
	dir := func(name string) tar.Header { return tar.Header{Name: name, Typeflag: tar.TypeDir} }
	link := func(name, to string) tar.Header { return tar.Header{Name: name, Typeflag: tar.TypeLink, Linkname: to} }
	strip := func(n int) *int { return &n }
	docker := archiveOf(t, dir("dbdata/"), tar.Header{Name: "dbdata/a"}, link("dbdata/b", "dbdata/a"))
	absolute := archiveOf(t, dir("/backup"), dir("/backup/db"), tar.Header{Name: "/backup/db/a"})
	var withoutDirs bytes.Buffer
	w := tar.NewWriter(&withoutDirs)
	must(t, errors.Join(w.WriteHeader(&tar.Header{Name: "a/b", Uid: 4711}), w.WriteHeader(&tar.Header{Name: "c", Uid: 4711}), w.Close()))
	for name, c := range map[string]struct {
		archive       []byte
		strip         *int
		want, refused string
	}{
		"wrapped":            {docker, nil, "", "--strip-components 1."},
		"stripped":           {docker, strip(1), "./ ./a ./b./a", ""},
		"kept":               {docker, strip(0), "./ ./dbdata/ ./dbdata/a ./dbdata/b./dbdata/a", ""},
		"stripped too far":   {docker, strip(2), "", "must be a directory"},
		"absolute":           {absolute, nil, "", "--strip-components 2."},
		"absolute, stripped": {absolute, strip(2), "./ ./a", ""},
		"one subdirectory":   {archiveOf(t, dir("./"), dir("./pgdata/")), nil, "./ ./pgdata/", ""},
		"two volumes":        {archiveOf(t, tar.Header{Name: "x/a"}, tar.Header{Name: "y/b"}), strip(1), "", "outside the stripped directory"},
		"devices":            {archiveOf(t, dir("."), tar.Header{Name: "./w", Typeflag: tar.TypeChar}, link("./x", "./w")), nil, "./", ""},
		"no directories":     {withoutDirs.Bytes(), nil, "./ 4711 ./a/ 4711 ./a/b 4711 ./c 4711", ""},
		"zip":                {[]byte("PK\x03\x04"), nil, "", "zip file"},
	} {
		got, err := f.imported(c.archive, c.strip)
		if got != c.want || err != nil && !strings.Contains(err.Error()+errs.From(err).Hint, c.refused) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
	for _, tool := range []string{"bzip2", "xz", "zstd"} {
		compress := exec.Command(tool, "-1")
		if compress.Stdin = bytes.NewReader(absolute); compress.Err != nil {
			continue // not installed
		}
		archive, err := compress.Output()
		must(t, err)
		if got, err := f.imported(archive, strip(2)); got != "./ ./a" {
			t.Errorf("%s: got %q, %v", tool, got, err)
		}
		if _, err := f.imported(archive[:len(archive)-1], strip(2)); errs.CodeOf(err) != errs.InvalidArchive {
			t.Errorf("%s, truncated: got %v", tool, err)
		}
	}
}

// BusyBox ignores PAX records, and reads owners only from the header block.
func TestExportWritesLargeOwnersInTheHeaderBlock(t *testing.T) {
	f := newFixture(t)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	must(t, errors.Join(w.WriteHeader(&tar.Header{Name: ".", Typeflag: tar.TypeDir, Uid: 1_000_650_000, Gid: 7}), w.Close()))
	r, err := f.importArchive(archive.Bytes())
	must(t, err)
	withoutRecords := f.exportTar(r.Root, false)[2*tarBlock:]
	if h, err := tar.NewReader(bytes.NewReader(withoutRecords)).Next(); err != nil || h.Uid != 1_000_650_000 || h.Gid != 7 {
		t.Errorf("the header is %+v: %v", h, err)
	}
}

func TestImportsShareOneMemoryLimit(t *testing.T) {
	f := newFixture(t)
	archive := archiveOf(t, tar.Header{Name: "file", Size: 1})
	f.importMemory.Store(minImportMemory)
	if _, err := f.importArchive(archive); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("while other imports use all memory: %v", err)
	}
	f.ImportMemory = 2 * minImportMemory
	if _, err := f.importArchive(archive); err != nil {
		t.Errorf("on a node with more memory: %v", err)
	}
	f.importMemory.Add(-minImportMemory)
	if _, err := f.importArchive(archive); err != nil || f.importMemory.Load() != 0 {
		t.Errorf("%d bytes were not released: %v", f.importMemory.Load(), err)
	}
}

func TestImportRefusesUnsafeAndDamagedArchives(t *testing.T) {
	f := newFixture(t)
	file, symlink := tar.Header{Name: "a/file", Size: 600}, tar.Header{Name: "l", Typeflag: tar.TypeSymlink, Linkname: "/"}
	valid := archiveOf(t, file, tar.Header{Name: strings.Repeat("x", 200), Format: tar.FormatPAX})
	zipped := gzipped(t, valid)
	archives := [][]byte{
		archiveOf(t),
		archiveOf(t, tar.Header{Name: "../x"}),
		archiveOf(t, tar.Header{Name: "/../x"}),
		archiveOf(t, tar.Header{Name: ".", Typeflag: tar.TypeSymlink, Linkname: "/"}),
		archiveOf(t, tar.Header{Name: "part", Typeflag: 'M'}),
		archiveOf(t, symlink, tar.Header{Name: "l/deep/x"}),
		archiveOf(t, symlink, tar.Header{Name: "./l/", Typeflag: tar.TypeDir}),
		archiveOf(t, symlink, tar.Header{Name: "h", Typeflag: tar.TypeLink, Linkname: "l/etc/passwd"}),
		archiveOf(t, symlink, tar.Header{Name: "h", Typeflag: tar.TypeLink, Linkname: "l"}, tar.Header{Name: "h/x"}),
		archiveOf(t, tar.Header{Name: "h", Typeflag: tar.TypeLink, Linkname: "../other/x"}),
		archiveOf(t, file, file),
		archiveOf(t, file, tar.Header{Name: "a", Typeflag: tar.TypeSymlink, Linkname: "/"}),
		append(bytes.Clone(valid), valid...),
		zipped[:len(zipped)-1],
	}
	for size := 0; size < len(valid); size += 256 {
		archives = append(archives, valid[:size])
	}
	for i, archive := range archives {
		if _, err := f.importArchive(archive); errs.CodeOf(err) != errs.InvalidArchive {
			t.Errorf("archive %d: got %v", i, err)
		}
	}
	if _, err := f.importArchive(valid); err != nil {
		t.Error(err)
	}
}

// Every entry of an accepted archive must be inside the volume, and follow its parent directory.
func FuzzImport(f *testing.F) {
	f.Add(archiveOf(f, tar.Header{Name: "a/b", Size: 3}, tar.Header{Name: "l", Typeflag: tar.TypeSymlink, Linkname: "a"}, tar.Header{Name: "h", Typeflag: tar.TypeLink, Linkname: "a/b"}))
	f.Fuzz(func(t *testing.T, archive []byte) {
		x := newFixture(t)
		r, err := x.importArchive(archive)
		if err != nil {
			return
		}
		var out bytes.Buffer
		must(t, x.export(r.Root, &out))
		must(t, volume.Check(bytes.NewReader(out.Bytes())))
		dirs := map[string]bool{".": true}
		for entries := tar.NewReader(&out); ; {
			h, err := entries.Next()
			if err == io.EOF || err == nil && h.Name == "./" {
				return
			}
			must(t, err)
			name := filepath.Clean(h.Name)
			if !dirs[filepath.Dir(name)] || !strings.HasPrefix(h.Name, "data/") {
				t.Fatalf("accepted %q", h.Name)
			}
			dirs[name] = h.Typeflag == tar.TypeDir
		}
	})
}

func TestATooLongSparseMapHasAHintThatKeepsAttributes(t *testing.T) {
	var header bytes.Buffer
	must(t, tar.NewWriter(&header).WriteHeader(&tar.Header{Name: "table.ibd", Size: 2 << 20,
		PAXRecords: map[string]string{"GNU_sparse.major": "1", "GNU_sparse.minor": "0", "GNU_sparse.realsize": "9999999999"}}))
	archive := append(bytes.ReplaceAll(header.Bytes(), []byte(sparsePlaceholder), []byte(sparsePrefix)), "500000\n"...)
	_, err := newFixture(t).importArchive(append(archive, bytes.Repeat([]byte("0\n"), 1<<20)...))
	if err == nil || !strings.Contains(errs.From(err).Hint, "without --sparse") {
		t.Errorf("the import returned %v", err)
	}
}

func TestTheLongestExportedSparseMapCanBeRead(t *testing.T) {
	withRanges := func(count int) (ranges []byte, size int64) {
		e := entry{Header: &tar.Header{Size: 1 << 40}, blocks: make([]fileBlock, count)}
		for i := range e.blocks {
			e.blocks[i].index = int64(2 * i)
		}
		return sparseMap(e)
	}
	const tooMany = 1 << 16
	count := sort.Search(tooMany, func(count int) bool { ranges, _ := withRanges(count); return ranges == nil })
	if count == tooMany || count < tooMany/2 {
		t.Fatalf("the limit is %d ranges", count)
	}
	ranges, size := withRanges(count - 1)
	var header bytes.Buffer
	must(t, tar.NewWriter(&header).WriteHeader(&tar.Header{Name: "table.ibd", Size: size + int64(len(ranges)),
		PAXRecords: map[string]string{"GNU_sparse.major": "1", "GNU_sparse.minor": "0", "GNU_sparse.realsize": "1099511627776"}}))
	archive := append(bytes.ReplaceAll(header.Bytes(), []byte(sparsePlaceholder), []byte(sparsePrefix)), ranges...)
	if h, err := tar.NewReader(bytes.NewReader(archive)).Next(); err != nil || h.Size != 1<<40 {
		t.Errorf("read %+v: %v", h, err)
	}
}
