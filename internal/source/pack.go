package source

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/klauspost/compress/gzip"

	"kontiki/errs"
)

// PackInfo says what was packed.
type PackInfo struct {
	Files int
	Bytes int64 // before compression
}

// List gives the files of a folder that Pack would pack, sorted, without hashes. Left out are .git, .kontikiignore and
// what that names, and the secret files, whatever paths they are given by: left says which of them are in the folder.
// Links become what they lead to in the folder. Links that lead elsewhere, devices and names that no node would accept are refused
// with code Invalid, and so is more than DefaultLimits. output is the directory that is published, which is packed though
// .kontikiignore names it; "" for none.
func List(dir, output string, secret ...string) (files []File, left []string, err error) {
	return list(&lister{dir: dir, output: output}, secret)
}

func list(l *lister, secret []string) (files []File, left []string, err error) {
	if err := l.look(secret); err != nil {
		return nil, nil, err
	}
	for _, f := range l.files {
		if !f.Mode.IsDir() {
			files = append(files, f.File)
		}
	}
	return files, l.left, nil
}

// packing is a file to be packed.
type packing struct {
	File
	from string // on the disk
	link string // of a symbolic link that is packed as one: its target
	node inode
	time time.Time
}

type lister struct {
	dir     string
	output  string
	rules   ignores
	context *dockerignore // of a build; nil for a site
	secret  []fs.FileInfo
	files   []packing
	left    []string

	// What follows is of sites only.
	secrets  secrets
	withheld map[inode]bool // files whose content is that of a secret one, by whatever name
	within   []string       // the folders that led here through links
	followed int            // links
	seen     int            // names in the folders that links lead to
}

func (l *lister) look(secret []string) (err error) {
	if l.rules, err = loadIgnores(l.dir); err != nil {
		return err
	}
	if l.output != "" {
		l.rules = l.rules.without(l.output)
	}
	l.secrets, l.withheld = newSecrets(l.rules), map[inode]bool{}
	for _, name := range secret {
		if info, err := os.Stat(name); err == nil { // another environment's may be out of reach, and so out of the folder
			l.secret = append(l.secret, info)
		}
	}
	if err := l.list("", l.dir); err != nil {
		return err
	}
	l.withhold()
	if err := l.checkLimits(); err != nil {
		return err
	}
	slices.SortFunc(l.files, func(a, b packing) int { return cmp.Compare(a.Path, b.Path) })
	return nil
}

// list goes through what is in a folder on the disk, which has the path rel in the archive.
func (l *lister) list(rel, at string) error {
	entries, err := os.ReadDir(at)
	if err != nil {
		return fmt.Errorf("list folder: %w", err)
	}
	for _, e := range entries {
		name := path.Join(rel, e.Name())
		if err := l.note(name, filepath.Join(at, e.Name()), e); err != nil {
			return err
		}
		if e.Name() == ".git" && l.context == nil || name == ignoreFile || l.rules.match(name, e.IsDir()) || l.context.skips(name, e.IsDir()) {
			continue
		}
		if err := l.entry(name, filepath.Join(at, e.Name()), e); err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) entry(name, at string, e fs.DirEntry) error {
	reason := checkName(name)
	if reason == nil && e.Type()&fs.ModeSymlink != 0 {
		return l.link(name, at)
	}
	if reason == nil {
		reason = checkMode(e.Type())
	}
	if reason != nil {
		return cannotPack(name, reason)
	}
	info, err := e.Info()
	if err != nil {
		return fmt.Errorf("list folder: %w", err)
	}
	return l.add(name, at, info)
}

func cannotPack(name string, reason error) error {
	return errs.New(errs.Invalid, "cannot pack %+q: %w", name, reason).WithField(name).
		WithHint("replace it with a regular file, or leave it out: name it in %s", ignoreFile)
}

func (l *lister) add(name, at string, info fs.FileInfo) error {
	if slices.ContainsFunc(l.secret, func(s fs.FileInfo) bool { return os.SameFile(s, info) }) {
		l.left = append(l.left, name)
		return nil
	}
	f := packing{File: File{Path: name, Size: info.Size(), Mode: normalMode(info.Mode())}, from: at, node: inodeOf(info), time: info.ModTime()}
	if l.context != nil {
		f.Mode = info.Mode().Perm()
	}
	if !info.IsDir() {
		return l.take(f)
	}
	if l.context != nil && !l.context.excludes(name) {
		f.Size, f.Mode = 0, fs.ModeDir|f.Mode
		if err := l.take(f); err != nil {
			return err
		}
	}
	return l.list(name, at)
}

// take adds a file, and ends the listing with the first that is too many.
func (l *lister) take(f packing) error {
	if l.files = append(l.files, f); len(l.files) > DefaultLimits.Files {
		return l.checkLimits()
	}
	return nil
}

func (l *lister) checkLimits() error {
	var bytes int64
	for _, f := range l.files {
		bytes += f.Size
	}
	return overLimits(l.dir, len(l.files), bytes)
}

// overLimits refuses a folder with more than DefaultLimits.
func overLimits(dir string, files int, bytes int64) error {
	problem := ""
	switch most := DefaultLimits; {
	case files > most.Files:
		problem = fmt.Sprintf("more than %d files, and no more are taken", most.Files)
	case bytes > most.Bytes:
		problem = fmt.Sprintf("%d bytes in its files, and at most %d are taken", bytes, most.Bytes)
	default:
		return nil
	}
	return errs.New(errs.Invalid, "%s has %s", dir, problem).WithHint("leave out what is not needed: name it in %s, such as node_modules/", ignoreFile)
}

// Pack writes a folder as a tar.gz to w. Equal folders give equal bytes: sorted names, no owners. What is
// packed and refused is as List says; Conflict means that a file changed meanwhile.
func Pack(ctx context.Context, dir, output string, w io.Writer, secret ...string) (PackInfo, error) {
	return pack(ctx, &lister{dir: dir, output: output}, w, secret)
}

func pack(ctx context.Context, l *lister, w io.Writer, secret []string) (PackInfo, error) {
	if err := l.look(secret); err != nil {
		return PackInfo{}, err
	}
	z, err := gzip.NewWriterLevel(w, gzip.BestSpeed)
	if err != nil {
		return PackInfo{}, fmt.Errorf("pack: %w", err)
	}
	out := tar.NewWriter(z)
	info := PackInfo{}
	for _, f := range l.files {
		if err := ctx.Err(); err != nil {
			return PackInfo{}, fmt.Errorf("pack: %w", err)
		}
		if err := packFile(out, f); err != nil {
			return PackInfo{}, err
		}
		if !f.Mode.IsDir() {
			info.Files, info.Bytes = info.Files+1, info.Bytes+f.Size
		}
	}
	if err := errors.Join(out.Close(), z.Close()); err != nil {
		return PackInfo{}, fmt.Errorf("pack: %w", err)
	}
	return info, nil
}

func packFile(out *tar.Writer, f packing) error {
	h := &tar.Header{Typeflag: tar.TypeReg, Name: f.Path, Size: f.Size, Mode: int64(f.Mode.Perm()), ModTime: f.time}
	switch {
	case f.link != "":
		h.Typeflag, h.Linkname = tar.TypeSymlink, f.link
	case f.Mode.IsDir():
		h.Typeflag, h.Name = tar.TypeDir, f.Path+"/"
	}
	if h.Typeflag != tar.TypeReg {
		if err := out.WriteHeader(h); err != nil {
			return fmt.Errorf("pack %q: %w", f.Path, err)
		}
		return nil
	}
	in, err := os.OpenFile(f.from, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("pack: %w", err)
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return fmt.Errorf("pack: %w", err)
	}
	if !info.Mode().IsRegular() || info.Size() != f.Size {
		return changed(f.Path)
	}
	if err := out.WriteHeader(h); err != nil {
		return fmt.Errorf("pack %q: %w", f.Path, err)
	}
	if _, err := io.CopyN(out, in, f.Size); errors.Is(err, io.EOF) {
		return changed(f.Path)
	} else if err != nil {
		return fmt.Errorf("pack %q: %w", f.Path, err)
	}
	return nil
}

func changed(name string) error {
	return errs.New(errs.Conflict, "%q changed while the folder was packed", name).WithField(name).
		WithHint("wait until no program writes there, and try again")
}
