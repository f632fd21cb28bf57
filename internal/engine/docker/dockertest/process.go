package dockertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Processes returns the IDs of the processes with exactly these arguments, including those in containers.
func Processes(t testing.TB, args ...string) []string {
	t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, path := range all {
		if b, err := os.ReadFile(path); err == nil && string(b) == strings.Join(args, "\x00")+"\x00" { // the process may have exited
			found = append(found, filepath.Base(filepath.Dir(path)))
		}
	}
	return found
}
