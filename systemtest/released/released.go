// Package released builds the released versions of Kontiki from the repository's history, for tests that compare this version
// with them or mix versions in one cluster.
//
// Each program is built once and kept in the user's cache directory. Concurrent test processes share one build. It uses the current
// Go toolchain, unless KONTIKI_RELEASED_GOROOT names the directory of another.
package released

import (
	"bytes"
	"crypto/sha256"
	_ "embed" // embeds the source of the replay program
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"kontiki/internal/base/buildinfo"
	"kontiki/internal/base/testtier"
)

// Version is a released version. Its clusters, scripts, project files and Go programs must keep working.
type Version struct {
	Name   string
	Commit string
	Level  int // the highest fsm.Level that it supports
}

// The released versions.
var (
	First  = release("0.1.0", 1)
	Second = release("0.2.0", 7)
	Third  = release("0.3.0", 8)
	All    = []Version{First, Second, Third}
)

func release(name string, level int) Version {
	return Version{Name: name, Commit: buildinfo.Commits[name], Level: level}
}

//go:embed replay/main.go
var replaySource []byte

// Binary returns the path of the version's kontiki binary.
func (v Version) Binary(t testing.TB) string {
	t.Helper()
	return v.cached(t, "kontiki", func(tree string) error {
		return compile(tree, "make", "build", "VERSION="+v.Commit)
	}, "bin/kontiki")
}

// replayer returns the path of replay/main.go, built with the released version's state machine.
func (v Version) replayer(t testing.TB) string {
	t.Helper()
	sum := sha256.Sum256(replaySource)
	return v.cached(t, "replay-"+hex.EncodeToString(sum[:6]), func(tree string) error {
		if err := os.MkdirAll(filepath.Join(tree, "replay"), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(tree, "replay", "main.go"), replaySource, 0o600); err != nil {
			return err
		}
		return compile(tree, "go", "build", "-trimpath", "-o", "bin/replay", "./replay")
	}, "bin/replay")
}

// Source returns a directory with the version's source tree, which the caller must not modify. Its path is the same in every
// run, so the Go build cache applies to it.
func (v Version) Source(t testing.TB) string {
	t.Helper()
	return v.cached(t, "source", func(string) error { return nil }, "")
}

// File returns a file of the version's source tree.
func (v Version) File(t testing.TB, name string) []byte {
	t.Helper()
	testtier.Slow(t)
	root, err := v.repository()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("git", "show", v.Commit+":"+name)
	cmd.Dir = root
	b, err := cmd.Output()
	if err != nil {
		t.Fatalf("read %s of commit %s: %v", name, v.Commit, err)
	}
	return b
}

// cached returns the path of a file or directory in the cache. If it is missing, cached calls build in a copy of the
// version's source tree. The parameter made is the relative path at which build leaves its output.
func (v Version) cached(t testing.TB, name string, build func(tree string) error, made string) string {
	t.Helper()
	testtier.Slow(t)
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatalf("find a folder for the released kontiki: %v", err)
	}
	dir := filepath.Join(cache, "kontiki-released", v.Commit+"-"+runtime.GOARCH+"-"+toolchain(t))
	path := filepath.Join(dir, name)
	unlock, err := lock(dir)
	if err != nil {
		t.Fatalf("lock %s: %v", dir, err)
	}
	defer unlock()
	if _, err := os.Stat(path); err == nil {
		return path
	}
	tree, err := os.MkdirTemp(dir, "tree-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(tree)
	if err := v.extract(tree); err != nil {
		t.Fatal(err)
	}
	if err := build(tree); err != nil {
		t.Fatalf("build commit %s: %v", v.Commit, err)
	}
	if err := os.Rename(filepath.Join(tree, made), path); err != nil {
		t.Fatal(err)
	}
	return path
}

var goRoot = os.Getenv("KONTIKI_RELEASED_GOROOT")

// toolchain returns the Go version that builds the released programs.
func toolchain(t testing.TB) string {
	t.Helper()
	if goRoot == "" {
		return runtime.Version()
	}
	text, err := os.ReadFile(filepath.Join(goRoot, "VERSION"))
	if err != nil {
		t.Fatalf("KONTIKI_RELEASED_GOROOT must name a Go installation: %v", err)
	}
	version, _, _ := strings.Cut(string(text), "\n")
	return version
}

// compile is like run, with that toolchain.
func compile(dir string, command ...string) error {
	if goRoot != "" {
		command = append([]string{"GOROOT=" + goRoot, "PATH=" + filepath.Join(goRoot, "bin") + ":" + os.Getenv("PATH")}, command...)
	}
	return run(dir, "env", command...)
}

// lock creates a directory and locks it against other processes until unlock is called.
func lock(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { _ = f.Close() }, nil // releases the lock
}

// repository returns the root of this repository, and an error if its history lacks the version's commit.
func (v Version) repository() (root string, err error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find this repository: %w", err)
	}
	root = filepath.Dir(strings.TrimSpace(string(out)))
	if err := run(root, "git", "cat-file", "-e", v.Commit+"^{commit}"); err != nil {
		return "", fmt.Errorf("commit %s, which this test compares with, is not in the history of %s: "+
			"clone the whole repository, or run `git fetch --unshallow` in a shallow clone (%w)", v.Commit, root, err)
	}
	return root, nil
}

// extract copies the released tree out of this repository's history.
func (v Version) extract(tree string) error {
	root, err := v.repository()
	if err != nil {
		return err
	}
	archive := filepath.Join(tree, "tree.tar")
	if err := run(root, "git", "archive", "--output", archive, v.Commit); err != nil {
		return err
	}
	return errors.Join(run(tree, "tar", "-xf", archive), os.Remove(archive))
}

// run runs a program in a directory. The error includes its output.
func run(dir, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}
