package source

import (
	"context"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"

	"kontiki/internal/base/disk"
	"kontiki/internal/base/hashcache"
)

// reuse creates hard links to the files that other releases already have, and returns the remaining files.
func (x *extraction) reuse(ctx context.Context, files []File, releases []string) (rest []File, err error) {
	if len(releases) == 0 {
		return files, nil
	}
	for _, f := range files {
		if err := x.mkdir(path.Dir(f.Path)); err != nil {
			return nil, err
		}
	}
	linked := make([]bool, len(files))
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(runtime.GOMAXPROCS(0), 1+int(x.bytes>>20)) {
		workers.Go(func() {
			hash, buf := hashcache.New(), copyBuffer(x.bytes)
			for i := next.Add(1) - 1; i < int64(len(files)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				for _, release := range releases {
					if linked[i] = linkFile(files[i], release, x.root.Name(), hash, buf); linked[i] {
						break
					}
				}
			}
		})
	}
	workers.Wait()
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("extract: %w", err)
	}
	for i, f := range files {
		if !linked[i] {
			rest = append(rest, f)
		}
	}
	return rest, nil
}

// linkFile links a file from another release into dst, if it matches f. It verifies the content, so that damage does not
// spread to the new release.
func linkFile(f File, release, dst string, hash hash.Hash, buf []byte) bool {
	from, to := filepath.Join(release, f.Path), filepath.Join(dst, f.Path)
	if info, err := os.Lstat(from); err != nil || !f.describes(info) || os.Link(from, to) != nil {
		return false
	}
	if in, err := os.OpenFile(to, os.O_RDONLY|disk.NoFollow, 0); err == nil {
		defer in.Close()
		hash.Reset()
		if _, err := io.CopyBuffer(hash, io.LimitReader(in, f.Size+1), buf); err == nil && hex.EncodeToString(hash.Sum(nil)) == f.SHA256 {
			return true
		}
	}
	_ = os.Remove(to) // if the removal fails, extracting the file fails too and reports the error
	return false
}

// describes reports whether a file on disk has the same metadata as f. The metadata must match because all hard links
// to a file share it.
func (f File) describes(info fs.FileInfo) bool {
	return info.Mode() == f.Mode && info.Size() == f.Size && (f.Time == 0 || info.ModTime().Equal(f.ModTime()))
}
