//go:build linux

package archiver

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/internal/database/spool"
)

func TestAServerThatLeavesAGroupStartsANewArchive(t *testing.T) {
	a := &Archiver{DataDir: t.TempDir(), Spool: spool.Spool{Dir: filepath.Join(t.TempDir(), "spool")}}
	if err := os.WriteFile(filepath.Join(a.DataDir, "PG_VERSION"), []byte("17\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(group string) string {
		if _, err := a.Settings(group); err != nil {
			t.Fatal(err)
		}
		return a.status.Archive
	}
	own := start("")
	if again := start(""); again != own {
		t.Fatalf("a restart changed the archive from %s to %s", own, again)
	}
	shared := start("group")
	for deadline := time.Now().Add(time.Minute); start("") == own; { // until the file system's clock ticks
		if start("group") != shared || time.Now().After(deadline) {
			t.Fatalf("the server continues its archive %s after a group, or the group's has changed from %s", own, shared)
		}
	}
}
