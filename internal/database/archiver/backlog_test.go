//go:build linux

package archiver

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestOnlyAFileThatKeepsWaitingIsAProblem(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	for _, name := range []string{"01.done", "02.ready", "03.ready"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b backlog
	for _, segment := range []string{"02", "03"} {
		for minute := range 7 {
			now = now.Add(time.Minute)
			if got := b.check(dir, now); strings.Contains(got, "archived "+segment) != (minute >= 5) || minute < 5 && got != "" {
				t.Errorf("after %s has waited for %d minutes: %q", segment, minute, got)
			}
		}
		if err := os.Rename(filepath.Join(dir, segment+".ready"), filepath.Join(dir, segment+".done")); err != nil {
			t.Fatal(err)
		}
	}
	for range 7 {
		if now = now.Add(time.Minute); b.check(dir, now) != "" {
			t.Error("the problem lasts after all files were archived")
		}
	}
}
