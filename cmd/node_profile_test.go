package cmd

import (
	"os"
	"path/filepath"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestNodeProfile(t *testing.T) {
	k, file := &fakeCluster{t: t}, filepath.Join(t.TempDir(), "out.pprof")
	k.run(cli.ExitOK, "node profile n2 --for 3s -o "+file, "go tool pprof -top "+file)
	if got, err := os.ReadFile(file); string(got) != "kind=cpu&seconds=3" {
		t.Errorf("the file has %q: %v", got, err)
	}
	k.run(cli.ExitUsage, "node profile n2 --kind trace", `unknown profile kind "trace"`, "cpu, heap, allocs, goroutine")
	k.run(cli.ExitUsage, "node profile n2 --for 1h", "invalid profile duration 1h0m0s")
}
