package blob

import (
	"os"
	"path/filepath"

	"kontiki/internal/base/disk"
)

// Hold keeps blobs of a store for a reader who takes his time: they stay in it when the store removes them. They take no room of their own,
// but what was removed is free only after Release. It is a store itself: what the other one does not have can be put into it, and goes with it.
// What a killed process has held the next Open lets go.
type Hold struct {
	*Store
	from *Store
}

// Hold makes one that has nothing yet.
func (s *Store) Hold() (*Hold, error) {
	dir, err := os.MkdirTemp(filepath.Join(s.dir, tempDir), "held-")
	if err != nil {
		return nil, disk.Error(err, "hold blobs")
	}
	if err := os.Mkdir(filepath.Join(dir, tempDir), 0o700); err != nil {
		return nil, disk.Error(err, "hold blobs")
	}
	return &Hold{Store: &Store{dir: dir, durable: map[string]bool{}}, from: s}, nil
}

// Add holds a blob too. NotFound means that the store certainly does not have it.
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

// Release lets all of them go.
func (h *Hold) Release() error { return os.RemoveAll(h.dir) }
