package contexts

import (
	"os"
	"os/user"
	"path/filepath"
	"syscall"
	"testing"
)

// With sudo -E, root writes to the calling user's home directory, and that user must be able to read the files.
func TestFilesCreatedUnderSudoBelongToTheUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Log("not running as root: ownership changes are not tested")
		return
	}
	home := t.TempDir()
	u := &user.User{Username: "nobody", Uid: "65534", Gid: "65534", HomeDir: home}
	for _, tt := range []struct {
		env   map[string]string
		owner map[string]uint32 // expected owner of each path
	}{
		{map[string]string{"HOME": home}, map[string]uint32{home: 0, home + "/.config": 65534, home + "/.config/kontiki": 65534, home + "/.config/kontiki/context.yaml": 65534}},
		{map[string]string{"KONTIKI_CONTEXT": home + "/.config/other.yaml"}, map[string]uint32{home + "/.config/other.yaml": 65534}},
		{map[string]string{"HOME": filepath.Join(home, "..", "root")}, map[string]uint32{filepath.Join(home, "..", "root", ".config"): 0}},
	} {
		s := Store{Getenv: func(key string) string { return tt.env[key] }}
		if file, err := s.create(u, Context{Servers: []string{"https://127.0.0.1:1"}}); err != nil || file == "" {
			t.Fatalf("%v: stored %q, %v", tt.env, file, err)
		}
		for file, want := range tt.owner {
			info, err := os.Stat(file)
			if err != nil {
				t.Fatal(err)
			}
			if stat, ok := info.Sys().(*syscall.Stat_t); !ok || stat.Uid != want {
				t.Errorf("%s belongs to %d, not to %d", file, stat.Uid, want)
			}
		}
	}
}
