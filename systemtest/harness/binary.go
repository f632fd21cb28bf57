package harness

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
)

// Binary returns the path of the static kontiki binary under test.
var Binary = sync.OnceValues(build)

// build returns the binary that KONTIKI_BINARY names, or else builds kontiki. All packages build to one file
// in the user's cache, which go build relinks only if the source has changed. Each process runs its own link or copy of
// that file, so that a build in another checkout cannot replace it.
func build() (string, error) {
	if path := os.Getenv("KONTIKI_BINARY"); path != "" {
		return path, nil
	}
	cache, err := os.UserCacheDir()
	cache = filepath.Join(cache, "kontiki-systemtest")
	if err := cmp.Or(err, os.MkdirAll(cache, 0o755)); err != nil {
		return "", fmt.Errorf("create a cache for the binary: %w", err)
	}
	cached := filepath.Join(cache, "kontiki")
	lock, err := os.Create(cached + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	cmd := exec.Command("go", "build", "-o", cached, "kontiki/cmd/kontiki")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build kontiki: %w\n%s", err, out)
	}
	dir, err := NewRunDir()
	if err != nil {
		return "", fmt.Errorf("create a directory for the binary: %w", err)
	}
	path := filepath.Join(dir, "kontiki")
	if os.Link(cached, path) != nil {
		// A child process copies it: a file that this process had open for writing could fail to run with ETXTBSY.
		if out, err := exec.Command("cp", cached, path).CombinedOutput(); err != nil {
			return "", fmt.Errorf("copy kontiki: %w\n%s", err, out)
		}
	}
	return path, nil
}
