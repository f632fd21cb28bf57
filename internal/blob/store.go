// Package blob stores content by digest on one node and copies it between nodes.
//
// A blob is stored at <dir>/sha256/<first two digits>/<64 hex digits> and named "sha256:<64 hex digits>" elsewhere. It
// appears under its name only once it is complete, verified and durable, and never changes afterwards. An existing blob
// can therefore be trusted, except for disk corruption, which Verify detects.
//
// A large blob is a directory instead of a file. It has an index and a hard link to each of its chunks, so blobs share
// disk space, but removing one blob can never affect another.
//
// The package is safe for concurrent use by one process per directory. Writers of the same content do not wait for each
// other. A file returned by Get stays readable after Remove.
package blob

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/hashcache"
	"kontiki/internal/blob/chunk"
)

const (
	algorithm = "sha256"
	prefix    = algorithm + ":"
	tempDir   = "tmp"
	copySize  = 256 << 10 // bytes per read and write
)

// Ref names stored content.
type Ref struct {
	Digest string `json:"digest"` // "sha256:<64 hex digits>"
	Size   int64  `json:"size"`   // bytes
}

// Store holds the blobs of one node.
type Store struct {
	dir     string
	mu      sync.Mutex
	durable map[string]bool // shard directories known to be durable

	entries  sync.Mutex        // guards leases, and orders publishing, touching and removing blobs
	leases   map[string]*lease // by digest
	chunking func() bool

	syncer  *Syncer      // if nil, each writer syncs its own file
	writers atomic.Int32 // writes in progress
}

func newStore(dir string) *Store {
	return &Store{dir: dir, durable: map[string]bool{}, leases: map[string]*lease{}}
}

// Open prepares dir and removes the temporary files of killed writers. It returns only file system errors.
func Open(dir string) (*Store, error) {
	s := newStore(dir)
	if err := os.RemoveAll(filepath.Join(dir, tempDir)); err != nil {
		return nil, fmt.Errorf("failed to remove leftover temporary blobs: %w", err)
	}
	if err := s.createDirs(); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Store) createDirs() error {
	base := filepath.Join(s.dir, algorithm)
	if err := errors.Join(os.MkdirAll(filepath.Join(s.dir, tempDir), 0o700), os.MkdirAll(base, 0o700)); err != nil {
		return disk.Error(err, "create blob directory %s", s.dir)
	}
	return errors.Join(disk.SyncDir(base), disk.SyncDir(s.dir), disk.SyncDir(filepath.Dir(s.dir)))
}

// Repair creates the store's directories again if they have been deleted, for example to free space.
func (s *Store) Repair() error {
	if _, err := os.Stat(filepath.Join(s.dir, algorithm)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.durable)
	return s.createDirs()
}

// IsEmpty reports whether nothing has been stored since the store's directory was created.
func (s *Store) IsEmpty() (bool, error) {
	shards, err := os.ReadDir(filepath.Join(s.dir, algorithm))
	return len(shards) == 0, err
}

// ParseDigest validates a digest and returns its 64 hex digits, or an Invalid error.
func ParseDigest(digest string) (string, error) {
	digits, ok := strings.CutPrefix(digest, prefix)
	if !ok || !isHex(digits) {
		return "", errs.New(errs.Invalid, "%q is not a digest", digest).WithField("digest").
			WithHint("use \"sha256:\" followed by 64 lowercase hex digits")
	}
	return digits, nil
}

func isHex(s string) bool {
	return len(s) == hex.EncodedLen(sha256.Size) && strings.Trim(s, "0123456789abcdef") == ""
}

func (s *Store) path(digest string) (string, error) {
	digits, err := ParseDigest(digest)
	if err != nil {
		return "", err
	}
	return filepath.Join(s.dir, algorithm, digits[:2], digits), nil
}

// Put stores the content of r durably. It returns TooLarge for more than limit bytes (0 means no limit), DiskFull if
// the disk is full, and Unavailable if r fails with an error that has no code. On error nothing is left behind.
func (s *Store) Put(ctx context.Context, r io.Reader, limit int64) (Ref, error) {
	return s.put(ctx, r, want{limit: limit})
}

// PutExpect stores the content of r if it matches digest, and otherwise returns a Digest error. If the blob exists, it
// succeeds without reading r. size is the disk space required, or -1 if unknown. Other errors are the same as Put's.
func (s *Store) PutExpect(ctx context.Context, digest string, size int64, r io.Reader) (Ref, error) {
	ref, err := s.Stat(digest)
	if err == nil {
		return ref, s.keep(ctx, digest)
	}
	if errs.CodeOf(err) != errs.NotFound {
		return Ref{}, err
	}
	return s.put(ctx, r, want{digest: digest, size: size})
}

// keep protects an existing blob from garbage collection, and syncs its directory, which its writer may not have done yet.
func (s *Store) keep(ctx context.Context, digest string) error {
	path, err := s.path(digest)
	if err == nil {
		err = s.touch(digest)
	}
	if err != nil {
		return err
	}
	return s.beginWrite(func() error { return disk.SyncDir(filepath.Dir(path)) })(ctx)
}

// want holds the constraints on a write.
type want struct {
	digest string // expected digest; "" for any
	size   int64  // expected bytes; 0 or less if unknown
	limit  int64  // maximum size in bytes; 0 for no limit
}

// check verifies the digest of written content.
func (w want) check(ref Ref) error {
	if w.digest != "" && ref.Digest != w.digest {
		return errs.New(errs.Digest, "digest mismatch: the content (%d bytes) has digest %s, expected %s", ref.Size, ref.Digest, w.digest).
			WithHint("the content was corrupted in transit; upload it again")
	}
	return nil
}

func (s *Store) put(ctx context.Context, r io.Reader, w want) (Ref, error) {
	return s.write(func() (Ref, error) { return s.putContent(ctx, r, w) })
}

// write calls put, and counts it in s.writers while it runs.
func (s *Store) write(put func() (Ref, error)) (Ref, error) {
	if err := fault.Point("artifact.put.before"); err != nil {
		return Ref{}, err
	}
	s.writers.Add(1)
	defer s.writers.Add(-1)
	ref, err := put()
	if err != nil {
		return Ref{}, err
	}
	return ref, fault.Point("artifact.put.after")
}

// putContent stores a blob as chunks if that is enabled and the blob is large, and otherwise as one file.
func (s *Store) putContent(ctx context.Context, r io.Reader, w want) (Ref, error) {
	if err := cmp.Or(s.Repair(), disk.CheckSpace(s.dir, max(0, w.size))); err != nil {
		return Ref{}, fmt.Errorf("not enough disk space for the blob: %w", err)
	}
	if !s.chunks() {
		return s.putFile(ctx, r, w)
	}
	var head bytes.Buffer
	if _, err := copyLimited(ctx, &head, io.LimitReader(r, chunk.Threshold), w.limit); err != nil {
		return Ref{}, err
	}
	if head.Len() < chunk.Threshold {
		return s.putFile(ctx, &head, w)
	}
	return s.putChunks(ctx, w, func(add func(chunk.Chunk) error) error {
		split := chunk.NewSplitter(add)
		split.Hash = hashcache.Sum256
		if _, err := copyLimited(ctx, split, io.MultiReader(&head, r), w.limit); err != nil {
			return err
		}
		return split.Close()
	})
}

// putFile stores a blob as one file.
func (s *Store) putFile(ctx context.Context, r io.Reader, w want) (Ref, error) {
	temp, err := os.CreateTemp(filepath.Join(s.dir, tempDir), "put-")
	if err != nil {
		return Ref{}, disk.Error(err, "create temporary blob")
	}
	ref, err := s.fill(ctx, temp, r, w)
	if err == nil {
		err = s.publish(ctx, temp.Name(), ref.Digest)
	}
	_ = os.Remove(temp.Name()) // fails if temp was published; the next Open removes any other leftovers
	return ref, err
}

// spaceCheckWriter is a writer that fails instead of using the reserved space on dir's disk.
type spaceCheckWriter struct {
	io.Writer
	dir string
}

func (r spaceCheckWriter) Write(b []byte) (int, error) {
	if err := disk.CheckSpace(r.dir, int64(len(b))); err != nil {
		return 0, err
	}
	return r.Writer.Write(b)
}

// fill writes r to temp, then verifies, syncs and closes it.
func (s *Store) fill(ctx context.Context, temp *os.File, r io.Reader, w want) (ref Ref, err error) {
	defer func() {
		if cerr := temp.Close(); err == nil && cerr != nil {
			err = disk.Error(cerr, "close temporary blob")
		}
	}()
	hash, syncFile := sha256.New(), s.beginWrite(temp.Sync)
	size, err := copyLimited(ctx, io.MultiWriter(spaceCheckWriter{temp, s.dir}, hash), r, w.limit)
	if err != nil {
		return Ref{}, err
	}
	ref = Ref{Digest: prefix + hex.EncodeToString(hash.Sum(nil)), Size: size}
	if err := w.check(ref); err != nil {
		return Ref{}, err
	}
	if err := syncFile(ctx); err != nil {
		return Ref{}, disk.Error(err, "sync blob of %d bytes", size)
	}
	return ref, nil
}

// publish renames a synced file or directory to the blob's path, unless an intact blob already exists there.
func (s *Store) publish(ctx context.Context, temp, digest string) error {
	path, err := s.path(digest)
	if err != nil {
		return err
	}
	if err := s.folder(filepath.Dir(path)); err != nil {
		return err
	}
	if err := fault.Point("artifact.put.rename"); err != nil {
		return err
	}
	syncDir := s.beginWrite(func() error { return disk.SyncDir(filepath.Dir(path)) })
	err = s.rename(temp, path, digest, false)
	// The blob already exists, and either copy is a directory, which a rename cannot overwrite. Keep the existing blob
	// if it is intact, and otherwise replace it.
	if errors.Is(err, fs.ErrExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EISDIR) {
		if err = s.Verify(ctx, digest, nil); err == nil {
			err = s.touch(digest)
		}
		switch code := errs.CodeOf(err); {
		case code == errs.NotFound: // it was just removed
			return s.publish(ctx, temp, digest)
		case code == errs.Digest || errors.Is(err, syscall.EIO):
			err = s.rename(temp, path, digest, true)
		}
	}
	if err != nil {
		return disk.Error(err, "rename blob")
	}
	return syncDir(ctx)
}

// rename moves temp to a blob's path. With replace, it first removes what is there.
func (s *Store) rename(temp, path, digest string, replace bool) (err error) {
	finish := func() error { return nil }
	s.entries.Lock()
	if info, missing := os.Lstat(path); replace && missing == nil {
		finish, err = s.unlink(path, digest, info)
	}
	if err == nil {
		// Reset the storage time, so that a slow sync does not make the new blob look old enough to be garbage
		// collected.
		err = os.Chtimes(temp, time.Now(), time.Now())
	}
	if err == nil {
		err = os.Rename(temp, path)
	}
	s.entries.Unlock()
	return errors.Join(err, finish())
}

func overLimit(limit int64) error {
	return errs.New(errs.TooLarge, "content is over the limit of %d bytes", limit).
		WithHint("reduce the size of the upload, or raise the limit in the node's configuration")
}

// copyBuffers reuses copy buffers, to avoid allocating and zeroing a large buffer for every small blob.
var copyBuffers = sync.Pool{New: func() any { return new([copySize]byte) }}

// copyLimited copies r to w. It stops at the end of r, on an error, when ctx is done, or once it has read one byte more
// than limit.
func copyLimited(ctx context.Context, w io.Writer, r io.Reader, limit int64) (int64, error) {
	pooled := copyBuffers.Get().(*[copySize]byte)
	defer copyBuffers.Put(pooled)
	buf := pooled[:]
	var size int64
	for {
		if err := ctx.Err(); err != nil {
			return size, fmt.Errorf("failed to store blob: %w", err)
		}
		n, rerr := r.Read(buf)
		size += int64(n)
		if limit > 0 && size > limit {
			return size, overLimit(limit)
		}
		if _, err := w.Write(buf[:n]); err != nil {
			return size, disk.Error(err, "write blob at offset %d", size)
		}
		if rerr == io.EOF {
			return size, nil
		}
		if rerr != nil {
			return size, readError(rerr, size)
		}
	}
}

func readError(err error, size int64) error {
	if _, ok := errors.AsType[*errs.Error](err); ok || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("failed to read content: %w", err)
	}
	return errs.New(errs.Unavailable, "the transfer was interrupted after %d bytes: %w", size, err).WithHint("upload the content again")
}

// Get opens a blob for reading; the caller closes it. NotFound means that it definitely does not exist.
func (s *Store) Get(digest string) (disk.File, error) {
	path, err := s.path(digest)
	if err != nil {
		return nil, err
	}
	// Never follow a link or block on a FIFO that another program put here.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, absent(err, digest)
	}
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() {
		return f, nil
	}
	_ = f.Close() // the file is read-only, so a close error loses no data
	if err != nil {
		return nil, absent(err, digest)
	}
	if err := checkType(info, digest); err != nil {
		return nil, err
	}
	chunked, err := s.openChunked(path, digest)
	if err != nil {
		return nil, err
	}
	return chunked, nil
}

// Stat returns a blob's size. NotFound means that it definitely does not exist.
func (s *Store) Stat(digest string) (Ref, error) {
	path, err := s.path(digest)
	if err != nil {
		return Ref{}, err
	}
	s.entries.Lock()
	defer s.entries.Unlock()
	info, err := s.lstat(digest)
	if err != nil {
		return Ref{}, err
	}
	if !info.IsDir() {
		return Ref{Digest: digest, Size: info.Size()}, nil
	}
	index, size, err := openIndex(path, digest)
	if err != nil {
		return Ref{}, err
	}
	return Ref{Digest: digest, Size: size}, index.Close()
}

// touch sets the blob's storage time, which Stored returns, to the current time.
func (s *Store) touch(digest string) error {
	path, err := s.path(digest)
	if err != nil {
		return err
	}
	s.entries.Lock()
	defer s.entries.Unlock()
	now := time.Now()
	if err := os.Chtimes(path, now, now); err != nil {
		return absent(err, digest)
	}
	return nil
}

// Stored returns when a blob was last stored, by the local clock. A recent blob may not be referenced yet.
func (s *Store) Stored(digest string) (time.Time, error) {
	info, err := s.lstat(digest)
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

func (s *Store) lstat(digest string) (fs.FileInfo, error) {
	path, err := s.path(digest)
	if err != nil {
		return nil, err
	}
	info, err := os.Lstat(path)
	if err != nil {
		return nil, absent(err, digest)
	}
	return info, checkType(info, digest)
}

// Remove deletes a blob. Removing a missing blob succeeds.
func (s *Store) Remove(digest string) error { return s.RemoveOlder(digest, 0) }

// RemoveOlder is like Remove, but returns Conflict if the blob was stored less than minAge ago.
func (s *Store) RemoveOlder(digest string, minAge time.Duration) error {
	path, err := s.path(digest)
	if err != nil {
		return err
	}
	if err := fault.Point("artifact.remove.before"); err != nil {
		return err
	}
	finish := func() error { return nil }
	s.entries.Lock()
	info, err := os.Lstat(path)
	if err == nil {
		if age := time.Since(info.ModTime()); minAge > 0 && age < minAge {
			err = errs.New(errs.Conflict, "blob %s was stored only %s ago and may still be needed", digest, age.Round(time.Second))
		} else {
			finish, err = s.unlink(path, digest, info)
		}
	}
	s.entries.Unlock()
	if err == nil {
		err = finish()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot remove blob: %w", err)
	}
	return fault.Point("artifact.remove.after")
}

// List returns all blobs, sorted by digest. It ignores files with other names, and the blobs that Unreadable returns.
func (s *Store) List() ([]Ref, error) {
	refs, _, err := s.list(s.Stat)
	return refs, err
}

// Unreadable returns the digests of the chunked blobs that have lost their index, and of the blobs whose metadata the disk
// reports as damaged.
func (s *Store) Unreadable() ([]string, error) {
	_, digests, err := s.list(s.Stat)
	return digests, err
}

func (s *Store) list(stat func(digest string) (Ref, error)) (refs []Ref, unreadable []string, err error) {
	folders, err := os.ReadDir(filepath.Join(s.dir, algorithm))
	if err != nil {
		return nil, nil, fmt.Errorf("failed to list blobs: %w", err)
	}
	for _, folder := range folders {
		if !folder.IsDir() || len(folder.Name()) != 2 {
			continue
		}
		entries, err := os.ReadDir(filepath.Join(s.dir, algorithm, folder.Name()))
		if err != nil {
			return nil, nil, fmt.Errorf("failed to list blobs: %w", err)
		}
		for _, e := range entries {
			if !strings.HasPrefix(e.Name(), folder.Name()) {
				continue
			}
			ref, err := stat(prefix + e.Name())
			switch code := errs.CodeOf(err); {
			case err == nil:
				refs = append(refs, ref)
			case code == errs.Digest, disk.IsDamaged(err):
				unreadable = append(unreadable, prefix+e.Name())
			case code == errs.Invalid, code == errs.NotFound, code == errs.StateCorrupt: // not a blob, or just removed
			default:
				return nil, nil, err
			}
		}
	}
	return refs, unreadable, nil
}

func absent(err error, digest string) error {
	if errors.Is(err, fs.ErrNotExist) {
		return errs.New(errs.NotFound, "blob %s is not on this node", digest)
	}
	return fmt.Errorf("failed to open blob %s: %w", digest, err)
}

func checkType(info fs.FileInfo, digest string) error {
	if !info.Mode().IsRegular() && !info.IsDir() {
		return errs.New(errs.StateCorrupt, "blob %s is a %s, not a file", digest, info.Mode().Type()).
			WithHint("move this entry out of the blob directory; it was created by another program")
	}
	return nil
}
