package blob

import (
	"os"
	"path/filepath"

	"kontiki/internal/base/disk"
)

// Hold pins blobs with hard links, so that a slow reader can still read them after the store removes them. It uses no
// extra space, but removed blobs are freed only on Release. A Hold is itself a Store: blobs that are put into it are
// deleted with it. The next Open releases the holds of a killed process.
type Hold struct {
	*Store
	from *Store
}

// Hold returns a new, empty Hold.
func (s *Store) Hold() (*Hold, error) {
	dir, err := os.MkdirTemp(filepath.Join(s.dir, tempDir), "held-")
	if err != nil {
		return nil, disk.Error(err, "hold blobs")
	}
	for _, sub := range []string{tempDir, algorithm} {
		if err := os.Mkdir(filepath.Join(dir, sub), 0o700); err != nil {
			return nil, disk.Error(err, "hold blobs")
		}
	}
	return &Hold{Store: &Store{dir: dir, durable: map[string]bool{}}, from: s}, nil
}

// Add pins a blob. NotFound means that the store definitely does not have it.
func (h *Hold) Add(digest string) error {
	from, err := h.from.path(digest)
	if err != nil {
		return err
	}
	to, err := h.path(digest)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return disk.Error(err, "hold blob %s", digest)
	}
	if err := os.Link(from, to); err != nil {
		return absent(err, digest)
	}
	return nil
}

// Release unpins all blobs.
func (h *Hold) Release() error { return os.RemoveAll(h.dir) }
