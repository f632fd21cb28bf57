// Package systemtest runs clusters of real processes on loopback, injects faults into them, and checks that users notice nothing.
//
// Most tests take these steps:
//
//   - startCluster runs nodes and waits until they are ready (cluster_test.go, node_test.go).
//   - probe has users ask for a project's page all the time (prober_test.go).
//   - A node is killed, stopped or paused at any moment (node_test.go) or at a fault point in its code (faults_test.go).
//     Others damage files, disks, containers, engines and databases; docs/DEVELOPMENT-WORKFLOW.md lists which test does what.
//   - prober.check fails the test for each failed request. awaitSettled waits until the cluster is as its state says, with
//     nothing left over (settled_test.go).
//
// A testbed (testbed_test.go) does all four for scenarios (scenarios_test.go), each of which runs once for every fault point.
//
// Every test has its own cluster, directory and ports. Waits end when their condition holds; only a defect exceeds their
// deadlines. Processes end with their test, and the kernel ends them when the test is killed. A test that fails shows the
// nodes' logs.
//
// KONTIKI_BINARY names a binary to test instead of one that is built from the source code. With KONTIKI_FAULTS=all nodes are
// killed at every fault point, which takes half an hour; without, at a sample of them.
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
)

var (
	dirMu   sync.Mutex
	runDirs []*scratch.Dir
	atEnd   []func() // what ends after all tests, in this order
)

func TestMain(m *testing.M) {
	code := m.Run()
	for _, end := range atEnd {
		end()
	}
	for _, dir := range runDirs {
		_ = dir.Remove() // the exit code is that of the tests
	}
	os.Exit(code)
}

// runDir gives a directory that is removed when all tests are over, not when this one is: a file system may be slow to
// make files for minutes after many were deleted, which would be measured in the tests that follow.
func runDir(t testing.TB) string {
	t.Helper()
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

// binary builds kontiki, once per run, and gives its path.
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

// slack is how many times longer a wait may take than it says: those are the times of a machine that does nothing else.
const slack = 5

// await asks again and again until there is no error; the last one tells what is missing.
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
