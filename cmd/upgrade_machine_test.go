package cmd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kontiki/internal/upgrade"
)

// A node's data directory is resolved as its process resolves it, relative to that process's working directory.
func TestTheDataOfAProcess(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "node.yaml"), []byte("data: from-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		args, env []string
		want      string
	}{
		{[]string{"server", "--data", "d1"}, nil, "d1"}, {[]string{"--json", "server", "--data=d1", "--new-flag", "x"}, nil, "d1"},
		{[]string{"server", "--config", "node.yaml"}, nil, "from-file"}, {[]string{"server"}, []string{"KONTIKI_CONFIG=node.yaml"}, "from-file"},
		{[]string{"server"}, []string{"KONTIKI_DATA=d2"}, "d2"}, {[]string{"server"}, nil, ""},
	} {
		got, err := dataOf(upgrade.Process{Args: tt.args, Env: tt.env, Dir: dir})
		if want := filepath.Join(dir, tt.want); tt.want != "" && (err != nil || got != want) || tt.want == "" && err == nil {
			t.Errorf("%v %v: %q, %v", tt.args, tt.env, got, err)
		}
	}
}

func TestTheProgramInPATH(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	for path, mode := range map[string]os.FileMode{filepath.Join(first, "kontiki"): 0o644, filepath.Join(second, "kontiki"): 0o755} {
		if err := os.WriteFile(path, nil, mode); err != nil {
			t.Fatal(err)
		}
	}
	path := first + string(filepath.ListSeparator) + second
	if got := inPath("kontiki", path); got != filepath.Join(second, "kontiki") || inPath("kontiki", first) != "" || inPath("other", path) != "" {
		t.Errorf("it is %q", got)
	}
}

// A node that has joined but never started has no log that could be incompatible.
func TestWhetherANodeHasRunHere(t *testing.T) {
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
		if got := hasNode(dir); got != step.has {
			t.Errorf("with %q: %v", step.path, got)
		}
	}
}
