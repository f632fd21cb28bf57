package source

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/go-git/go-git/v5"
	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/storer"
	"github.com/go-git/go-git/v5/storage/filesystem"
)

// openLocal reads a repository on this node's disk in place, without copying or modifying it.
func (c *clone) openLocal(u gitURL, ref string) (*repo, error) {
	gitDir, err := localGitDir(u)
	if err != nil {
		return nil, err
	}
	c.progressf("reading %s on this node", u)
	s := c.openStorage(gitDir)
	adv, err := advertise(s)
	if err != nil {
		return nil, err
	}
	w, err := resolve(ref, adv)
	if err != nil {
		return nil, err
	}
	commit, err := commitIn(s, w)
	if errors.Is(err, plumbing.ErrObjectNotFound) {
		err = noSuchCommit(w.what)
	}
	if err != nil {
		return nil, err
	}
	c.progressf("resolved %s to commit %s", w.what, commit.Hash)
	r, err := repoAtCommit(u, s, commit)
	if err == nil && c.LFS {
		r.lfs = lfsLocal(filepath.Join(gitDir, "lfs", "objects"))
	}
	return r, err
}

// localGitDir returns the directory with the objects and refs of a repository, which may be bare.
func localGitDir(u gitURL) (string, error) {
	gitDir := u.path
	if info, err := os.Stat(filepath.Join(u.path, git.GitDirName)); err == nil && info.IsDir() {
		gitDir = filepath.Join(u.path, git.GitDirName)
	}
	if _, err := os.Stat(filepath.Join(gitDir, "HEAD")); err != nil {
		return "", notLocal(u, err)
	}
	return gitDir, nil
}

func notLocal(u gitURL, err error) error {
	why := "not a git repository"
	if errors.Is(err, fs.ErrPermission) {
		why = "the node has no permission to read the repository"
	} else if _, err := os.Stat(u.path); errors.Is(err, fs.ErrNotExist) {
		why = "the repository does not exist on the build node"
	}
	return gitFailed("%s: %s", u.path, why).WithField("git.url").
		WithHint("the repository must exist at this path on every node that runs builds, and must be readable by Kontiki")
}

// advertise lists a local repository's refs as a server would.
func advertise(s *filesystem.Storage) (*packp.AdvRefs, error) {
	adv := packp.NewAdvRefs()
	refs, err := s.IterReferences()
	if err != nil {
		return nil, err
	}
	err = refs.ForEach(func(ref *plumbing.Reference) error {
		if ref.Type() == plumbing.HashReference && strings.HasPrefix(ref.Name().String(), "refs/") {
			adv.References[ref.Name().String()] = ref.Hash()
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	head, err := storer.ResolveReference(s, plumbing.HEAD)
	if errors.Is(err, plumbing.ErrReferenceNotFound) {
		return adv, nil
	}
	if err != nil {
		return nil, err
	}
	h := head.Hash()
	adv.Head = &h
	return adv, nil
}
