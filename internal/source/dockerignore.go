package source

import (
	"bytes"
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
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"kontiki/errs"
)

const dockerignoreFile = ".dockerignore"

// ListContext is List for an image build context. Like docker build, it keeps symbolic links, times and modes, and
// applies .dockerignore. dockerfile is the Dockerfile's path in the folder, or "" for the default.
func ListContext(dir, dockerfile string, secret ...string) (files []File, left []string, err error) {
	rules, err := loadDockerignore(dir, dockerfile)
	if err != nil {
		return nil, nil, err
	}
	return list(&lister{dir: dir, context: rules}, secret)
}

// PackContext is Pack for an image build context.
func PackContext(ctx context.Context, dir, dockerfile string, w io.Writer, secret ...string) (PackInfo, error) {
	rules, err := loadDockerignore(dir, dockerfile)
	if err != nil {
		return PackInfo{}, err
	}
	return pack(ctx, &lister{dir: dir, context: rules}, w, secret)
}

// FindDockerfile returns the path of a folder's Dockerfile, or "" if there is none or .kontikiignore excludes it. named
// is the configured path, or "" for the default.
func FindDockerfile(dir, named string) string {
	rules, _ := loadIgnores(dir) // errors are reported when the folder is packed
	for _, name := range dockerfiles(named) {
		if rules.isIgnored(name, false) {
			continue
		}
		file := filepath.Join(dir, filepath.FromSlash(name))
		if info, err := os.Stat(file); err == nil && plainMode(info.Mode()).IsRegular() && hasExactName(file) {
			return name
		}
	}
	return ""
}

// hasExactName reports whether an existing file is spelled as given. macOS and Windows ignore case, but nodes do not.
func hasExactName(file string) bool {
	entries, err := os.ReadDir(filepath.Dir(file))
	return err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == filepath.Base(file) })
}

// dockerfiles returns the paths to search for a Dockerfile. Like docker build, it also accepts the lower-case name.
func dockerfiles(named string) []string {
	named = path.Clean(cmp.Or(named, defaultDockerfile))
	if path.Base(named) != defaultDockerfile {
		return []string{named}
	}
	return []string{named, path.Join(path.Dir(named), strings.ToLower(defaultDockerfile))}
}

// dockerignore decides which files are excluded from a build context. The builder applies the same rules again, so the
// Dockerfile and the ignore files that it needs are always packed.
type dockerignore struct {
	patterns *patternmatcher.PatternMatcher
	needed   []string
}

func loadDockerignore(dir, dockerfile string) (*dockerignore, error) {
	return newDockerignore(dockerfile, func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(dir, filepath.FromSlash(name))) })
}

// newDockerignore loads the rules using read, which returns fs.ErrNotExist for a missing file.
func newDockerignore(dockerfile string, read func(name string) ([]byte, error)) (*dockerignore, error) {
	d := &dockerignore{needed: append(dockerfiles(dockerfile), dockerignoreFile, ProjectFile)}
	var names []string
	for _, name := range dockerfiles(dockerfile) {
		names = append(names, name+dockerignoreFile)
	}
	d.needed = append(d.needed, names...)
	var patterns []string
	for _, name := range append(names, dockerignoreFile) { // an ignore file named after the Dockerfile takes precedence
		text, err := read(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			patterns, err = ignorefile.ReadAll(bytes.NewReader(text))
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read %s: %w", name, err)
		}
		break
	}
	var err error
	if d.patterns, err = patternmatcher.New(patterns); err != nil {
		return nil, errs.New(errs.Invalid, "cannot parse %s: %w", dockerignoreFile, err).WithField(dockerignoreFile).WithHint("correct the pattern")
	}
	return d, nil
}

// excludes reports whether a file or folder is left out.
func (d *dockerignore) excludes(name string) bool {
	if d == nil || slices.Contains(d.needed, name) {
		return false
	}
	out, err := d.patterns.MatchesOrParentMatches(name)
	return err == nil && out // the patterns were validated when loaded
}

// skips reports whether a file, or a folder with everything in it, can be skipped.
func (d *dockerignore) skips(name string, dir bool) bool {
	if !d.excludes(name) {
		return false
	}
	if !dir {
		return true
	}
	if slices.ContainsFunc(d.needed, func(n string) bool { return strings.HasPrefix(n, name+"/") }) {
		return false
	}
	if !d.patterns.Exclusions() {
		return true
	}
	for _, p := range d.patterns.Patterns() { // a ! pattern may re-include something inside the folder
		fixed := filepath.ToSlash(p.String())
		wild := strings.IndexAny(fixed, `*?[\\`)
		if wild >= 0 {
			fixed = fixed[:wild]
		}
		if p.Exclusion() && (strings.HasPrefix(fixed+"/", name+"/") || wild >= 0 && strings.HasPrefix(name+"/", fixed)) {
			return false
		}
	}
	return true
}
