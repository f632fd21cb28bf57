//go:build linux

package volume

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
)

// Select copies the named top-level folders of an archive that Pack wrote, and returns the names that it found, sorted. An archive that is
// truncated, or has a path outside its root, is an error.
func Select(w io.Writer, r io.Reader, names []string) (found []string, err error) {
	return SelectChecked(w, r, names, func() error { return nil })
}

// SelectChecked is like Select, but calls check after the last entry, and completes the new archive only if check succeeds.
func SelectChecked(w io.Writer, r io.Reader, names []string, check func() error) (found []string, err error) {
	in, out := tar.NewReader(r), tar.NewWriter(w)
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read the archive: %w", err)
		}
		top, _, _ := strings.Cut(path.Clean(h.Name), "/")
		switch {
		case h.Name == end:
			if err := check(); err != nil {
				return nil, err
			}
			slices.Sort(found)
			return found, errors.Join(out.WriteHeader(h), out.Close())
		case top == "" || top == "..":
			return nil, fmt.Errorf("the path %q points outside the archive", h.Name)
		case !slices.Contains(names, top):
			continue
		case path.Clean(h.Name) == top && h.Typeflag != tar.TypeDir:
			return nil, fmt.Errorf("volume %s is not a directory", top)
		case !slices.Contains(found, top):
			found = append(found, top)
		}
		if err := out.WriteHeader(h); err != nil {
			return nil, fmt.Errorf("failed to copy %q: %w", h.Name, err)
		}
		if _, err := io.Copy(out, in); err != nil {
			return nil, fmt.Errorf("failed to copy %q: %w", h.Name, err)
		}
	}
}
