// Package treemount packs the files and directories of a source tree that a service mounts, so that they can be stored as a
// blob and unpacked on any node.
//
// The archive is a plain tar. The nth mounted path is its top-level entry named Entry(n), which is always a regular
// file or a directory. A node bind-mounts that entry, so the entry must not be a symbolic link, which would be resolved
// on the host.
package treemount

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
)

// Entry returns the name of the archive's entry for the nth path.
func Entry(n int) string { return strconv.Itoa(n) }

// modTime is the modification time of every entry, so that equal content gives an equal archive.
var modTime = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// Pack writes the archive of the given slash-separated paths of tree. perm returns the permissions of a file or
// directory. If perm is nil or returns 0, they are 0755, or 0644 for a file that is not executable. The archive depends only on
// names, content and these permissions. A path that is a symbolic link is followed within the tree, and links inside a directory are kept as
// they are. A path that is missing or leaves the tree is errs.Invalid.
func Pack(w io.Writer, tree *os.Root, paths []string, perm func(name string) fs.FileMode) error {
	archive := tar.NewWriter(w)
	for n, top := range paths {
		if _, err := tree.Stat(top); err != nil {
			return errs.New(errs.Invalid, "cannot mount %s: %w", top, errors.Unwrap(err)).WithField("volumes").
				WithHint("add the file to the source, or remove the mount")
		}
		err := fs.WalkDir(tree.FS(), top, func(name string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			relative := name
			if top != "." {
				relative = strings.TrimPrefix(name, top)
			}
			var mode fs.FileMode
			if perm != nil {
				mode = perm(name)
			}
			return add(archive, tree, name, path.Join(Entry(n), relative), entry, mode)
		})
		if err != nil {
			return fmt.Errorf("failed to pack the mount %s: %w", top, err)
		}
	}
	return archive.Close()
}

func add(archive *tar.Writer, tree *os.Root, name, as string, entry fs.DirEntry, perm fs.FileMode) error {
	info, err := entry.Info()
	if err != nil {
		return err
	}
	h := &tar.Header{Name: as, Mode: 0o755, ModTime: modTime}
	switch {
	case info.IsDir():
		h.Typeflag, h.Name = tar.TypeDir, as+"/"
		h.Mode = cmp.Or(UnixMode(perm), h.Mode)
		return archive.WriteHeader(h)
	case info.Mode()&fs.ModeSymlink != 0:
		if h.Linkname, err = tree.Readlink(name); err != nil {
			return err
		}
		h.Typeflag = tar.TypeSymlink
		return archive.WriteHeader(h)
	case !info.Mode().IsRegular():
		return errs.New(errs.Invalid, "%s is not a regular file", name).WithField("volumes").WithHint("remove the file from the source")
	case perm != 0:
		h.Mode = int64(perm.Perm())
	case info.Mode()&0o100 == 0:
		h.Mode = 0o644
	}
	f, err := tree.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	h.Typeflag, h.Size = tar.TypeReg, info.Size()
	if err := archive.WriteHeader(h); err != nil {
		return err
	}
	_, err = io.Copy(archive, f)
	return err
}

// UnixMode returns the permissions and the setgid and sticky bits of a directory, as a tar header has them.
func UnixMode(perm fs.FileMode) int64 {
	mode := int64(perm.Perm())
	if perm&fs.ModeSetgid != 0 {
		mode |= 0o2000
	}
	if perm&fs.ModeSticky != 0 {
		mode |= 0o1000
	}
	return mode
}

// Target says how Copy writes a top-level entry and its content.
type Target struct {
	Name string // the entry's new name
	// UID and GID own everything if Writable is set. Otherwise they own only what other users cannot read, and root owns the rest.
	UID, GID int
	Writable bool
}

// Copy appends entries of an archive written by Pack to w, with the given modification time. It omits the top-level entries that
// are not in targets. It returns errs.Invalid for an entry that Pack would not write.
func Copy(w *tar.Writer, r io.Reader, modified time.Time, targets map[string]Target) error {
	archive := tar.NewReader(r)
	directories := map[string]bool{}
	seen := map[string]bool{}
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("failed to read the mounted files: %w", err)
		}
		name := strings.TrimSuffix(h.Name, "/")
		nested := directories[path.Dir(name)]
		_, notNumber := strconv.ParseUint(name, 10, 16)
		allowed := h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeDir || h.Typeflag == tar.TypeSymlink && nested
		if !allowed || !nested && notNumber != nil || path.Clean(name) != name || seen[name] {
			return errs.New(errs.Invalid, "the archive of mounted files has an invalid entry %q", errs.Clip(h.Name))
		}
		seen[name], directories[name] = true, h.Typeflag == tar.TypeDir
		top, _, _ := strings.Cut(name, "/")
		to, wanted := targets[top]
		if !wanted {
			continue
		}
		out, readable := &tar.Header{Typeflag: h.Typeflag, Name: to.Name + h.Name[len(top):], Linkname: h.Linkname, Size: h.Size, Mode: h.Mode & 0o777, ModTime: modified}, int64(0o004)
		if h.Typeflag == tar.TypeDir {
			out.Mode, readable = h.Mode&0o3777, 0o005
		}
		if to.Writable || out.Mode&readable != readable {
			out.Uid, out.Gid = to.UID, to.GID
		}
		if err := w.WriteHeader(out); err != nil {
			return err
		}
		if _, err := io.Copy(w, archive); err != nil {
			return err
		}
	}
}
