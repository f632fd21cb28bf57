// Package systemtest runs clusters of real processes on loopback, injects faults into them, and checks that users are
// not affected.
//
// Most tests follow these steps.
//
// First, startCluster starts nodes and waits until they are ready (cluster_test.go, node_test.go), and probe starts
// users that continuously request a project's page (prober_test.go).
//
// Next, a node is killed, stopped or paused, either at an arbitrary time (node_test.go) or at a fault point
// (faults_test.go). Other tests damage files, disks, containers, engines and databases; docs/DEVELOPMENT-WORKFLOW.md
// lists them.
//
// Finally, prober.check reports each failed request, and awaitSettled waits until the cluster matches its desired state
// with no leftovers (settled_test.go).
//
// A testbed (testbed_test.go) runs these steps for scenarios (scenarios_test.go), once for every fault point.
//
// Every test has its own cluster, directory and ports. Waits return as soon as their condition holds, and time out only
// because of a bug. Processes exit with their test, or are killed by the kernel if the test is killed. A failing test
// prints the nodes' logs.
//
// Set KONTIKI_BINARY to test an existing binary instead of building one. With KONTIKI_FAULTS=all, nodes are killed at
// every fault point, which takes over an hour on two cores; otherwise a sample is used.
package systemtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"kontiki/internal/base/scratch"
	"kontiki/internal/base/testtier"
)

var (
	dirMu   sync.Mutex
	runDirs []*scratch.Dir
	atEnd   []func() // cleanups that run in order after all tests
)

func TestMain(m *testing.M) {
	code := m.Run()
	for _, end := range atEnd {
		end()
	}
	for _, dir := range runDirs {
		_ = dir.Remove() // the tests determine the exit code
	}
	os.Exit(code)
}

// runDir returns a directory that is removed after all tests, not after this one. Deleting many files can slow down
// file creation for minutes, which would distort later measurements.
func runDir(t testing.TB) string {
	t.Helper()
	testtier.Slow(t)
	dir, err := newRunDir()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func newRunDir() (string, error) {
	dir, err := scratch.New(os.TempDir(), "kontiki-systemtests-", nil)
	if err != nil {
		return "", err
	}
	dirMu.Lock()
	defer dirMu.Unlock()
	runDirs = append(runDirs, dir)
	return dir.Path, nil
}

// binary builds kontiki once per run and returns its path.
var binary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("KONTIKI_BINARY"); path != "" {
		return path, nil
	}
	dir, err := newRunDir()
	if err != nil {
		return "", fmt.Errorf("make a folder for the binary: %w", err)
	}
	path := filepath.Join(dir, "kontiki")
	build := exec.Command("go", "build", "-o", path, "kontiki/cmd/kontiki")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build kontiki: %w\n%s", err, out)
	}
	return path, nil
})

// slack multiplies every timeout. Timeouts are written for an idle machine.
const slack = 5

// await polls check until it returns nil. On timeout, it fails the test with the last error.
func await(t testing.TB, what string, within time.Duration, check func() error) {
	t.Helper()
	deadline := time.NewTimer(slack * within)
	defer deadline.Stop()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-deadline.C:
			t.Fatalf("%s: not within %s: %v", what, within, err)
		}
	}
}
