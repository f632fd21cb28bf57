package source

import (
	"bytes"
	"cmp"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
)

// maxHeadSize is the number of bytes read from each of the headFiles.
const maxHeadSize = 64 << 10

// headFiles are the files at the top of a tree that show whether a site still needs a build step.
var headFiles = []string{indexFile, "index.htm", packageFile}

const packageFile = "package.json"

// heads keeps the beginnings of the headFiles, by archive path. It covers the top of the archive and its first
// directory, which is the only candidate for the tree's root.
type heads struct {
	first string
	text  map[string]*bytes.Buffer
}

// wants reports whether the file's beginning should be kept.
func (h *heads) wants(name string) bool {
	dir, base := path.Split(name)
	if !slices.Contains(headFiles, base) || strings.Count(dir, "/") > 1 || strings.HasPrefix(dir, ".") || dir == macResources+"/" {
		return false
	}
	h.first = cmp.Or(h.first, dir)
	return dir == "" || dir == h.first
}

// keep wraps r to record the file's beginning, if it is wanted.
func (h *heads) keep(name string, r io.Reader) io.Reader {
	if !h.wants(name) {
		return r
	}
	if h.text == nil {
		h.text = map[string]*bytes.Buffer{}
	}
	to := &bytes.Buffer{}
	h.text[name] = to
	return io.TeeReader(r, prefixWriter{to})
}

func (h *heads) of(name string) []byte {
	if to := h.text[name]; to != nil {
		return to.Bytes()
	}
	return nil
}

// prefixWriter is a writer that keeps the first maxHeadSize bytes and discards the rest.
type prefixWriter struct{ to *bytes.Buffer }

func (b prefixWriter) Write(p []byte) (int, error) {
	b.to.Write(p[:min(len(p), maxHeadSize-b.to.Len())])
	return len(p), nil
}

// SurveyFolder is SurveyArchive for a folder's files as returned by List. Unreadable files are treated as empty.
func SurveyFolder(dir string, files []File) Survey {
	return surveyFiles(files, func(name string) []byte { return readHead(dir, name) })
}

// surveyFiles surveys a list of files. read returns the beginning of a file.
func surveyFiles(files []File, read func(name string) []byte) Survey {
	s := Survey{files: map[string]File{}}
	for _, f := range files {
		s.files[f.Path] = f
	}
	s.top = topOf(maps.Keys(s.files))
	s.Root = wrapper(s.top)
	for _, name := range headFiles {
		if name = path.Join(s.Root, name); s.has(name) {
			_, _ = io.Copy(io.Discard, s.heads.keep(name, bytes.NewReader(read(name))))
		}
	}
	return s
}
