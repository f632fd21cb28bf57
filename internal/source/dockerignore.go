package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"kontiki/errs"
)

const dockerignoreFile = ".dockerignore"

// ListContext is List for a folder that an image is built from: as docker build does, with links as they are, real times and modes,
// and without what .dockerignore names. dockerfile is its path in the folder, "" for the usual one.
func ListContext(dir, dockerfile string, secret ...string) (files []File, left []string, err error) {
	rules, err := loadDockerignore(dir, dockerfile)
	if err != nil {
		return nil, nil, err
	}
	return list(&lister{dir: dir, context: rules}, secret)
}

// PackContext is Pack for such a folder.
func PackContext(ctx context.Context, dir, dockerfile string, w io.Writer, secret ...string) (PackInfo, error) {
	rules, err := loadDockerignore(dir, dockerfile)
	if err != nil {
		return PackInfo{}, err
	}
	return pack(ctx, &lister{dir: dir, context: rules}, w, secret)
}

// FindDockerfile gives the path of a folder's Dockerfile, "" when it has none or .kontikiignore leaves it out. named is where it is
// said to be, "" for the usual places.
func FindDockerfile(dir, named string) string {
	rules, _ := loadIgnores(dir) // who packs the folder says what is wrong with them
	for _, name := range dockerfiles(named) {
		if rules.leaveOut(name, false) {
			continue
		}
		if info, err := os.Stat(filepath.Join(dir, filepath.FromSlash(name))); err == nil && info.Mode().IsRegular() {
			return name
		}
	}
	return ""
}

// dockerfiles gives where a Dockerfile is looked for: docker build finds dockerfile as well.
func dockerfiles(named string) []string {
	if named == "" {
		named = defaultDockerfile
	}
	named = path.Clean(named)
	if path.Base(named) != defaultDockerfile {
		return []string{named}
	}
	return []string{named, path.Join(path.Dir(named), strings.ToLower(defaultDockerfile))}
}

// dockerignore says what of a folder is no part of a build's context. The builder reads the same file again: what it needs for
// that is always packed.
type dockerignore struct {
	patterns *patternmatcher.PatternMatcher
	needed   []string
}

func loadDockerignore(dir, dockerfile string) (*dockerignore, error) {
	return newDockerignore(dockerfile, func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(dir, filepath.FromSlash(name))) })
}

// newDockerignore reads the rules with read, which gives fs.ErrNotExist for a file that is not there.
func newDockerignore(dockerfile string, read func(name string) ([]byte, error)) (*dockerignore, error) {
	d := &dockerignore{needed: append(dockerfiles(dockerfile), dockerignoreFile, ProjectFile)}
	var names []string
	for _, name := range dockerfiles(dockerfile) {
		names = append(names, name+dockerignoreFile)
	}
	d.needed = append(d.needed, names...)
	var patterns []string
	for _, name := range append(names, dockerignoreFile) { // one beside the Dockerfile goes before the folder's
		text, err := read(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			patterns, err = ignorefile.ReadAll(bytes.NewReader(text))
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
		break
	}
	var err error
	if d.patterns, err = patternmatcher.New(patterns); err != nil {
		return nil, errs.New(errs.Invalid, "%s cannot be read: %w", dockerignoreFile, err).WithField(dockerignoreFile).WithHint("correct the pattern")
	}
	return d, nil
}

// excludes reports whether a file or folder is left out.
func (d *dockerignore) excludes(name string) bool {
	if d == nil {
		return false
	}
	for _, n := range d.needed {
		if n == name {
			return false
		}
	}
	out, err := d.patterns.MatchesOrParentMatches(name)
	return err == nil && out // the patterns are good
}

// skips reports whether nothing of a file or folder is looked at.
func (d *dockerignore) skips(name string, dir bool) bool {
	if !d.excludes(name) {
		return false
	}
	if !dir {
		return true
	}
	for _, n := range d.needed {
		if strings.HasPrefix(n, name+"/") {
			return false
		}
	}
	if !d.patterns.Exclusions() {
		return true
	}
	for _, p := range d.patterns.Patterns() { // one with a ! may bring back what is in it
		fixed := p.String()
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
