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
var Binary = sync.OnceValues(func() (string, error) { return build("KONTIKI_BINARY", "kontiki", "CGO_ENABLED=0") })

// build returns the binary that an environment variable names, or else builds kontiki. All packages build to one file
// in the user's cache, which go build relinks only if the source has changed. Each process runs its own link or copy of
// that file, so that a build in another checkout cannot replace it.
func build(variable, name, cgo string, flags ...string) (string, error) {
	if path := os.Getenv(variable); path != "" {
		return path, nil
	}
	cache, err := os.UserCacheDir()
	cache = filepath.Join(cache, "kontiki-systemtest")
	if err := cmp.Or(err, os.MkdirAll(cache, 0o755)); err != nil {
		return "", fmt.Errorf("create a cache for the binary: %w", err)
	}
	cached := filepath.Join(cache, name)
	lock, err := os.Create(cached + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	cmd := exec.Command("go", append(append([]string{"build", "-o", cached}, flags...), "kontiki/cmd/kontiki")...)
	cmd.Env = append(os.Environ(), cgo)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", name, err, out)
	}
	dir, err := NewRunDir()
	if err != nil {
		return "", fmt.Errorf("create a directory for the binary: %w", err)
	}
	path := filepath.Join(dir, "kontiki")
	if os.Link(cached, path) != nil {
		// A child process copies it: a file that this process had open for writing could fail to run with ETXTBSY.
		if out, err := exec.Command("cp", cached, path).CombinedOutput(); err != nil {
			return "", fmt.Errorf("copy %s: %w\n%s", name, err, out)
		}
	}
	return path, nil
}
