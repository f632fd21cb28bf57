//go:build linux

package volume

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Pack writes everything below root as an archive. The files must not change meanwhile.
func Pack(root string, w io.Writer) error {
	p := packer{out: NewWriter(w), first: map[LinkKey]string{}}
	if err := p.addDir(root, ""); err != nil {
		return fmt.Errorf("failed to pack %s: %w", root, err)
	}
	return p.out.Close()
}

type inode struct{ dev, ino uint64 }

// LinkKey identifies the names that an archive stores as hard links to each other. They are in one volume, because each volume
// can be restored without the others.
type LinkKey struct {
	volume string
	inode  inode
}

// LinkKeyOf returns the key of the file with the given name in an archive.
func LinkKeyOf(name string, dev, ino uint64) LinkKey {
	volume, _, _ := strings.Cut(name, "/")
	return LinkKey{volume, inode{dev, ino}}
}

type packer struct {
	out   *Writer
	first map[LinkKey]string // first name of each hard-linked file
}

// addDir adds everything below a directory, in lexical order. prefix precedes the names in the archive.
func (p *packer) addDir(path, prefix string) error {
	entries, err := ResultAt(path, os.ReadDir)
	for i := 0; err == nil && i < len(entries); i++ {
		err = p.add(path+"/"+entries[i].Name(), prefix+entries[i].Name())
	}
	return err
}

func (p *packer) add(path, name string) error {
	info, err := ResultAt(path, os.Lstat)
	if err != nil {
		return err
	}
	if info.Mode()&(fs.ModeSocket|fs.ModeDevice) != 0 {
		return nil
	}
	h, err := p.header(path, name, info)
	if err != nil {
		return err
	}
	if h.Typeflag == tar.TypeReg && h.Size > 0 {
		return p.file(path, h)
	}
	if err := p.out.Add(h, nil, nil); err != nil || !info.IsDir() {
		return err
	}
	return p.addDir(path, name+"/")
}

func (p *packer) header(path, name string, info fs.FileInfo) (*tar.Header, error) {
	link := ""
	if info.Mode()&fs.ModeSymlink != 0 {
		var err error
		if link, err = ResultAt(path, os.Readlink); err != nil {
			return nil, err
		}
	}
	h, err := tar.FileInfoHeader(info, link)
	if err != nil {
		return nil, err
	}
	h.Name, h.Format, h.Uname, h.Gname, h.PAXRecords = name, tar.FormatPAX, "", "", map[string]string{}
	if info.IsDir() {
		h.Name += "/"
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Nlink > 1 && info.Mode().IsRegular() {
		id := LinkKeyOf(name, uint64(st.Dev), st.Ino)
		if first, seen := p.first[id]; seen {
			h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first, 0
			return h, nil
		}
		p.first[id] = name
	}
	return h, Xattrs(path, h.PAXRecords)
}

// Xattrs adds a file's preserved extended attributes to the PAX records of its header.
func Xattrs(path string, into map[string]string) error {
	return At(path, func(path string) error { return readXattrs(path, into) })
}

func readXattrs(path string, into map[string]string) error {
	names, err := xattrNames(path)
	for _, name := range names {
		value := make([]byte, 64<<10) // the kernel's maximum
		n, err := unix.Lgetxattr(path, name, value)
		if err != nil {
			return fmt.Errorf("failed to read the attribute %s of %s: %w", name, path, err)
		}
		AddXattr(into, name, string(value[:n]))
	}
	return err
}

// xattrNames lists a file's preserved extended attributes.
func xattrNames(path string) ([]string, error) {
	size, err := unix.Llistxattr(path, nil)
	if errors.Is(err, unix.ENOTSUP) || err == nil && size == 0 {
		return nil, nil
	}
	list := make([]byte, max(size, 0))
	if err == nil {
		size, err = unix.Llistxattr(path, list)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to list the attributes of %s: %w", path, err)
	}
	return slices.DeleteFunc(strings.Split(string(list[:size]), "\x00"), func(name string) bool { return !preserved(name) }), nil
}

// preserved reports whether archives keep an extended attribute: user attributes, ACLs and file capabilities.
func preserved(attribute string) bool {
	return strings.HasPrefix(attribute, "user.") || isACL(attribute) || attribute == "security.capability"
}

func isACL(attribute string) bool { return strings.HasPrefix(attribute, "system.posix_acl_") }

// AddXattr adds an extended attribute to the PAX records of a header, unless archives do not keep it.
func AddXattr(records map[string]string, name, value string) {
	switch {
	case !preserved(name):
	case strings.Contains(name, "="):
		records[recordEscapedXattr+url.QueryEscape(name)] = value
	default:
		records[recordXattr+name] = value
	}
}

func (p *packer) file(path string, h *tar.Header) error {
	f, err := ResultAt(path, os.Open)
	if err != nil {
		return err
	}
	defer f.Close()
	pieces, err := DataRanges(f, h.Size)
	if err != nil {
		return err
	}
	return p.out.Add(h, pieces, func(w io.Writer, x Range) error {
		if _, err := io.CopyN(w, io.NewSectionReader(f, x.Offset, x.Length), x.Length); err != nil {
			return fmt.Errorf("failed to read %s: %w", path, err)
		}
		return nil
	})
}

// DataRanges returns the data ranges of a possibly sparse file. Some file systems report the whole file as data.
func DataRanges(f *os.File, size int64) (out []Range, err error) {
	for at := int64(0); at < size; {
		begin, err := unix.Seek(int(f.Fd()), at, unix.SEEK_DATA)
		switch {
		case errors.Is(err, unix.ENXIO): // the rest of the file is a hole
			return out, nil
		case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EOPNOTSUPP):
			return []Range{{0, size}}, nil
		case err != nil:
			return nil, err
		}
		end, err := unix.Seek(int(f.Fd()), begin, unix.SEEK_HOLE)
		if errors.Is(err, unix.ENXIO) { // the file has just been truncated
			return nil, io.EOF
		} else if err != nil {
			return nil, err
		}
		out, at = append(out, Range{begin, min(end, size) - begin}), end
	}
	return out, nil
}
