package source

import (
	"path"
	"path/filepath"

	"github.com/go-git/go-git/v5"
)

// notInCheckout reports whether a clone of the folder's repository would lack a path: Git ignores it, and does not track it.
func (f *Folder) notInCheckout(name string, dir bool) bool {
	if !f.GitIgnored(name, dir) {
		return false
	}
	if f.tracked == nil && !f.temporary {
		f.tracked = trackedPaths(f.Root.Name())
	}
	return !f.tracked[name]
}

// trackedPaths returns the files below dir that are in Git's index, and their parents. It is empty if there is no readable index.
func trackedPaths(dir string) map[string]bool {
	tracked := map[string]bool{}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return tracked
	}
	repository, err := git.PlainOpenWithOptions(dir, &git.PlainOpenOptions{DetectDotGit: true, EnableDotGitCommonDir: true})
	if err != nil {
		return tracked
	}
	tree, err := repository.Worktree()
	if err != nil {
		return tracked
	}
	prefix, outside := filepath.Rel(tree.Filesystem.Root(), dir)
	index, err := repository.Storer.Index()
	if outside != nil || err != nil {
		return tracked
	}
	for _, entry := range index.Entries {
		for name, ok := inside(filepath.ToSlash(prefix), entry.Name); ok && !tracked[name]; name = path.Dir(name) {
			tracked[name] = true
		}
	}
	return tracked
}
