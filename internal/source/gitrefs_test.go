package source

import (
	"strings"
	"testing"
)

// Anyone who can push a branch can name it after a commit. Deploying by that SHA must still get the commit.
func TestAFullSHAIsThatCommitWhateverBranchesAreCalled(t *testing.T) {
	s := newGitServer(t)
	r := s.repo(t, "x")
	old := r.commit(map[string]string{"index.html": "good"})
	evil := r.commit(map[string]string{"index.html": "evil"})
	runGit(t, r.dir, "update-ref", "refs/heads/"+old, evil)
	runGit(t, r.dir, "update-ref", "refs/tags/"+old, evil)
	for _, req := range []CloneRequest{s.request(t, "x", old), s.request(t, "x", strings.ToUpper(old)), {URL: r.dir, Ref: old, Rules: GitRules{Local: true}, Dir: t.TempDir()}} {
		if files, commit := cloned(t, req); commit != old || files["index.html"] != "good" {
			t.Errorf("%s at %s: got %s with %v", req.URL, req.Ref, commit, files)
		}
	}
	if _, commit := cloned(t, s.request(t, "x", "refs/heads/"+old)); commit != evil {
		t.Errorf("the branch by its full name is %s", commit)
	}
}
