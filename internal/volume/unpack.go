package volume

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Unpack extracts an archive written by Pack into root, replacing the contents of its subdirectories. A truncated
// archive is an error; unpacking can then be repeated from the start.
func Unpack(root string, r io.Reader) error {
	if err := empty(root); err != nil {
		return fmt.Errorf("empty %s: %w", root, err)
	}
	var folders []*tar.Header
	err := walk(r, func(h *tar.Header, content io.Reader) error {
		if h.Typeflag == tar.TypeDir {
			folders = append(folders, h)
		}
		return place(root, h, content)
	})
	if err != nil {
		return fmt.Errorf("unpack into %s: %w", root, err)
	}
	for _, h := range slices.Backward(folders) { // done last, because new entries change a folder's modification time and inherit its default ACL
		if err := setMetadata(filepath.Join(root, h.Name), h); err != nil {
			return err
		}
	}
	return nil
}

// Check validates an archive as Unpack does, without writing anything.
func Check(r io.Reader) error {
	return walk(r, func(*tar.Header, io.Reader) error { return nil })
}

// walk validates each entry of an archive, calls visit with it, and reads r to its end.
func walk(r io.Reader, visit func(*tar.Header, io.Reader) error) error {
	in := tar.NewReader(r)
	for complete := false; ; {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF) && complete:
			_, err = io.Copy(io.Discard, r)
			return err
		case errors.Is(err, io.EOF):
			return io.ErrUnexpectedEOF
		case err != nil:
			return err
		case h.Name == end:
			complete = true
		case !filepath.IsLocal(h.Name):
			return fmt.Errorf("%q is outside the volume", h.Name)
		case !slices.Contains([]byte{tar.TypeDir, tar.TypeReg, tar.TypeSymlink, tar.TypeLink, tar.TypeFifo}, h.Typeflag):
			return fmt.Errorf("%q has the unsupported type %q", h.Name, h.Typeflag)
		default:
			if err := visit(h, in); err != nil {
				return err
			}
		}
	}
}

// empty removes the contents and extended attributes of root's subdirectories, but not the subdirectories, which are volume mount points.
func empty(root string) error {
	below, err := filepath.Glob(filepath.Join(root, "*"))
	if err != nil {
		return err
	}
	for _, dir := range below {
		attributes, err := xattrNames(dir)
		if err != nil {
			return err
		}
		for _, name := range attributes {
			if err := unix.Lremovexattr(dir, name); err != nil {
				return fmt.Errorf("remove the attribute %s of %s: %w", name, dir, err)
			}
		}
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

func place(root string, h *tar.Header, content io.Reader) error {
	path := filepath.Join(root, h.Name)
	var err error
	switch h.Typeflag {
	case tar.TypeDir:
		return os.MkdirAll(path, 0o700)
	case tar.TypeReg:
		err = fill(path, h, content)
	case tar.TypeSymlink:
		err = os.Symlink(h.Linkname, path)
	case tar.TypeLink:
		return os.Link(filepath.Join(root, h.Linkname), path)
	case tar.TypeFifo:
		err = unix.Mkfifo(path, 0o600)
	}
	if err != nil {
		return err
	}
	return setMetadata(path, h)
}

func setMetadata(path string, h *tar.Header) error {
	if err := os.Lchown(path, h.Uid, h.Gid); err != nil {
		return err
	}
	if h.Typeflag != tar.TypeSymlink {
		if err := unix.Chmod(path, uint32(h.Mode)&0o7777); err != nil { // after chown, which clears setuid
			return fmt.Errorf("set the mode of %s: %w", path, err)
		}
	}
	for name, value := range h.PAXRecords {
		attribute, is := strings.CutPrefix(name, recordXattr)
		if escaped, found := strings.CutPrefix(name, recordEscapedXattr); found {
			var err error
			if attribute, err = url.QueryUnescape(escaped); err != nil {
				return err
			}
			is = true
		}
		if is {
			if err := unix.Lsetxattr(path, attribute, []byte(value), 0); err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
				return fmt.Errorf("set the attribute %s of %s: %w", attribute, path, err)
			}
		}
	}
	return dated(path, h.ModTime)
}

func fill(path string, h *tar.Header, content io.Reader) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if size, holes := h.PAXRecords[recordSize]; holes {
		err = pieces(f, size, content)
	} else {
		_, err = io.Copy(f, content)
	}
	return errors.Join(err, f.Close())
}

func pieces(f *os.File, size string, content io.Reader) error {
	n, err := strconv.ParseInt(size, 10, 64)
	if err == nil {
		err = f.Truncate(n)
	}
	for err == nil {
		var p Range
		if p, err = readPiece(content); err == nil {
			_, err = io.CopyN(io.NewOffsetWriter(f, p.Offset), content, p.Length)
		} else if errors.Is(err, io.EOF) {
			return nil
		}
	}
	return err
}

func dated(path string, at time.Time) error {
	t, err := unix.TimeToTimespec(at)
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW)
}
