package buildkit

import (
	"archive/tar"
	"errors"
	"io"
	"testing"
	"time"
)

func TestSessionKeyChangesWhenBuildKitWouldMissAChange(t *testing.T) {
	var keys sessionKeys
	previous := ""
	for _, step := range []struct {
		name, scope, content string
		time, dirMode        int64
		reused               bool
	}{
		{"first build", "shop", "one", 1, 0o755, false},
		{"no change", "shop", "one", 1, 0o755, true},
		{"new time", "shop", "two", 2, 0o755, true},
		{"new size", "shop", "three", 2, 0o755, true},
		{"size and time of an earlier build", "shop", "six", 1, 0o755, false},
		{"size and time of the last build", "shop", "ten", 1, 0o755, false},
		{"another scope", "blog", "ten", 1, 0o755, false},
		{"new directory mode", "blog", "ten", 3, 0o700, false},
	} {
		tree, err := readContext(t.TempDir(), func(w io.Writer) error {
			out := tar.NewWriter(w)
			dir := out.WriteHeader(&tar.Header{Name: "app/", Mode: step.dirMode, ModTime: time.Unix(step.time, 0)})
			header := out.WriteHeader(&tar.Header{Name: "app/version", Mode: 0o644, Size: int64(len(step.content)), ModTime: time.Unix(step.time, 0)})
			_, body := io.WriteString(out, step.content)
			return errors.Join(dir, header, body, out.Close())
		})
		if err != nil {
			t.Fatal(err)
		}
		key := keys.choose(step.scope, tree)
		if reused := key == previous; reused != step.reused {
			t.Errorf("%s: key reused = %t, want %t", step.name, reused, step.reused)
		}
		previous = key
		if err := tree.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
