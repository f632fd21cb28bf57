package detect

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"kontiki/errs"
)

// Detection runs in the node's process, without the limits of a build step. Workspace patterns, includes and symbolic links can
// make a small tree look endless, so the work is limited.
const (
	maxLookups     = 200_000
	maxBytesRead   = 64 << 20
	maxMatches     = 1000 // of one pattern in one file
	maxPatternSize = 256  // of a file name pattern or a version range
)

var errTooComplex = errs.New(errs.Invalid, "cannot detect the language and framework: the project's manifests refer to too many files").
	WithHint("use narrower workspace patterns, or add a Dockerfile")

// limitedTree is a source tree that fails once a limit is reached or the disk has failed.
type limitedTree struct {
	tree           fs.FS
	lookups, bytes int
	err            error
	listings       map[string][]fs.DirEntry // many patterns list the same directories
}

// charge counts lookups, and returns the error that ends the detection.
func (t *limitedTree) charge(lookups int) error {
	if t.lookups += lookups; t.lookups > maxLookups || t.bytes > maxBytesRead {
		t.err = cmp.Or(t.err, error(errTooComplex))
	}
	return t.err
}

// check records a disk failure, which detectors would take for a missing file.
func (t *limitedTree) check(err error) error {
	if errors.Is(err, syscall.EIO) {
		t.err = cmp.Or(t.err, err)
	}
	return err
}

func (t *limitedTree) Open(name string) (fs.File, error) {
	if err := t.charge(1); err != nil {
		return nil, err
	}
	f, err := t.tree.Open(name)
	return f, t.check(err)
}

func (t *limitedTree) Stat(name string) (fs.FileInfo, error) {
	if err := t.charge(1); err != nil {
		return nil, err
	}
	info, err := fs.Stat(t.tree, name)
	return info, t.check(err)
}

func (t *limitedTree) ReadDir(name string) ([]fs.DirEntry, error) {
	if entries, ok := t.listings[name]; ok {
		return slices.Clone(entries), t.charge(1 + len(entries)/10)
	}
	// Opening a named pipe would block.
	if info, err := t.Stat(name); err != nil || !info.IsDir() {
		return nil, cmp.Or(err, fs.ErrInvalid)
	}
	entries, err := fs.ReadDir(t.tree, name)
	if err == nil {
		if t.listings == nil {
			t.listings = map[string][]fs.DirEntry{}
		}
		t.listings[name] = slices.Clone(entries)
	}
	return entries, cmp.Or(t.check(err), t.charge(len(entries)/10))
}

// head returns the first bytes of a file.
func (t *limitedTree) head(name string, size int64) ([]byte, error) {
	f, err := t.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, size))
	t.bytes += len(content)
	return content, t.check(err)
}
