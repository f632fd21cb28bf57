package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/cryptotest"
)

// A seed reproduces its run exactly. The simulation's decisions depend only on the seed and on virtual time. The
// remaining randomness comes from the Go runtime: goroutine scheduling, select cases, map iteration order, IDs and Raft
// timeouts. Each simulation therefore runs in its own process, in which the runtime is seeded too.

// inChild is the environment variable that marks such a process. Its working directory is its own.
const inChild = "KONTIKI_SIM_CHILD"

// maxCPU is the number of seconds after which such a process is killed, because a busy loop stops virtual time.
const maxCPU = 120

// childLog writes to the file that such a process inherits for its log.
type childLog struct{}

func (childLog) Write(b []byte) (int, error) { return syscall.Write(3, b) }

// played is the result of a simulation.
type played struct {
	Tally map[string]int
	Story []string // events in order
	exact bool     // the whole run is reproducible; otherwise only the fault schedule is
}

// play runs a test's simulation of one seed in a child process and returns the result. The calling test must do nothing
// else in that process.
func play(t *testing.T, seed uint64, simulation func(t *testing.T, seed uint64) played) played {
	t.Helper()
	if os.Getenv(inChild) != "" {
		if err := errors.Join(startupDone(), syscall.Setrlimit(syscall.RLIMIT_CPU, &syscall.Rlimit{Cur: maxCPU, Max: maxCPU})); err != nil {
			t.Fatal(err)
		}
		useHugePages()
		cryptotest.SetGlobalRandom(t, seed)
		out, err := json.Marshal(simulation(t, seed))
		if err == nil {
			err = os.WriteFile("played", out, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return played{}
	}
	t.Parallel()
	return runInChild(t, t.Name(), seed)
}

// useHugePages prepares the heap of a process that never reuses memory, and would spend a quarter of its time on page faults.
func useHugePages() {
	_ = syscall.Madvise(make([]byte, 512<<20), syscall.MADV_HUGEPAGE) // it is only slower without them
	runtime.GC()
}

// runInChild runs the named test's simulation in a child process. The child's arguments and environment depend only on the test
// and the seed, and it always writes its log, because a single additional allocation can change the run.
func runInChild(t *testing.T, name string, seed uint64) (p played) {
	t.Helper()
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir, out, log := tempDir(t), &strings.Builder{}, os.Stderr
	if !*trace {
		if log, err = os.OpenFile(os.DevNull, os.O_WRONLY, 0); err != nil {
			t.Fatal(err)
		}
		defer log.Close()
	}
	why, err := runDeterministic(func() *exec.Cmd {
		return &exec.Cmd{Path: binary, Dir: dir, Env: []string{inChild + "=1", "GORACE=atexit_sleep_ms=0"}, Stdout: out, Stderr: out, ExtraFiles: []*os.File{log},
			Args: []string{"sim", "-test.v", "-test.run=^" + strings.ReplaceAll(name, "/", "$/^") + "$", fmt.Sprint("-seed=", seed)}}
	}, seed)
	if why != nil {
		t.Logf("another run of this seed may differ: %v", why)
	}
	if err != nil {
		test, _, _ := strings.Cut(name, "/")
		t.Fatalf("seed %d: %v\n%s\nreplay it with the same build flags: go test -trimpath ./systemtest/sim -run '^%s$' -seed %d -trace", seed, err, out, test, seed)
	}
	b, err := os.ReadFile(filepath.Join(dir, "played"))
	if err == nil {
		err = json.Unmarshal(b, &p)
	}
	if err != nil {
		t.Fatal(err)
	}
	p.exact = why == nil
	return p
}

// tempDir returns a directory that is in memory if possible, which makes the nodes' files much cheaper.
func tempDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "kontiki-sim")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // what remains is small
	return dir
}

// schedule returns only the story's lines about the fault schedule.
func (p played) schedule() (out []string) {
	for _, line := range p.Story {
		if _, line, ok := strings.Cut(line, "fault: "); ok {
			out = append(out, line)
		}
	}
	return out
}
