package source

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
)

// ProjectFile, at the top of a tree, says how it is to be deployed.
const (
	ProjectFile      = "kontiki.yaml"
	ProjectFileShort = "kontiki.yml" // read when there is no other
)

const (
	defaultDockerfile = "Dockerfile"
	largestText       = 1 << 20 // bytes of a file of settings in a tree
)

// Survey is what an archive holds, as far as one must know to decide what to make of it.
type Survey struct {
	// Root is the tree's directory in the archive: "" for its top, or the one directory at the top when nothing but
	// hidden files is beside it, as in the archives that code hosts make.
	Root string
	// Project is the project file's content, nil when the tree has none.
	Project []byte

	ignores ignores // of the tree's ignore file
	later   Later   // what earlier versions do not take
	heads   heads

	first string          // what the first file at the top is, or is in, hidden ones aside
	top   []string        // what is at the archive's top, hidden files aside; directories end in a slash
	files map[string]File // by path in the archive
	links links
	same  map[string][]string // further names of files, by the one that has the content
	// pointers are the files that are Git LFS's notes of large ones, in place of them.
	pointers []string
}

// Kind is what a tree is made into.
type Kind string

// The kinds.
const (
	KindImage Kind = "image" // by a Dockerfile
	KindSite  Kind = "static"
)

// LookThrough reads an archive once to survey it, and takes the digest of each file. The errors are Walk's.
func LookThrough(ctx context.Context, file *os.File, format Format, limits Limits) (Survey, error) {
	limits.Links = true
	s := Survey{files: map[string]File{}, same: map[string][]string{}}
	s.links = links{files: s.files, to: map[string]string{}, dirs: map[string]bool{}, limits: limits}
	if format == TarXz || format == TarBzip2 {
		s.later = Later{4, "a " + string(format)}
	}
	texts := map[string][]byte{}
	hash, buf, text := sha256.New(), make([]byte, copySize), bytes.Buffer{}
	err := Walk(ctx, file, format, limits, func(e Entry, r io.Reader) (err error) {
		if s.later = s.later.or(e.Later); s.tookName(e) {
			return nil
		}
		r = s.heads.keep(e.Name, r)
		text.Reset()
		hash.Reset()
		to := io.Writer(hash)
		if mayBePointer(e.Size) {
			to = io.MultiWriter(hash, &text)
		}
		settings := s.mayBeSettings(e.Name)
		if settings {
			if e.Size > largestText {
				return tooLong(path.Base(e.Name))
			}
			to = io.MultiWriter(hash, &text)
		}
		size, err := io.CopyBuffer(to, r, buf)
		s.files[e.Name] = File{Path: e.Name, Size: size, Mode: e.Mode, SHA256: hex.EncodeToString(hash.Sum(nil)), Time: seconds(e.Time), Origin: e.Origin}
		if _, ok := readPointer(text.Bytes()); ok {
			s.pointers = append(s.pointers, e.Name)
		}
		if settings {
			texts[e.Name] = append([]byte{}, text.Bytes()...)
		}
		return err
	})
	if err != nil {
		return Survey{}, err
	}
	s.links.folders()
	s.top = topOf(maps.Keys(s.files))
	s.Root = wrapper(s.top)
	if err := s.linkedTexts(ctx, file, format, texts); err != nil {
		return Survey{}, err
	}
	if s.Project = texts[path.Join(s.Root, ProjectFile)]; s.Project == nil {
		s.Project = texts[path.Join(s.Root, ProjectFileShort)]
	}
	s.ignores, err = parseIgnores(texts[path.Join(s.Root, ignoreFile)])
	return s, err
}

// mayBeSettings reports whether a file's text is needed if its folder turns out to be the tree's. Only the archive's top can be that, and
// the folder of the first file that is not hidden. It is asked about each file in turn.
func (s *Survey) mayBeSettings(name string) bool {
	if s.first == "" {
		for _, top := range topOf(slices.Values([]string{name})) {
			s.first = top
		}
	}
	dir, base := path.Split(name)
	return (base == ProjectFile || base == ProjectFileShort || base == ignoreFile) && (dir == "" || dir == s.first)
}

// tookName notes an entry that has no content of its own.
func (s *Survey) tookName(e Entry) bool {
	switch {
	case e.Dir:
		s.links.dirs[e.Name] = true
	case e.Link != "":
		s.links.to[e.Name] = e.Link
	case e.Same != "":
		s.files[e.Name], s.same[e.Same] = s.files[e.Same].named(e.Name), append(s.same[e.Same], e.Name)
	default:
		return false
	}
	return true
}

// Later tells what of the archive earlier versions cannot build an image of.
func (s Survey) Later() Later { return s.later }

// has reports whether there is a file, be it over symbolic links.
func (s Survey) has(p string) bool {
	if _, there := s.files[p]; there {
		return true
	}
	_, there := s.links.file(p)
	return there
}

// Decide says what to make of the tree: with an output directory a site of that; else with a Dockerfile (at that path,
// "" for the usual one) an image; else, with index.html, a site. When there is nothing of that, the error is of code
// NoIndex and names what was looked for.
func (s Survey) Decide(dockerfile, output string) (Kind, error) {
	if output != "" {
		_, err := outputRoot(output, s.Root, s.has)
		return KindSite, err
	}
	at := dockerfiles(dockerfile)[0]
	if err := checkName(at); err != nil {
		return "", errs.New(errs.Invalid, "build dockerfile is %+q: %w", at, err).WithField("build.dockerfile").
			WithHint("give its path in the tree, such as deploy/Dockerfile")
	}
	switch {
	case slices.ContainsFunc(dockerfiles(dockerfile), func(name string) bool {
		_, link := s.links.to[path.Join(s.Root, name)]
		return s.has(path.Join(s.Root, name)) && !link && !s.ignores.leaveOut(name, false)
	}):
		return KindImage, nil
	case dockerfile != "":
		return "", errs.New(errs.NoIndex, "no Dockerfile: looked for %s %s", at, s.found()).WithField("build.dockerfile").
			WithHint("build.dockerfile is its path in the tree")
	case hasIndex(s.Root, s.has):
		return KindSite, nil
	}
	return "", s.nothing()
}

func (s Survey) found() string {
	return lookedIn(s.top, topOf(func(yield func(string) bool) {
		for p := range s.files {
			if rel, in := under(s.Root, p); in && !yield(rel) {
				return
			}
		}
	}))
}

// topOf lists what is at the top of an archive with these files, hidden ones aside.
func topOf(paths func(yield func(string) bool)) []string {
	top := map[string]bool{}
	for p := range paths {
		first, _, isDir := strings.Cut(p, "/")
		if isDir {
			first += "/"
		}
		if first[0] != '.' && first != macResources+"/" {
			top[first] = true
		}
	}
	return slices.Sorted(maps.Keys(top))
}

// wrapper is the one directory that all is in, or "".
func wrapper(top []string) string {
	if len(top) != 1 {
		return ""
	}
	dir, ok := strings.CutSuffix(top[0], "/")
	if !ok {
		return ""
	}
	return dir
}

// lookedIn says where something was looked for, and what is there instead: within is at the top of the tree.
func lookedIn(top, within []string) string {
	looked := "at the top of the archive"
	if w := wrapper(top); w != "" {
		looked += " and in " + w + "/"
	}
	const shown = 8
	found := "nothing but hidden files"
	if len(within) > 0 {
		found = strings.Join(within[:min(len(within), shown)], ", ")
	}
	if len(within) > shown {
		found += fmt.Sprintf(" and %d more", len(within)-shown)
	}
	return looked + ", which holds " + found
}

// outputRoot finds the directory that a site's output is in: in the tree, or else at the archive's top.
func outputRoot(output, root string, has func(path string) bool) (string, error) {
	clean := path.Clean(output)
	if clean != "." && checkName(clean) != nil || path.IsAbs(output) {
		return "", errs.New(errs.Invalid, "build output is %+q", output).WithField("build.output").
			WithHint("give the path of a directory in the tree, such as dist")
	}
	for _, dir := range []string{path.Join(root, clean), clean} {
		if dir == "." {
			dir = ""
		}
		if hasIndex(dir, has) {
			return dir, nil
		}
	}
	return "", errs.New(errs.NoIndex, "no %s in the output directory: looked for %s", indexFile, path.Join(clean, indexFile)).
		WithField("build.output").WithHint("build the site before you deploy it, and name the directory that has %s", indexFile)
}

// isProjectFile reports whether a path in the archive is a file of settings of the tree, which is not for the site's
// users to see.
func isProjectFile(p, root string) bool {
	rel, ok := under(root, p)
	return ok && (rel == ProjectFile || strings.HasPrefix(rel, "kontiki.") && strings.HasSuffix(rel, ".yaml") && !strings.Contains(rel, "/"))
}
