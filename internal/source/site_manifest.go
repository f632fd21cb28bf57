package source

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/disk"
)

const indexFile = "index.html"

// macResources is the directory in which macOS stores file attributes in the zips it creates.
const macResources = "__MACOSX"

// Build reads an archive once and returns the manifest of the site in it. If output is set, that directory is the site.
// Otherwise, if index.html is at the top of the archive, the top is the site root. Failing that, the site root is the
// only top-level directory, which must contain index.html and have only hidden files next to it. The project file is
// not part of a site. Build returns Walk's errors, NoIndex, or Invalid if output is not a valid path.
func Build(ctx context.Context, file disk.File, format Format, limits Limits, output string) (Manifest, error) {
	s, err := SurveyArchive(ctx, file, format, limits)
	if err != nil {
		return Manifest{}, err
	}
	return s.site(ctx, output)
}

// Site returns the manifest for a new deployment of a surveyed tree, like Build. It rejects a site that includes ProjectFileShort,
// which Build cannot omit without changing the manifests of stored sites.
func (s Survey) Site(ctx context.Context, output string) (Manifest, error) {
	m, err := s.site(ctx, output)
	if m.Root == s.Root && slices.ContainsFunc(m.Files, func(f File) bool { return f.Path == ProjectFileShort }) {
		return Manifest{}, errs.New(errs.Invalid, "%s would publish the project file %s", ignoreFile, ProjectFileShort).WithField(ignoreFile).
			WithHint("rename the file to %s, or add the line \"/%s\" at the end of %s", ProjectFile, ProjectFileShort, ignoreFile)
	}
	return m, err
}

func (s Survey) site(ctx context.Context, output string) (Manifest, error) {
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
		if rel, ok := site.file(f.Path); ok && site.isPublishable(f) {
			f.Path = rel
			m.Files = append(m.Files, f)
		}
	}
	sortFiles(m.Files)
	if !hasIndex("", func(name string) bool {
		return slices.ContainsFunc(m.Files, func(f File) bool { return f.Path == name })
	}) {
		return Manifest{}, errs.New(errs.NoIndex, "%s excludes index.html, which a site requires", ignoreFile).WithField(ignoreFile).WithHint("add the line \"!index.html\" to stop ignoring that file")
	}
	if len(s.links.to) > 0 {
		m.Later = m.Later.or(Later{4, "a site with symbolic links"})
	}
	if !slices.ContainsFunc(m.Files, func(f File) bool { return f.Path == indexFile }) {
		m.Later = m.Later.or(Later{3, "a site whose home page is index.htm"})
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
	return "", errs.New(errs.NoIndex, "no index.html: looked %s", describeSearch(top, top)).
		WithHint("if the site needs a build, build it first; then deploy the folder that has index.html")
}

// hasIndex reports whether a directory has an index page.
func hasIndex(dir string, has func(path string) bool) bool {
	return has(path.Join(dir, indexFile)) || has(path.Join(dir, "index.htm"))
}

// under returns path relative to root, and whether it is inside root.
func under(root, path string) (string, bool) {
	if root == "" {
		return path, true
	}
	return strings.CutPrefix(path, root+"/")
}
