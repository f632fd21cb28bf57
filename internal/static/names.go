package static

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"kontiki/internal/source"
)

// namesDir has a file for each release that says which files it has: so a server, which has no manifest, can tell a page that
// the site does not have from one that is missing here.
const namesDir = "names"

func namesFile(project, deployment string) string {
	return filepath.Join(project, namesDir, deployment)
}

// pathsOf sets each path between two times "//", which no path has in it: so "//a/" is in it when the file a is, or one below a.
func pathsOf(manifest source.Manifest) []byte {
	out := []byte("//")
	for _, f := range manifest.Files {
		out = append(append(out, f.Path...), "//"...)
	}
	return out
}

// describe writes down what servers go by beside a release's files.
func (s *Sites) describe(want release) {
	s.writeNames(want)
	s.writeMarks(want)
}

// writeNames says which files a release has that is whole. Without that every missing page is one that the site does not have, so
// what hinders it is no reason to be without the release.
func (s *Sites) writeNames(want release) {
	file, text := namesFile(s.project(want.project), want.deployment), pathsOf(want.manifest)
	if was, err := os.ReadFile(file); err == nil && bytes.Equal(was, text) {
		return
	}
	if err := replace(file, text); err != nil {
		slog.Warn("the list of a release's files cannot be stored", "project", want.project, "deployment", want.deployment, "error", err)
	}
}

func replace(file string, text []byte) error {
	temp := tempLink(file)
	err := ensureDir(filepath.Dir(file))
	if err == nil {
		err = os.WriteFile(temp, text, 0o644)
	}
	if err == nil {
		err = os.Chmod(temp, 0o644) // whatever the umask is: others serve from here
	}
	if err == nil {
		err = os.Rename(temp, file)
	}
	return err
}

// removeNames removes what describe wrote. It comes before the release's own removal, after which nobody would know of it any more.
func (s *Sites) removeNames(project, deployment string) error {
	names, marks := namesFile(s.project(project), deployment), marksFile(s.project(project), deployment)
	for _, f := range []string{names, tempLink(names), marks, tempLink(marks)} {
		if err := os.Remove(f); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			return fmt.Errorf("remove the names of a release's files: %w", err)
		}
	}
	return nil
}

// lacks reports whether the release has a file of the name, or one below it. It is asked about what is not here.
func (o *openRoot) lacks(name string) bool {
	names := o.names.Load()
	if names == nil {
		text, err := os.ReadFile(namesFile(filepath.Dir(filepath.Dir(o.path)), filepath.Base(o.path)))
		if err != nil {
			return false
		}
		names = new(string)
		*names = string(text)
		o.names.Store(names) // what has this name never has other files
	}
	return strings.Contains(*names, "//"+name+"/")
}
