package upgrade

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestLookPath(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	for path, mode := range map[string]os.FileMode{filepath.Join(first, "kontiki"): 0o644, filepath.Join(second, "kontiki"): 0o755} {
		if err := os.WriteFile(path, nil, mode); err != nil {
			t.Fatal(err)
		}
	}
	path := first + string(filepath.ListSeparator) + second
	if got := lookPath("kontiki", path); got != filepath.Join(second, "kontiki") || lookPath("kontiki", first) != "" || lookPath("other", path) != "" {
		t.Errorf("found %q", got)
	}
}

// A node that has joined but never started has no log that could be incompatible.
func TestHasRun(t *testing.T) {
	u := &Upgrader{Node: LocalNode{HasIdentity: func(dir string) bool { return Exists(filepath.Join(dir, "identity.json")) }}}
	dir := t.TempDir()
	for _, step := range []struct {
		path, text string
		has        bool
	}{{"", "", false}, {"identity.json", `{"cluster_id":"c1","node_id":"n1"}`, false}, {"raft/owner", "c1 n1", false}, {"raft/raft.db", "", true}} {
		if step.path != "" {
			path := filepath.Join(dir, step.path)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(step.text), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if got := u.hasRun(dir); got != step.has {
			t.Errorf("with %q: %v", step.path, got)
		}
	}
}
