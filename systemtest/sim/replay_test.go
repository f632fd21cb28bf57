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

// A seed replays its run, goroutine by goroutine. Everything that the simulation decides comes of the seed and of virtual time. The
// rest is what the Go runtime throws dice for: which goroutine goes on first, which case of a select is taken, where the iteration
// of a map begins, IDs and Raft's timeouts. So each simulation has a process of its own, in which those dice fall as the seed says.

// playedIn names, for such a process, the folder for what it has to tell.
const playedIn = "KONTIKI_SIM_PLAYED_IN"

// played is what a simulation tells.
type played struct {
	Tally map[string]int
	Story []string // what happened, in its order
	exact bool     // every run of the seed tells the same; else its schedule of faults is the same
}

// play runs a test's simulation of one seed in a process of its own and gives what it tells. Tests that call it do nothing else
// in that process.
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
	return playApart(t, t.Name(), seed)
}

// takeNewThread leaves the threads that the process has had until now to goroutines which do nothing. Each thread has dice of its
// own, and which of the first ones goes on with the test is chance; the one that comes after all of them is always the same.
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

// playApart does so for the test of that name.
func playApart(t *testing.T, name string, seed uint64) (p played) {
	t.Helper()
	dir, out := t.TempDir(), &strings.Builder{}
	why, err := runWithDice(func() *exec.Cmd {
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

// schedule gives what the story says of the schedule of faults alone.
func (p played) schedule() (out []string) {
	for _, line := range p.Story {
		if _, line, ok := strings.Cut(line, "fault: "); ok {
			out = append(out, line)
		}
	}
	return out
}
