package harness

import (
	"math/rand/v2"
	"os"
	"strconv"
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

// Main runs the tests of a package, and then removes what they share. Every package calls it from TestMain.
func Main(m *testing.M) {
	code := m.Run()
	for _, end := range atEnd {
		end()
	}
	for _, dir := range runDirs {
		_ = dir.Remove() // the tests determine the exit code
	}
	os.Exit(code)
}

// RunDir returns a directory that is removed after all tests, not after this one. Deleting many files can slow down
// file creation for minutes, which would distort later measurements.
func RunDir(t testing.TB) string {
	t.Helper()
	testtier.Slow(t)
	dir, err := NewRunDir()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func NewRunDir() (string, error) {
	dir, err := scratch.New(os.TempDir(), "kontiki-systemtests-", nil)
	if err != nil {
		return "", err
	}
	dirMu.Lock()
	defer dirMu.Unlock()
	runDirs = append(runDirs, dir)
	return dir.Path, nil
}

// Slack multiplies every timeout. Timeouts are written for an idle machine.
const Slack = 5

// Await polls check until it returns nil. On timeout, it fails the test with the last error. A long wait polls less often, which
// leaves processor time for the cluster.
func Await(t testing.TB, what string, within time.Duration, check func() error) {
	t.Helper()
	deadline := time.NewTimer(Slack * within)
	defer deadline.Stop()
	for began := time.Now(); ; {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-time.After(min(max(time.Since(began)/50, 10*time.Millisecond), 50*time.Millisecond)):
		case <-deadline.C:
			t.Fatalf("%s: not within %s: %v", what, within, err)
		}
	}
}

// seedEnv holds the seed of an earlier run, whose random choices are then repeated.
const seedEnv = "KONTIKI_SEED"

func RandomSeed(t *testing.T) uint64 {
	seed := rand.Uint64()
	if s := os.Getenv(seedEnv); s != "" {
		var err error
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("%s: %v", seedEnv, err)
		}
	}
	t.Logf("again with %s=%d", seedEnv, seed)
	return seed
}

// FullRun reports whether tests run in full, as in make faults, instead of as a sample.
func FullRun() bool { return os.Getenv("KONTIKI_FAULTS") == "all" }
