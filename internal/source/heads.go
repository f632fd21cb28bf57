package source

import (
	"bytes"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// largestHead is how much of such a file is looked at, in bytes.
const largestHead = 64 << 10

// headFiles are the files at the top of a tree that show whether a site has yet to be built.
var headFiles = []string{indexFile, "index.htm", packageFile}

const packageFile = "package.json"

// heads keeps the beginnings of these files, by their path in an archive: of its top, and of the first directory there, which is the
// only one when the tree is in it.
type heads struct {
	first string
	text  map[string]*bytes.Buffer
}

// wants reports whether the file is one of those.
func (h *heads) wants(name string) bool {
	dir, base := path.Split(name)
	if !slices.Contains(headFiles, base) || strings.Count(dir, "/") > 1 || strings.HasPrefix(dir, ".") || dir == macResources+"/" {
		return false
	}
	if h.first == "" {
		h.first = dir
	}
	return dir == "" || dir == h.first
}

// keep gives a reader that keeps what is read of such a file.
func (h *heads) keep(name string, r io.Reader) io.Reader {
	if !h.wants(name) {
		return r
	}
	if h.text == nil {
		h.text = map[string]*bytes.Buffer{}
	}
	to := &bytes.Buffer{}
	h.text[name] = to
	return io.TeeReader(r, beginning{to})
}

func (h *heads) of(name string) []byte {
	if to := h.text[name]; to != nil {
		return to.Bytes()
	}
	return nil
}

// beginning takes all and keeps the first part.
type beginning struct{ to *bytes.Buffer }

func (b beginning) Write(p []byte) (int, error) {
	b.to.Write(p[:min(len(p), largestHead-b.to.Len())])
	return len(p), nil
}

// SurveyFolder is LookThrough for the files of a folder, as List gives them. What cannot be read shows nothing.
func SurveyFolder(dir string, files []File) Survey {
	return surveyFiles(files, func(name string) []byte {
		in, err := os.Open(filepath.Join(dir, filepath.FromSlash(name)))
		if err != nil {
			return nil
		}
		defer in.Close()
		text, _ := io.ReadAll(io.LimitReader(in, largestHead))
		return text
	})
}

// surveyFiles surveys a folder of which read gives the beginnings of a few files.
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
