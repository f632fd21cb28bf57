package source

import (
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// minPointerSize is a lower bound for the size of an LFS pointer's three lines.
const minPointerSize = 100

func mayBePointer(size int64) bool { return size >= minPointerSize && size <= maxPointerSize }

// Pointers returns the files in a folder that are Git LFS pointers. It skips unreadable files.
func Pointers(dir string, files []File) (names []string) {
	for _, f := range files {
		if !mayBePointer(f.Size) {
			continue
		}
		at := filepath.Join(dir, filepath.FromSlash(f.Path))
		if info, err := os.Stat(at); err != nil || !info.Mode().IsRegular() {
			continue
		}
		in, err := os.Open(at)
		if err != nil {
			continue
		}
		b, err := io.ReadAll(io.LimitReader(in, maxPointerSize))
		_ = in.Close() // opened read-only
		if _, ok := readPointer(b); ok && err == nil {
			names = append(names, f.Path)
		}
	}
	return names
}

// Pointers returns the paths, relative to the tree's root, of the Git LFS pointers in an archive. If site is not nil,
// it returns the pointers that the site publishes. Otherwise it returns the pointers in the build context.
func (s Survey) Pointers(site *Manifest) (names []string) {
	published := map[string]bool{}
	if site != nil {
		for _, f := range site.Files {
			published[f.Path] = true
		}
	}
	rules := s.ignores.ignoreMatcher()
	for _, p := range s.pointers {
		name, ok := under(s.Root, p)
		if site != nil {
			rel, in := under(site.Root, p)
			ok = in && published[rel]
		} else {
			ok = ok && !rules.isIgnored(name, false)
		}
		if ok {
			names = append(names, strings.TrimPrefix(p, path.Clean(s.Root)+"/"))
		}
	}
	slices.Sort(names)
	return names
}

// PullPointers is the hint for LFS pointers in a folder or archive.
const PullPointers = "run `git lfs pull` before you deploy the folder"

// PointerWarning returns a warning that the named files are deployed as Git LFS pointers rather than with their actual
// content, or "" if names is empty. The last argument is a hint on how to fix this, such as PullPointers, and is
// appended to the warning.
func PointerWarning(names []string, instead string) string {
	const shown = 5
	if len(names) == 0 {
		return ""
	}
	what := "1 file is a Git LFS pointer"
	if len(names) > 1 {
		what = fmt.Sprintf("%d files are Git LFS pointers", len(names))
	}
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += ", …"
	}
	return fmt.Sprintf("%s, not the actual content: %s; %s", what, list, instead)
}
