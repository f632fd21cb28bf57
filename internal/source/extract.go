package source

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"syscall"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/hashcache"
)

const copySize = 128 << 10 // bytes per read and write

// copyBuffer returns a buffer for copying files of that total size.
func copyBuffer(total int64) []byte { return make([]byte, min(total, copySize-1)+1) }

// Extract writes exactly the files in the manifest to dst, which must not exist or be an empty directory. It verifies
// each file's size and hash while writing. It returns Walk's errors, Digest if the archive does not match the manifest,
// or DiskFull; the caller must then remove the partial output. Extract does not sync.
//
// If one of the directories listed in reuse has an identical file, Extract creates a hard link to that file instead of
// a copy.
func Extract(ctx context.Context, file disk.File, format Format, manifest Manifest, dst string, reuse ...string) error {
	if err := manifest.check(); err != nil {
		return err
	}
	x, err := newExtraction(manifest, dst)
	if err != nil {
		return err
	}
	defer x.close()
	files, err := x.reuse(ctx, manifest.Files, reuse)
	if err != nil || len(files) == 0 && len(reuse) > 0 {
		return err
	}
	for _, f := range files {
		from := cmp.Or(f.From, path.Join(manifest.Root, f.Path))
		x.missing[from] = append(x.missing[from], f)
	}
	// The limits were enforced when the manifest was built; only the compression ratio is checked here.
	unbounded := Limits{Files: math.MaxInt32, Bytes: math.MaxInt64 / 2, Links: true, Known: true}
	if err := Walk(ctx, file, format, unbounded, x.entry); err != nil {
		return err
	}
	for from := range x.missing {
		return errs.New(errs.Digest, "the file %q is missing from the archive (%d missing in total)", from, len(x.missing)).
			WithHint("%s", wrongArchive)
	}
	return nil
}

const wrongArchive = "the archive does not match its list of files (manifest); deploy again"

// extraction is the state of one Extract call.
type extraction struct {
	root    *os.Root
	last    *os.Root // the directory of the previous file, which usually has the next one too
	lastDir string
	missing map[string][]File // keyed by the archive entry that holds their content
	dirs    map[string]bool   // created so far
	bytes   int64             // total size of the manifest's files
	hash    hash.Hash
	buf     []byte
}

func newExtraction(m Manifest, dst string) (*extraction, error) {
	if err := os.Mkdir(dst, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, disk.Error(err, "create %s", dst)
	}
	there, err := os.ReadDir(dst)
	if err != nil {
		return nil, fmt.Errorf("extract: %w", err)
	}
	if len(there) != 0 {
		return nil, errs.New(errs.Conflict, "cannot extract the archive: %s is not empty", dst).WithHint("extract into an empty directory")
	}
	root, err := os.OpenRoot(dst)
	if err != nil {
		return nil, fmt.Errorf("extract: %w", err)
	}
	return &extraction{root: root, missing: map[string][]File{}, dirs: map[string]bool{".": true}, bytes: m.Bytes(), hash: hashcache.New(),
		buf: copyBuffer(m.Bytes())}, nil
}

func (x *extraction) entry(e Entry, r io.Reader) error {
	files := x.missing[e.Name]
	if e.Dir || e.Link != "" || e.Same != "" || len(files) == 0 {
		return nil
	}
	delete(x.missing, e.Name)
	if err := x.write(files[0], r); err != nil {
		return err
	}
	for _, f := range files[1:] {
		if err := x.writeCopy(f, files[0]); err != nil {
			return err
		}
	}
	return nil
}

// writeCopy writes f as a copy of a file that was already written.
func (x *extraction) writeCopy(f, written File) error {
	in, err := x.root.Open(written.Path)
	if err != nil {
		return fmt.Errorf("failed to extract %q: %w", f.Path, err)
	}
	defer in.Close()
	return x.write(f, in)
}

// mkdir creates a directory and its parents. It ignores the umask, because a server running as another user must be
// able to read them.
func (x *extraction) mkdir(dir string) error {
	if x.dirs[dir] {
		return nil
	}
	if err := x.mkdir(path.Dir(dir)); err != nil {
		return err
	}
	if err := x.root.Mkdir(dir, 0o755); err != nil {
		return disk.Error(err, "extract %q", dir)
	}
	if err := x.root.Chmod(dir, 0o755); err != nil {
		return fmt.Errorf("failed to extract %q: %w", dir, err)
	}
	x.dirs[dir] = true
	return nil
}

// openDir creates a directory if needed, and returns it. It stays open until the next call for another one.
func (x *extraction) openDir(dir string) (*os.Root, error) {
	if dir == x.lastDir {
		return x.last, nil
	}
	if err := x.mkdir(dir); err != nil {
		return nil, err
	}
	next, err := x.root.OpenRoot(dir)
	if err != nil {
		return nil, disk.Error(err, "extract %q", dir)
	}
	if x.last != nil {
		_ = x.last.Close() // closing a directory loses no data
	}
	x.last, x.lastDir = next, dir
	return next, nil
}

func (x *extraction) close() {
	if x.last != nil {
		_ = x.last.Close() // closing a directory loses no data
	}
	_ = x.root.Close()
}

func (x *extraction) write(f File, r io.Reader) (err error) {
	dir, err := x.openDir(path.Dir(f.Path))
	if err != nil {
		return err
	}
	name := path.Base(f.Path)
	out, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|syscall.O_NONBLOCK, 0o600) // with O_NONBLOCK, package os makes fewer system calls
	if err != nil {
		return disk.Error(err, "extract %q", f.Path)
	}
	defer func() {
		if cerr := out.Close(); err == nil && cerr != nil {
			err = disk.Error(cerr, "extract %q", f.Path)
		}
	}()
	x.hash.Reset()
	size, err := io.CopyBuffer(io.MultiWriter(out, x.hash), io.LimitReader(r, f.Size+1), x.buf)
	if err != nil {
		return disk.Error(err, "extract %q (the release needs %d bytes)", f.Path, x.bytes)
	}
	if sum := hex.EncodeToString(x.hash.Sum(nil)); size != f.Size || sum != f.SHA256 {
		return errs.New(errs.Digest, "the file %q in the archive does not match its recorded size or checksum", f.Path).WithField(f.Path).
			WithHint("%s", wrongArchive)
	}
	if err := out.Chmod(f.Mode); err != nil {
		return fmt.Errorf("failed to extract %q: %w", f.Path, err)
	}
	if err := dir.Chtimes(name, time.Time{}, f.ModTime()); err != nil { // a zero time leaves the time unchanged
		return fmt.Errorf("failed to extract %q: %w", f.Path, err)
	}
	return nil
}
