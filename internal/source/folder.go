package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/disk"
)

const gitignoreFile = ".gitignore"

// Folder is a tree on disk. As an fs.FS it follows no symbolic link out of the tree, and hides what .kontikiignore excludes. It is
// not safe for concurrent use.
type Folder struct {
	Root *os.Root
	gitIgnores
	temporary bool
	tracked   map[string]bool        // see trackedPaths; nil until it is needed
	perms     map[string]fs.FileMode // the permissions in the archive, if Unpack created the folder
}

// gitIgnores evaluates the ignore files of a tree.
type gitIgnores struct {
	read    func(name string) ([]byte, error)
	rules   ignoreMatcher      // rules from .kontikiignore
	git     map[string]ignores // the rules of each folder's .gitignore
	gitDirs map[string]bool    // whether each folder seen so far is git-ignored
}

func newGitIgnores(read func(name string) ([]byte, error)) gitIgnores {
	return gitIgnores{read: read, rules: ignores{}.ignoreMatcher(), git: map[string]ignores{}, gitDirs: map[string]bool{}}
}

var _ fs.ReadLinkFS = (*Folder)(nil)

// OpenFolder opens a local folder.
func OpenFolder(dir string) (*Folder, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, errs.New(errs.Invalid, "failed to open the folder: %w", err).WithHint("specify a readable folder")
	}
	f := &Folder{Root: root}
	f.gitIgnores = newGitIgnores(f.readText)
	rules, err := loadIgnores(dir)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	f.rules = rules.ignoreMatcher()
	return f, nil
}

// Unpack writes the surveyed tree to a new folder below parent. Close removes the folder; after a crash, CleanClones
// removes it.
func (s Survey) Unpack(ctx context.Context, file disk.File, format Format, parent string) (*Folder, error) {
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return nil, disk.Error(err, "create %s", parent)
	}
	dir, err := os.MkdirTemp(parent, clonePrefix)
	if err != nil {
		return nil, disk.Error(err, "unpack the source")
	}
	f, err := OpenFolder(dir)
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	f.temporary, f.perms = true, map[string]fs.FileMode{}
	err = s.walkTree(ctx, file, format, func(name string) (string, bool) { return name, true }, func(name string, e Entry, r io.Reader) error {
		if e.Link == "" && (format != Zip || e.Perm != 0o666) { // all files in a zip from Windows have that mode
			f.perms[name] = e.Perm
		}
		return f.create(name, e, r)
	})
	if err != nil {
		_ = f.Close() // the first error matters
		return nil, err
	}
	return f, nil
}

// Perm returns the permissions that a file or directory has in the archive, with the setgid and sticky bits, or 0 if they are
// unknown. It follows symbolic links.
func (f *Folder) Perm(name string) fs.FileMode {
	if perm, ok := f.perms[name]; ok || f.perms == nil {
		return perm
	}
	root, _ := filepath.EvalSymlinks(f.Root.Name()) // after any of these errors, the name is not in perms
	target, _ := filepath.EvalSymlinks(filepath.Join(root, name))
	name, _ = filepath.Rel(root, target)
	return f.perms[filepath.ToSlash(name)]
}

// create writes an entry. Walk has verified that no entry is below a link.
func (f *Folder) create(name string, e Entry, r io.Reader) error {
	err := f.Root.MkdirAll(path.Dir(name), 0o755)
	switch {
	case err != nil:
	case e.Dir:
		err = f.Root.MkdirAll(name, 0o755)
	case e.Link != "":
		err = f.Root.Symlink(e.Link, name)
	case e.Same != "":
		err = f.Root.Link(e.Same, name)
	default:
		var out *os.File
		if out, err = f.Root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, e.Mode); err == nil {
			_, err = io.Copy(out, r)
			err = errors.Join(err, out.Close())
		}
	}
	if err != nil {
		return disk.Error(err, "unpack %q", name)
	}
	return nil
}

// Close releases the folder, and removes it if Unpack created it.
func (f *Folder) Close() error {
	err := f.Root.Close()
	if f.temporary {
		err = errors.Join(err, os.RemoveAll(f.Root.Name()))
	}
	return err
}

// Lstat implements fs.ReadLinkFS.
func (f *Folder) Lstat(name string) (fs.FileInfo, error) {
	info, err := fs.Lstat(f.Root.FS(), name)
	if err == nil && name != "." && f.rules.isIgnored(name, info.IsDir()) {
		return nil, &fs.PathError{Op: "stat", Path: name, Err: fs.ErrNotExist}
	}
	return info, err
}

// Stat implements fs.StatFS.
func (f *Folder) Stat(name string) (fs.FileInfo, error) {
	if _, err := f.Lstat(name); err != nil {
		return nil, err
	}
	return f.Root.Stat(name)
}

// Open implements fs.FS.
func (f *Folder) Open(name string) (fs.File, error) {
	if _, err := f.Lstat(name); err != nil {
		return nil, err
	}
	return f.Root.FS().Open(name)
}

// ReadLink implements fs.ReadLinkFS.
func (f *Folder) ReadLink(name string) (string, error) { return fs.ReadLink(f.Root.FS(), name) }

// Has reports whether a file exists.
func (f *Folder) Has(name string) bool {
	info, err := f.Stat(name)
	return err == nil && !info.IsDir()
}

// readText returns the content of an ignore file.
func (f *Folder) readText(name string) ([]byte, error) {
	info, err := f.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxTextSize {
		return nil, fmt.Errorf("%s must be a regular file no larger than %s", name, bytesize.Format(maxTextSize))
	}
	return f.Root.ReadFile(name)
}

// GitIgnored reports whether the folder's .gitignore files, or its .kontikiignore, exclude a path or one of its parents.
func (f *gitIgnores) GitIgnored(name string, dir bool) bool {
	if ignored, known := f.gitDirs[name]; known && dir {
		return ignored
	}
	parent := path.Dir(name)
	ignored := name != "." && (f.GitIgnored(parent, true) || f.rules.isIgnored(name, dir) || f.gitMatches(name, dir))
	if dir {
		f.gitDirs[name] = ignored
	}
	return ignored
}

// gitMatches finds the nearest .gitignore that has a rule matching the path, and applies the last matching rule in that
// file.
func (f *gitIgnores) gitMatches(name string, dir bool) bool {
	for at := name; at != "."; {
		at = path.Dir(at)
		rel, _ := inside(at, name)
		if rule := f.gitRules(at).lastMatch(rel, dir); rule != nil {
			return !rule.negate
		}
	}
	return false
}

// gitRules returns the rules in a folder's .gitignore. Like git, it skips what it cannot read.
func (f *gitIgnores) gitRules(dir string) ignores {
	all, known := f.git[dir]
	if known {
		return all
	}
	text, _ := f.read(path.Join(dir, gitignoreFile))
	var rules []rule
	for line := range strings.Lines(string(text)) {
		if len(rules) == maxRules || len(line) > maxRuleLength {
			break
		}
		if r, ok, _ := parseRule(strings.TrimRight(line, "\r\n")); ok {
			rules = append(rules, r)
		}
	}
	f.git[dir] = newIgnores(rules)
	return f.git[dir]
}
