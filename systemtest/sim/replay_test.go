package sim

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/cryptotest"
)

// A seed reproduces its run exactly. The simulation's decisions depend only on the seed and on virtual time. The
// remaining randomness comes from the Go runtime: goroutine scheduling, select cases, map iteration order, IDs and Raft
// timeouts. Each simulation therefore runs in its own process, in which the runtime is seeded too.

// playedIn is the environment variable that names the output directory of such a process.
const playedIn = "KONTIKI_SIM_PLAYED_IN"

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
	if dir := os.Getenv(playedIn); dir != "" {
		cryptotest.SetGlobalRandom(t, seed)
		takeNewThread()
		out, err := json.Marshal(simulation(t, seed))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "played"), out, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return played{}
	}
	t.Parallel()
	return runInChild(t, t.Name(), seed)
}

// takeNewThread locks the process's existing threads to idle goroutines. Each thread has its own random state, and it
// is not deterministic which of the initial threads runs the test. The next new thread is always the same.
func takeNewThread() {
	for range 16 {
		taken := make(chan struct{})
		go func() {
			runtime.LockOSThread()
			close(taken)
			select {}
		}()
		<-taken
	}
}

// runInChild runs the named test's simulation in a child process.
func runInChild(t *testing.T, name string, seed uint64) (p played) {
	t.Helper()
	dir, out := t.TempDir(), &strings.Builder{}
	why, err := runDeterministic(func() *exec.Cmd {
		cmd := exec.Command(os.Args[0], "-test.run=^"+strings.ReplaceAll(name, "/", "$/^")+"$", "-test.timeout=30m", fmt.Sprint("-seed=", seed),
			fmt.Sprint("-trace=", *trace))
		cmd.Env = append(os.Environ(), playedIn+"="+dir)
		if cmd.Stdout, cmd.Stderr = out, out; *trace {
			cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		}
		return cmd
	}, seed)
	if why != nil {
		t.Logf("another run of this seed may differ: %v", why)
	}
	if err != nil {
		test, _, _ := strings.Cut(name, "/")
		t.Fatalf("%v\n%s\nreplay it with: go test ./sim -run '^%s$' -seed %d -trace", err, out, test, seed)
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

// schedule returns only the story's lines about the fault schedule.
func (p played) schedule() (out []string) {
	for _, line := range p.Story {
		if _, line, ok := strings.Cut(line, "fault: "); ok {
			out = append(out, line)
		}
	}
	return out
}
