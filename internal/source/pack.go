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
	"runtime"
	"slices"
	"time"

	"github.com/klauspost/compress/gzip"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/blob/chunk"
)

// finderIcon is the hidden file in which macOS stores a folder's custom icon. Its name is invalid in an archive.
const finderIcon = "Icon\r"

// PackInfo summarises what was packed.
type PackInfo struct {
	Files int
	Bytes int64 // total size before compression
}

// List returns the files that Pack would pack, sorted and without hashes. It excludes .git, .kontikiignore, the files
// that .kontikiignore matches, and the given secret files under any path. The left result lists the secret files that
// were found in the folder. Links are replaced with their targets. Links that leave the folder, devices, invalid names
// and folders that exceed DefaultLimits are rejected with code Invalid. output is the directory to publish, or ""; that
// directory is packed even if .kontikiignore excludes it.
func List(dir, output string, secret ...string) (files []File, left []string, err error) {
	return list(&lister{dir: dir, output: output}, secret)
}

func list(l *lister, secret []string) (files []File, left []string, err error) {
	if err := l.scan(secret); err != nil {
		return nil, nil, err
	}
	for _, f := range l.files {
		if !f.Mode.IsDir() {
			files = append(files, f.File)
		}
	}
	return files, l.left, nil
}

// packEntry is a file to be packed.
type packEntry struct {
	File
	from    string // path on disk
	link    string // the target, if the file is packed as a symbolic link
	info    fs.FileInfo
	windows *windowsFolder // set if the file is packed for a build on Windows
	time    time.Time
}

type lister struct {
	dir     string
	output  string
	rules   ignores
	context *dockerignore // ignore rules of a build context; nil for a site
	secret  []fs.FileInfo
	omit    func(name string, dir bool) bool // further exclusions; may be nil
	root    string                           // the folder in the archive that everything is packed into, if any
	files   []packEntry
	left    []string
	windows *windowsFolder // nil on other systems

	// The remaining fields are used only for sites.
	secrets  secrets
	withheld map[int64][]fs.FileInfo // secret files, under any name, by size
	within   []string                // the linked folders entered so far, for detecting loops
	followed int                     // number of links followed
	seen     int                     // names visited in linked folders
}

func (l *lister) scan(secret []string) (err error) {
	if l.rules, err = loadIgnores(l.dir); err != nil {
		return err
	}
	if l.output != "" {
		l.rules = l.rules.without(l.output)
	}
	l.secrets, l.withheld = newSecrets(l.rules), map[int64][]fs.FileInfo{}
	if runtime.GOOS == "windows" {
		l.windows = newWindowsFolder(l.dir)
	}
	for _, name := range secret {
		// Ignore errors. A secret file that is inaccessible, such as one for another environment, cannot be packed
		// anyway.
		if info, err := os.Stat(name); err == nil {
			l.secret = append(l.secret, info)
		}
	}
	if err := l.list("", l.dir); err != nil {
		return err
	}
	l.excludeSecretLinks()
	if err := l.checkLimits(); err != nil {
		return err
	}
	slices.SortFunc(l.files, func(a, b packEntry) int { return cmp.Compare(a.Path, b.Path) })
	return nil
}

// list walks a directory. at is its path on disk, and rel is its path in the archive.
func (l *lister) list(rel, at string) error {
	entries, err := os.ReadDir(at)
	if err != nil {
		return fmt.Errorf("failed to list folder: %w", err)
	}
	for _, e := range entries {
		name := path.Join(rel, e.Name())
		if err := l.note(name, filepath.Join(at, e.Name()), e); err != nil {
			return err
		}
		if e.Name() == ".git" && l.context == nil || e.Name() == finderIcon || name == ignoreFile || l.rules.match(name, e.IsDir()) || l.context.skips(name, e.IsDir()) ||
			l.omit != nil && l.omit(name, e.IsDir()) {
			continue
		}
		if err := l.entry(name, filepath.Join(at, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) entry(name, at string) error {
	if reason := checkName(name); reason != nil {
		return cannotPack(name, reason)
	}
	info, err := os.Lstat(at) // the sizes in a directory listing can be stale on Windows
	if err != nil {
		return fmt.Errorf("failed to list folder: %w", err)
	}
	target, err := l.linkTarget(name, at, info)
	if err != nil {
		return err
	}
	if target != "" {
		return l.link(name, at, target, info)
	}
	if reason := checkMode(plainMode(info.Mode()).Type()); reason != nil {
		return cannotPack(name, reason)
	}
	return l.add(name, at, info)
}

func cannotPack(name string, reason error) error {
	return errs.New(errs.Invalid, "cannot pack %+q: %w", name, reason).WithField(name).
		WithHint("replace the entry with a regular file, or exclude it in %s", ignoreFile)
}

func (l *lister) add(name, at string, info fs.FileInfo) error {
	if slices.ContainsFunc(l.secret, func(s fs.FileInfo) bool { return os.SameFile(s, info) }) {
		l.left = append(l.left, name)
		return nil
	}
	f := packEntry{Path: name, Size: info.Size(), Mode: normalMode(info.Mode()), from: at, info: info, time: info.ModTime()}
	if l.context != nil {
		f.Mode = info.Mode().Perm()
	}
	if l.context != nil && l.windows != nil {
		f.Mode, f.windows = normalMode(f.Mode), l.windows // Windows reports every file as world-writable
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

// take adds a file and fails as soon as the file limit is exceeded.
func (l *lister) take(f packEntry) error {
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

// overLimits returns an error if a folder exceeds DefaultLimits.
func overLimits(dir string, files int, bytes int64) error {
	problem := ""
	switch most := DefaultLimits; {
	case files > most.Files:
		problem = fmt.Sprintf("too many files; the limit is %d", most.Files)
	case bytes > most.Bytes:
		problem = fmt.Sprintf("a total size of %d bytes; the limit is %d bytes", bytes, most.Bytes)
	default:
		return nil
	}
	return errs.New(errs.Invalid, "%s has %s", dir, problem).WithHint("exclude unneeded files, such as node_modules/, in %s", ignoreFile)
}

// Chunked reports whether a tar of this many files and bytes is large enough to be stored in chunks.
func Chunked(files int, bytes int64) bool { return bytes+int64(files)*tarBlock >= chunk.Threshold }

// Uncompressed wraps a writer to make Pack write a plain tar instead of a tar.gz. The writer is closed once the tar is
// complete.
type Uncompressed struct{ io.WriteCloser }

// Pack writes a folder to w as a tar.gz. The output is deterministic: names are sorted and owners omitted. It packs and
// rejects the same files as List, and returns Conflict if a file changes during packing.
func Pack(ctx context.Context, dir, output string, w io.Writer, secret ...string) (PackInfo, error) {
	return pack(ctx, &lister{dir: dir, output: output}, w, secret)
}

func pack(ctx context.Context, l *lister, w io.Writer, secret []string) (PackInfo, error) {
	if err := l.scan(secret); err != nil {
		return PackInfo{}, err
	}
	z, err := compress(w)
	if err != nil {
		return PackInfo{}, fmt.Errorf("pack: %w", err)
	}
	out, buf := tar.NewWriter(z), make([]byte, copySize)
	info := PackInfo{}
	for _, f := range l.files {
		if err := ctx.Err(); err != nil {
			return PackInfo{}, fmt.Errorf("pack: %w", err)
		}
		if err := packFile(out, l.root, f, buf); err != nil {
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

func compress(w io.Writer) (io.WriteCloser, error) {
	if plain, ok := w.(Uncompressed); ok {
		return plain, nil
	}
	return gzip.NewWriterLevel(w, gzip.BestSpeed)
}

func packFile(out *tar.Writer, root string, f packEntry, buf []byte) error {
	h := &tar.Header{Typeflag: tar.TypeReg, Name: path.Join(root, f.Path), Size: f.Size, Mode: int64(f.Mode.Perm()), ModTime: f.time}
	switch {
	case f.link != "":
		h.Typeflag, h.Linkname = tar.TypeSymlink, f.link
	case f.Mode.IsDir():
		h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
	}
	if h.Typeflag != tar.TypeReg {
		if err := out.WriteHeader(h); err != nil {
			return fmt.Errorf("failed to pack %q: %w", f.Path, err)
		}
		return nil
	}
	in, err := os.OpenFile(f.from, os.O_RDONLY|disk.NoFollow, 0)
	if err != nil {
		return fmt.Errorf("pack: %w", err)
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return fmt.Errorf("pack: %w", err)
	}
	if !plainMode(info.Mode()).IsRegular() || info.Size() != f.Size {
		return changed(f.Path)
	}
	var content io.Reader = in
	if f.windows != nil {
		var mode fs.FileMode
		mode, content, h.Size = f.windows.adapt(f.Path, in, f.Size)
		h.Mode = int64(mode)
	}
	if err := out.WriteHeader(h); err != nil {
		return fmt.Errorf("failed to pack %q: %w", f.Path, err)
	}
	n, err := io.CopyBuffer(out, io.LimitReader(content, h.Size), buf)
	if err != nil {
		return fmt.Errorf("failed to pack %q: %w", f.Path, err)
	}
	if n < h.Size {
		return changed(f.Path)
	}
	return nil
}

func changed(name string) error {
	return errs.New(errs.Conflict, "%q changed while the folder was packed", name).WithField(name).
		WithHint("wait until nothing is writing to the folder, and try again")
}
