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

// shortestPointer is less than what the three lines of a pointer come to.
const shortestPointer = 100

func mayBePointer(size int64) bool { return size >= shortestPointer && size <= largestPointer }

// Pointers names those of a folder's files that are Git LFS's notes of large files, in place of them. What cannot be read is none.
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
		b, err := io.ReadAll(io.LimitReader(in, largestPointer))
		_ = in.Close() // only read
		if _, ok := readPointer(b); ok && err == nil {
			names = append(names, f.Path)
		}
	}
	return names
}

// Pointers names the same of an archive, by their paths in the tree: of a site those that are in it, without one all that
// a build reads.
func (s Survey) Pointers(site *Manifest) (names []string) {
	published := map[string]bool{}
	if site != nil {
		for _, f := range site.Files {
			published[f.Path] = true
		}
	}
	rules := s.ignores.sieve()
	for _, p := range s.pointers {
		name, ok := under(s.Root, p)
		if site != nil {
			rel, in := under(site.Root, p)
			ok = in && published[rel]
		} else {
			ok = ok && !rules.leaveOut(name, false)
		}
		if ok {
			names = append(names, strings.TrimPrefix(p, path.Clean(s.Root)+"/"))
		}
	}
	slices.Sort(names)
	return names
}

// PullPointers is what to do about pointers in a folder or an archive.
const PullPointers = "get it with `git lfs pull` before you deploy the folder"

// AboutPointers says for people that files are deployed as pointers, and what to do: "" when there are none.
func AboutPointers(names []string, instead string) string {
	const shown = 5
	if len(names) == 0 {
		return ""
	}
	what := "1 file is a pointer"
	if len(names) > 1 {
		what = fmt.Sprintf("%d files are pointers", len(names))
	}
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += ", …"
	}
	return fmt.Sprintf("%s of Git LFS, without the content: %s; %s", what, list, instead)
}
