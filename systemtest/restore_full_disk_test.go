//go:build faults

package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Wherever a restore runs out of disk space, it reports that and leaves nothing that blocks the next attempt.
func TestARestoreOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	n := &node{name: "n1", dir: dir, ports: freePorts(t)}
	t.Cleanup(func() { n.end(t) })
	d := newDisk(t, n.data(), func() { n.end(t) })
	args := append([]string{"restore", "../node/testdata/format-1.age", "--identity-file", "../node/testdata/format-1.key"}, n.flags()...)
	for _, size := range []int64{16 << 10, 128 << 10, 4 << 20, spare, spare + 64<<10} {
		d.leaveFree(t, size)
		out, err := n.command(t, args...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "free") && !strings.Contains(string(out), "no space") || !strings.Contains(string(out), "next: ") || strings.Contains(string(out), "goroutine") {
			t.Errorf("with %d bytes it says %v: %s", size, err, out)
		}
		if left, err := os.ReadDir(n.data()); err != nil || len(left) > 0 {
			t.Errorf("with %d bytes it leaves %v: %v", size, left, err)
		}
	}
	d.makeRoom(t)
	n.run(t, args...)
	if _, err := os.Stat(filepath.Join(n.data(), "identity.json")); err != nil {
		t.Error(err)
	}
}
