package source

import (
	"context"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
)

const indexFile = "index.html"

// macResources is where macOS keeps attributes in the zips it makes.
const macResources = "__MACOSX"

// Build reads an archive once and writes down the site in it. With an output directory the site is that directory of
// the tree. Without one the site's root is the archive's top when index.html is there, or else the one directory at the
// top, when it holds index.html and nothing but hidden files is beside it. The project file is not part of a site. The
// errors are Walk's, NoIndex, and Invalid for an output that is no path.
func Build(ctx context.Context, file *os.File, format Format, limits Limits, output string) (Manifest, error) {
	s, err := LookThrough(ctx, file, format, limits)
	if err != nil {
		return Manifest{}, err
	}
	return s.Site(ctx, output)
}

// Site writes down the site in a tree that was surveyed, as Build does.
func (s Survey) Site(ctx context.Context, output string) (Manifest, error) {
	root, err := siteRoot(s.top, output, s.has)
	if err != nil {
		return Manifest{}, err
	}
	site := s.publication(root, output)
	linked, err := s.links.resolve(ctx, site)
	if err != nil {
		return Manifest{}, err
	}
	m := Manifest{Root: root, Kind: KindStatic, Files: make([]File, 0, len(s.files)+len(linked)), Later: s.later}
	for _, f := range slices.AppendSeq(linked, maps.Values(s.files)) {
		if rel, ok := site.file(f.Path); ok && site.shows(f) {
			f.Path = rel
			m.Files = append(m.Files, f)
		}
	}
	sortFiles(m.Files)
	if !hasIndex("", func(name string) bool {
		return slices.ContainsFunc(m.Files, func(f File) bool { return f.Path == name })
	}) {
		return Manifest{}, errs.New(errs.NoIndex, "%s leaves out index.html, which a site needs", ignoreFile).WithField(ignoreFile).WithHint("include it again with the line !index.html")
	}
	if len(s.links.to) > 0 {
		m.Later = m.Later.or(Later{4, "a site with symbolic links"})
	}
	if !slices.ContainsFunc(m.Files, func(f File) bool { return f.Path == indexFile }) {
		m.Later = m.Later.or(Later{3, "a site whose first page is index.htm"})
	}
	return m, nil
}

// siteRoot finds the directory that is the site.
func siteRoot(top []string, output string, has func(path string) bool) (string, error) {
	if output != "" {
		return outputRoot(output, wrapper(top), has)
	}
	for _, dir := range []string{"", wrapper(top)} {
		if hasIndex(dir, has) {
			return dir, nil
		}
	}
	return "", errs.New(errs.NoIndex, "no index.html: looked %s", lookedIn(top, top)).
		WithHint("if the site needs a build, build it first; then deploy the folder that has index.html")
}

// hasIndex reports whether a directory has a page of its own.
func hasIndex(dir string, has func(path string) bool) bool {
	return has(path.Join(dir, indexFile)) || has(path.Join(dir, "index.htm"))
}

// under gives a path relative to a root, if it is there.
func under(root, path string) (string, bool) {
	if root == "" {
		return path, true
	}
	return strings.CutPrefix(path, root+"/")
}
