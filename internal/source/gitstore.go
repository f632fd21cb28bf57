package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/go-git/go-billy/v5/osfs"
	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/cache"
	"github.com/go-git/go-git/v5/plumbing/format/idxfile"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
	"github.com/go-git/go-git/v5/storage/filesystem"

	"kontiki/errs"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/iofunc"
)

const (
	// maxObject bounds one object of a repository: the library holds an object in memory while it indexes a pack.
	maxObject = 128 << 20
	// maxObjects bounds how many objects a pack may have; each object also takes memory during indexing.
	maxObjects = 1_000_000
	// streamed is the size above which objects are streamed from disk.
	streamed = 1 << 20
	// progressInterval is the number of bytes between progress lines.
	progressInterval = 16 << 20
)

// store writes a pack to disk, checks its limits and indexes it.
func (c *clone) store(dir string, pack io.Reader) (*filesystem.Storage, error) {
	packs := filepath.Join(dir, "objects", "pack")
	if err := os.MkdirAll(packs, 0o700); err != nil {
		return nil, disk.Error(err, "create a directory for the clone")
	}
	f, err := os.Create(filepath.Join(packs, "incoming"))
	if err != nil {
		return nil, disk.Error(err, "store the clone")
	}
	defer f.Close()
	nextReport := int64(progressInterval)
	reported := iofunc.AfterRead(pack, func(received int64) {
		if received >= nextReport {
			c.progressf("%s received", bytesize.Format(received))
			nextReport += progressInterval
		}
	})
	if _, err := io.CopyBuffer(struct{ io.Writer }{f}, iofunc.WithContext(c.ctx, reported), make([]byte, copySize)); err != nil {
		return nil, err
	}
	if err := c.checkAllowed(f); err != nil {
		return nil, err
	}
	sum, index, err := c.index(f)
	if err != nil {
		return nil, err
	}
	base := filepath.Join(packs, "pack-"+sum.String())
	if err := writeIndex(base+".idx", index); err != nil {
		return nil, err
	}
	if err := os.Rename(f.Name(), base+".pack"); err != nil {
		return nil, disk.Error(err, "store the clone")
	}
	return c.openStorage(dir), nil
}

// openStorage opens the objects in dir. The storage is closed when the clone ends.
func (c *clone) openStorage(dir string) *filesystem.Storage {
	s := filesystem.NewStorageWithOptions(osfs.New(dir), cache.NewObjectLRU(32*cache.MiByte), filesystem.Options{
		ExclusiveAccess: true, KeepDescriptors: true, LargeObjectThreshold: streamed, AlternatesFS: osfs.New("/")})
	c.open = append(c.open, s)
	return s
}

// checkAllowed scans the pack and rejects it if indexing would use too much memory. The declared object sizes can be trusted
// because the library enforces them.
func (c *clone) checkAllowed(f *os.File) error {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("failed to read the clone: %w", err)
	}
	s := packfile.NewScanner(&packReader{ctx: c.ctx, f: f})
	_, count, err := s.Header()
	if err != nil {
		return fmt.Errorf("the git server sent no packfile: %w", err)
	}
	if count > maxObjects {
		return errs.New(errs.TooLarge, "the repository has more than %d objects", maxObjects).WithHint("deploy from a smaller repository")
	}
	for range count {
		h, err := s.NextObjectHeader()
		if err != nil {
			return fmt.Errorf("failed to read the clone: %w", err)
		}
		var start head
		if h.Length <= maxObject {
			if _, _, err := s.NextObject(&start); err != nil {
				return fmt.Errorf("failed to read the clone: %w", err)
			}
		}
		if h.Length > maxObject || h.Type.IsDelta() && start.target() > maxObject {
			return errs.New(errs.TooLarge, "the repository has a file larger than %s", bytesize.Format(maxObject)).
				WithHint("store large files in Git LFS and enable LFS for the deployment, or deploy from a local folder")
		}
	}
	return nil
}

// head keeps the start of a delta, which holds its base size and target size.
type head struct {
	bytes [20]byte
	n     int
}

func (h *head) Write(p []byte) (int, error) {
	h.n += copy(h.bytes[h.n:], p)
	return len(p), nil
}

// target returns the target size, the second of the two varints.
func (h *head) target() uint64 {
	at := 0
	for at < h.n && h.bytes[at]&0x80 != 0 {
		at++
	}
	var size uint64
	for i := range 9 {
		if at++; at >= h.n {
			return size
		}
		size |= uint64(h.bytes[at]&0x7f) << (7 * i)
		if h.bytes[at]&0x80 == 0 {
			return size
		}
	}
	return 1 << 63
}

func (c *clone) index(f *os.File) (plumbing.Hash, *idxfile.MemoryIndex, error) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return plumbing.ZeroHash, nil, fmt.Errorf("failed to read the clone: %w", err)
	}
	w := new(idxfile.Writer)
	p, err := packfile.NewParser(packfile.NewScanner(&packReader{ctx: c.ctx, f: f}), w)
	if err != nil {
		return plumbing.ZeroHash, nil, fmt.Errorf("failed to index the clone: %w", err)
	}
	sum, err := p.Parse()
	if err != nil {
		return plumbing.ZeroHash, nil, fmt.Errorf("failed to index the clone: %w", err)
	}
	index, err := w.Index()
	if err != nil {
		return plumbing.ZeroHash, nil, fmt.Errorf("failed to index the clone: %w", err)
	}
	return sum, index, nil
}

func writeIndex(name string, index *idxfile.MemoryIndex) error {
	f, err := os.Create(name)
	if err != nil {
		return disk.Error(err, "index the clone")
	}
	_, err = idxfile.NewEncoder(f).Encode(index)
	if err = errors.Join(err, f.Close()); err != nil {
		return disk.Error(err, "index the clone")
	}
	return nil
}

// packReader fails once its context is done. Indexing can take long and accepts no context.
type packReader struct {
	ctx context.Context
	f   *os.File
}

func (r *packReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.f.Read(p)
}

func (r *packReader) Seek(offset int64, whence int) (int64, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.f.Seek(offset, whence)
}
