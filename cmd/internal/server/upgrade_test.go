package server

import (
	"os"
	"path/filepath"
	"testing"

	"kontiki/internal/upgrade"
)

// A node's data directory is resolved as its process resolves it, relative to that process's working directory.
func TestDataDirOfAProcess(t *testing.T) {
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
		got, err := dataDirOf(upgrade.Process{Args: tt.args, Env: tt.env, Dir: dir})
		if want := filepath.Join(dir, tt.want); tt.want != "" && (err != nil || got != want) || tt.want == "" && err == nil {
			t.Errorf("%v %v: %q, %v", tt.args, tt.env, got, err)
		}
	}
}
