package static

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// marksDir has a file for each release with a mark of each file's content, which its ETag is, and its time: equal on every node,
// and for a file that the next release has unchanged.
const marksDir = "marks"

// markSize is how many characters of a file's SHA-256 in hex tell it from others.
const markSize = 24

func marksFile(project, deployment string) string {
	return filepath.Join(project, marksDir, deployment)
}

// writeMarks says what the files of a release that is whole hold. Without that their ETags are the release's own.
func (s *Sites) writeMarks(want release) {
	var text bytes.Buffer
	for _, f := range want.manifest.Files {
		text.WriteString(f.SHA256[:markSize])
		if f.Time != 0 {
			fmt.Fprintf(&text, ",%d", f.Time)
		}
		fmt.Fprintf(&text, " %s\n", f.Path)
	}
	file := marksFile(s.project(want.project), want.deployment)
	if was, err := os.ReadFile(file); err == nil && bytes.Equal(was, text.Bytes()) {
		return
	}
	if err := replace(file, text.Bytes()); err != nil {
		slog.Warn("the checksums of a release's files cannot be stored", "project", want.project, "deployment", want.deployment, "error", err)
	}
}

// mark is what is known of a file's content.
type mark struct {
	tag  string    // "" when it is not known
	time time.Time // of the last change, zero when it is not known
}

// listing is what is known of all files of a release.
type listing struct {
	marks  map[string]mark // by path
	builds builds
}

func (o *openRoot) mark(name string) mark {
	if l := o.listing(); l != nil {
		return l.marks[name]
	}
	return mark{}
}

// hashed reports whether the file's name has a hash of its content.
func (o *openRoot) hashed(name string) bool {
	l := o.listing()
	return l != nil && l.builds.hashed(name)
}

// listing gives nil when nobody has written down what the release has.
func (o *openRoot) listing() *listing {
	if l := o.listed.Load(); l != nil {
		return l
	}
	o.reading.Lock()
	defer o.reading.Unlock()
	if l := o.listed.Load(); l != nil {
		return l
	}
	text, err := os.ReadFile(marksFile(filepath.Dir(filepath.Dir(o.path)), filepath.Base(o.path)))
	if err != nil {
		return nil
	}
	l := &listing{marks: map[string]mark{}}
	for line := range strings.Lines(string(text)) {
		if known, path, ok := strings.Cut(strings.TrimSuffix(line, "\n"), " "); ok {
			l.marks[path] = parseMark(known)
		}
	}
	l.builds = buildsOf(l.marks)
	o.listed.Store(l)
	return l
}

func parseMark(text string) mark {
	tag, at, _ := strings.Cut(text, ",")
	m := mark{tag: tag}
	if seconds, err := strconv.ParseInt(at, 10, 64); err == nil {
		m.time = time.Unix(seconds, 0)
	}
	return m
}
