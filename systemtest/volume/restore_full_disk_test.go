//go:build faults

package volume

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/systemtest/harness"
)

// Wherever a restore runs out of disk space, it reports that and leaves nothing that blocks the next attempt.
func TestARestoreOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	n := &harness.Node{Name: "n1", Dir: dir, Ports: harness.FreePorts(t)}
	t.Cleanup(func() { n.End(t) })
	d := harness.NewDisk(t, n.Data(), func() { n.End(t) })
	args := append([]string{"restore", "../../node/testdata/format-1.age", "--identity-file", "../../node/testdata/format-1.key"}, n.Flags()...)
	for _, size := range []int64{16 << 10, 128 << 10, 4 << 20, harness.Spare, harness.Spare + 64<<10} {
		d.LeaveFree(t, size)
		out, err := n.Command(t, args...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "free") && !strings.Contains(string(out), "no space") || !strings.Contains(string(out), "next: ") || strings.Contains(string(out), "goroutine") {
			t.Errorf("with %d bytes it says %v: %s", size, err, out)
		}
		if left, err := os.ReadDir(n.Data()); err != nil || len(left) > 0 {
			t.Errorf("with %d bytes it leaves %v: %v", size, left, err)
		}
	}
	d.MakeRoom(t)
	n.Run(t, args...)
	if _, err := os.Stat(filepath.Join(n.Data(), "identity.json")); err != nil {
		t.Error(err)
	}
}
