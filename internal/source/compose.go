package source

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/internal/base/disk"
)

// FindCompose returns the default compose file of a tree and its override file, as Docker Compose chooses them, or nil.
func FindCompose(exists func(name string) bool) []string {
	for _, base := range []string{"compose", "docker-compose"} {
		for _, ext := range []string{".yaml", ".yml"} {
			if !exists(base + ext) {
				continue
			}
			overrides := []string{base + ".override.yaml", base + ".override.yml"}
			if i := slices.IndexFunc(overrides, exists); i >= 0 {
				return []string{base + ext, overrides[i]}
			}
			return []string{base + ext}
		}
	}
	return nil
}

// ComposeFiles is FindCompose for the surveyed tree.
func (s Survey) ComposeFiles() []string { return FindCompose(s.Has) }

// Has reports whether the tree has a file that its ignore file does not exclude.
func (s Survey) Has(name string) bool {
	return s.has(path.Join(s.Root, name)) && !s.ignores.isIgnored(name, false)
}

// UnusedCompose returns the warning for a tree that has compose files but is deployed as an image or a site, or "".
func UnusedCompose(files []string) string {
	if len(files) == 0 {
		return ""
	}
	value := files[0]
	if len(files) > 1 { // naming a file turns off the default override file
		value = "[" + strings.Join(files, ", ") + "]"
	}
	return fmt.Sprintf("%s is not used; to deploy its services, pass -f %s or add \"compose: %s\" to %s", files[0], strings.Join(files, " -f "), value, ProjectFile)
}

// BuildPaths locates a service's build in the tree.
type BuildPaths struct {
	Context    string // a folder; "." for the whole tree
	Dockerfile string // also relative to the tree's root
}

// inside returns name relative to dir, and reports whether name is below dir. dir may be ".".
func inside(dir, name string) (string, bool) {
	if dir == "." {
		return name, true
	}
	return under(dir, name)
}

// ServiceContext is like Context, but writes the build context of one service. The as argument is the name under which
// the Dockerfile is stored in the result.
func ServiceContext(ctx context.Context, file disk.File, format Format, b BuildPaths, as string, w io.Writer) error {
	return writeContext(ctx, file, format, w, func(name string) (string, bool) {
		if suffix, ok := strings.CutPrefix(name, b.Dockerfile); ok && (suffix == "" || suffix == dockerignoreFile) {
			return as + suffix, true
		}
		return inside(b.Context, name)
	})
}

// buildFilter decides which paths of the tree a build reads.
type buildFilter struct {
	BuildPaths
	ignore *dockerignore
}

// newBuildFilter loads a build's ignore file using read, which returns fs.ErrNotExist for a missing file.
func newBuildFilter(b BuildPaths, read func(name string) ([]byte, error)) (buildFilter, error) {
	const dockerfile = "\x00" // placeholder name for b.Dockerfile, which may be outside the context
	ignore, err := newDockerignore(dockerfile, func(name string) ([]byte, error) {
		if suffix, ok := strings.CutPrefix(name, dockerfile); ok {
			return read(b.Dockerfile + suffix)
		}
		return read(path.Join(b.Context, name))
	})
	if err == nil {
		ignore.needed = []string{dockerignoreFile}
	}
	return buildFilter{b, ignore}, err
}

// reads reports whether the build reads the path or, for a folder, may read something below it.
func (b buildFilter) reads(name string, dir bool) bool {
	if isAncestor(name, b.Dockerfile) || name == b.Dockerfile+dockerignoreFile || isAncestor(name, b.Context) {
		return true
	}
	rel, ok := inside(b.Context, name)
	return ok && !b.ignore.skips(rel, dir)
}

// isAncestor reports whether dir is name or one of its parents.
func isAncestor(dir, name string) bool { return dir == "." || strings.HasPrefix(name+"/", dir+"/") }

// ContextDigest returns a digest of the names, modes and content of the files that a build reads.
func (f *Folder) ContextDigest(ctx context.Context, b BuildPaths) (string, error) {
	filter, err := newBuildFilter(b, f.readText)
	if err != nil {
		return "", err
	}
	hash := sha256.New()
	out := tar.NewWriter(hash)
	err = fs.WalkDir(f.Root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case filter.reads(name, entry.IsDir()):
			return f.digestEntry(out, name, entry)
		case entry.IsDir():
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		return "", fmt.Errorf("failed to read the build context %s: %w", b.Context, err)
	}
	return fmt.Sprintf("sha256:%x", hash.Sum(nil)), nil
}

func (f *Folder) digestEntry(out *tar.Writer, name string, entry fs.DirEntry) error {
	info, err := entry.Info()
	if err != nil {
		return err
	}
	h := &tar.Header{Typeflag: tar.TypeDir, Name: name}
	switch {
	case entry.IsDir():
		return out.WriteHeader(h)
	case entry.Type() == fs.ModeSymlink:
		h.Typeflag = tar.TypeSymlink
		h.Linkname, err = f.Root.Readlink(name)
		return cmp.Or(err, out.WriteHeader(h))
	}
	in, err := f.Root.Open(name)
	if err != nil {
		return err
	}
	defer in.Close()
	// Only the executable bit counts, so that checkouts with different umasks are equal.
	h.Typeflag, h.Size, h.Mode = tar.TypeReg, info.Size(), int64(normalMode(info.Mode()))
	if err := out.WriteHeader(h); err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return err
}

// Selection describes what a Compose application uses in a folder, by paths relative to it.
type Selection struct {
	Files  []string // files and folders that are needed with all their contents
	Secret []string // files that are sent separately, unless a build or a mount needs them
	Data   []string // data folders; their git-ignored content is never included
	Builds []BuildPaths
	Omit   func(name string) bool // further paths to leave out; may be nil
	// Tracked includes the git-ignored files that Git tracks. Omit must then exclude the secrets.
	Tracked bool
}

// composeRoot is the top-level folder of a packed Compose application. Without it, an application with a single
// top-level folder would have that folder mistaken for its root.
const composeRoot = "app"

// ListCompose is List for a Compose application. It lists what a git checkout would have, plus the git-ignored files that the
// application uses. Like ListContext, it keeps symbolic links and modes.
func (f *Folder) ListCompose(s Selection, secret ...string) (files []File, excluded []string, err error) {
	l, err := f.composeLister(s)
	if err != nil {
		return nil, nil, err
	}
	return list(l, secret)
}

// PackCompose packs the files that ListCompose returns.
func (f *Folder) PackCompose(ctx context.Context, s Selection, w io.Writer, secret ...string) (PackInfo, error) {
	l, err := f.composeLister(s)
	if err != nil {
		return PackInfo{}, err
	}
	return pack(ctx, l, w, secret)
}

func (f *Folder) composeLister(s Selection) (*lister, error) {
	var builds []buildFilter
	for _, b := range s.Builds {
		filter, err := newBuildFilter(b, f.readText)
		if err != nil {
			return nil, err
		}
		builds = append(builds, filter)
	}
	// If a needed file is a symbolic link, include its target too.
	for _, name := range slices.Clone(s.Files) {
		if to, err := f.Root.Readlink(name); err == nil {
			s.Files = append(s.Files, path.Join(path.Dir(name), filepath.ToSlash(to)))
		}
	}
	everything, err := newDockerignore("", func(string) ([]byte, error) { return nil, fs.ErrNotExist })
	return &lister{dir: f.Root.Name(), context: everything, root: composeRoot, omit: func(name string, dir bool) bool {
		holds := func(parent string) bool { return isAncestor(parent, name) }
		ignored := f.GitIgnored(name, dir)
		switch {
		case path.Base(name) == ".git", s.Omit != nil && s.Omit(name):
			return true
		case path.Base(name) == gitignoreFile, slices.ContainsFunc(s.Files, func(file string) bool { return isAncestor(name, file) }):
			return false
		case ignored && slices.ContainsFunc(s.Data, holds):
			return true
		case slices.ContainsFunc(s.Files, holds), slices.ContainsFunc(builds, func(b buildFilter) bool { return b.reads(name, dir) }):
			return false
		}
		return ignored && (!s.Tracked || f.notInCheckout(name, dir)) || slices.Contains(s.Secret, name)
	}}, err
}
