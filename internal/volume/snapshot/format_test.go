package snapshot

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kontiki/errs"
)

// testdata/format1 was written by commit be0e997a.
func TestFormat1StillOpens(t *testing.T) {
	const root = "sha256:629000601da9b30e809a93a86661eddf06ed61086323ef9657e4b0c5ebb0bb2b"
	f := newFixture(t)
	f.key = Key{1}
	paths, err := filepath.Glob("testdata/format1/*")
	must(t, err)
	for _, path := range paths {
		b, err := os.ReadFile(path)
		must(t, err)
		_, err = f.put(t.Context(), b)
		must(t, err)
	}
	must(t, f.Collect([]string{root}))
	want := map[string]string{"table": strings.Repeat("format 1 ", 4000), "sparse": strings.Repeat("\x00", 5*blockSize) + "end"}
	f.wantFiles(root, want)

	// The next snapshot has the new format, and a stage can be updated from one to the other.
	for name, content := range want {
		f.write(name, 0, []byte(content))
	}
	f.write("table", blockSize, []byte("changed"))
	next := f.create(root, func() {}).Root
	delta, err := f.NewDelta(f.key, root, []string{"data"})
	must(t, err)
	var archive bytes.Buffer
	must(t, delta.Export(t.Context(), next, &archive))
	if !bytes.Contains(archive.Bytes(), []byte("changed")) || bytes.Count(archive.Bytes(), []byte("format 1 ")) > blockSize/9 {
		t.Error("the delta does not consist of the changed block")
	}
	must(t, f.Collect([]string{next}))
	f.restore(next)
}

// wantFiles compares the regular files of a snapshot with want.
func (f *fixture) wantFiles(root string, want map[string]string) {
	f.t.Helper()
	var archive bytes.Buffer
	must(f.t, f.ExportTar(f.t.Context(), f.key, root, "data", false, &archive))
	got := map[string]string{}
	for r := tar.NewReader(&archive); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		if must(f.t, err); h.Typeflag == tar.TypeReg {
			content := make([]byte, h.Size)
			_, err := io.ReadFull(r, content)
			must(f.t, err)
			got[filepath.Base(h.Name)] = string(content)
		}
	}
	if !maps.Equal(got, want) {
		f.t.Errorf("snapshot %s differs from the files at its pause", root)
	}
}

// Files change before and during snapshots, packs are damaged, and random snapshots expire. All others keep their content.
func TestRandomHistory(t *testing.T) {
	for seed := range uint64(2) {
		r, f, files := rand.New(rand.NewPCG(seed, 0)), newFixture(t), map[string]string{}
		change := func() {
			for range 2 {
				name := strconv.Itoa(r.IntN(3))
				at, data := int64(r.IntN(len(files[name])+3*blockSize)), random(r.IntN(24*blockSize))
				switch r.IntN(6) {
				case 0:
					f.write(name, 0, nil)
					must(t, os.Truncate(f.path(name), at))
				case 1:
					f.write(name, 0, []byte(files[strconv.Itoa(r.IntN(3))])) // blocks that are already stored
				case 2:
					f.write(name, at, []byte{1})
				default:
					f.write(name, at, data)
				}
				content, err := os.ReadFile(f.path(name))
				must(t, err)
				files[name] = string(content)
			}
		}
		kept, previous := map[string]map[string]string{}, ""
		for range 6 {
			change()
			if root, err := f.Store.root(previous); err == nil && len(root.Packs) > 0 && r.IntN(5) == 0 {
				f.corrupt(root.Packs[r.IntN(len(root.Packs))].Digest)
				clear(kept)
			}
			maps.DeleteFunc(kept, func(string, map[string]string) bool { return r.IntN(3) == 0 })
			previous = f.create(previous, change).Root
			kept[previous] = maps.Clone(files)
			must(t, f.Collect(slices.Collect(maps.Keys(kept))))
			f.wantFiles(previous, files)
		}
		for root, want := range kept {
			f.wantFiles(root, want)
		}
	}
}

func TestAnUnchangedVolumeAddsNothingPerBlock(t *testing.T) {
	f := newFixture(t)
	f.write("table", 0, random(128*blockSize))
	if r := f.create(f.create("", func() {}).Root, func() {}); r.Added > 1000 {
		t.Errorf("the second snapshot added %d bytes", r.Added)
	}
}

// The manifest refers to blocks by their position, so a valid pack under another pack's name must not be read.
func TestASwappedPackIsRefused(t *testing.T) {
	f := newFixture(t)
	var roots, packs []string
	for range 2 {
		f.write("table", 0, random(blockSize))
		r := f.create("", func() {})
		root, err := f.Store.root(r.Root)
		must(t, err)
		roots, packs = append(roots, r.Root), append(packs, f.blobPath(root.Packs[0].Digest))
	}
	must(t, os.Rename(packs[1], packs[0]))
	if err := f.export(roots[0], io.Discard); errs.CodeOf(err) != errs.Digest {
		t.Errorf("got %v, want a damaged snapshot", err)
	}
}

// Another snapshot's manifest would select valid blocks from this snapshot's packs, but the wrong ones.
func TestASwappedManifestIsRefused(t *testing.T) {
	f := newFixture(t)
	var roots, manifests []string
	for _, name := range []string{"b", "a"} { // in the second snapshot, the first block belongs to a
		f.write(name, 0, random(smallPack))
		r := f.create("", func() {})
		root, err := f.Store.root(r.Root)
		must(t, err)
		roots, manifests = append(roots, r.Root), append(manifests, f.blobPath(root.Manifest.Digest))
	}
	must(t, os.Rename(manifests[0], manifests[1]))
	if err := f.export(roots[1], io.Discard); errs.CodeOf(err) != errs.Digest {
		t.Errorf("got %v, want a damaged snapshot", err)
	}
	f.restore(f.create(roots[1], func() {}).Root)
}

// The blocks fill more than one pack, and more frames than a reader caches.
func TestManySmallBlocks(t *testing.T) {
	const count = maxPackBlocks + 100
	f := newFixture(t)
	b := f.NewBuilder(f.key, "")
	e := newEncoder(f.key.derive("block", nil), func(frame *frame) error { return b.storeFrame(t.Context(), frame) })
	content := func(i int) []byte { return []byte(strconv.Itoa(i)) }
	for i := range count {
		if e.add(content(i)); i < 2*maxCachedFrames {
			must(t, e.flush())
		}
	}
	must(t, errors.Join(e.flush(), b.flush(t.Context())))
	root := Root{Version: Version}
	var blocks []location
	for i, p := range b.packs {
		root.Packs = append(root.Packs, p.Pack)
		index, err := f.readIndex(f.key, root, int32(i))
		must(t, err)
		blocks = append(blocks, index.blocks...)
	}
	if len(root.Packs) != 2 || len(blocks) != count {
		t.Fatalf("%d blocks in %d packs", len(blocks), len(root.Packs))
	}
	r := f.newBlockReader(f.key, root)
	defer r.close()
	for step := range 1000 {
		i := []int{step * 7 % (2 * maxCachedFrames), count - 1 - step*13}[step%3/2]
		if got, err := r.read(blocks[i], int64(len(content(i)))); err != nil || !bytes.Equal(got, content(i)) {
			t.Fatalf("block %d is %q: %v", i, got, err)
		}
	}
}

func TestTheEncoderLimitsItsBacklog(t *testing.T) {
	var emitted int
	full := errors.New("the disk is full")
	e := newEncoder(random(32), func(f *frame) error {
		if emitted += len(f.blocks); emitted > 3*frameSize/blockSize {
			return full
		}
		return nil
	})
	e.backlog = 2
	for i := 0; e.err == nil; i++ {
		e.add(fmt.Appendf(make([]byte, 0, blockSize), "%d", i)[:blockSize])
		if waiting := (i + 1 - emitted) * blockSize; waiting > 3*frameSize || emitted > 0 && waiting <= 2*frameSize {
			t.Fatalf("%d bytes are waiting after block %d", waiting, i)
		}
	}
	if err := e.flush(); !errors.Is(err, full) || emitted != 4*frameSize/blockSize {
		t.Errorf("got %v after %d blocks", err, emitted)
	}
}

func FuzzManifest(f *testing.F) {
	header := slices.Clip(appendHeader([]byte{recordEntry}, &tar.Header{Typeflag: tar.TypeReg, Name: "data/file", Size: 1}))
	f.Add(append(append(appendNumbers(header, 1, 0, 0, saltSize, 30), make([]byte, 16)...), recordEnd), 1)
	f.Add(append(appendNumbers(header, 1, 0, 0, 5, 0), recordEnd), 2)
	f.Fuzz(func(t *testing.T, b []byte, version int) {
		_ = readManifest(bytes.NewReader(b), version, 1, func(e entry) error {
			if !filepath.IsLocal(e.Name) || slices.ContainsFunc(e.blocks, func(b fileBlock) bool { return b.pack != 0 || e.length(b) <= 0 }) ||
				slices.ContainsFunc(e.runs, func(r run) bool {
					return r.pack != 0 || r.first < 0 || r.first+r.count > maxPackBlocks || !r.fits(e.Size)
				}) {
				t.Errorf("accepted %+v and %+v in %+v", e.blocks, e.runs, e.Header)
			}
			return nil
		})
	})
}

func FuzzPackIndex(f *testing.F) {
	f.Add(appendFrameBlocks(appendNumbers(nil, 100), []frameBlock{{length: 1}, {length: blockSize}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		const end = saltSize + 100
		index, _ := parseIndex(bytes.NewReader(b), 0, end)
		if len(index.blocks) != len(index.costs) || slices.ContainsFunc(index.blocks, func(l location) bool { return l.offset < saltSize || l.offset >= end }) {
			t.Errorf("accepted %+v", index)
		}
	})
}
