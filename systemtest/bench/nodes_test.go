//go:build bench

package bench

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kontiki/systemtest/harness"
)

// cpuTime returns the CPU time that a process has used.
func cpuTime(t testing.TB, pid int) time.Duration {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	user, err1 := strconv.Atoi(fields[11])
	system, err2 := strconv.Atoi(fields[12])
	if err1 != nil || err2 != nil {
		t.Fatalf("the times are %q and %q", fields[11], fields[12])
	}
	return time.Duration(user+system) * 10 * time.Millisecond // the kernel's USER_HZ is 100
}

func TestBenchIdleLeader(t *testing.T) {
	c := harness.StartCluster(t, 3, harness.Options{})
	pid := c.Leader(t).Cmd.Process.Pid
	time.Sleep(5 * time.Second) // let startup work finish
	before, began := cpuTime(t, pid), time.Now()
	time.Sleep(20 * time.Second)
	share := 100 * float64(cpuTime(t, pid)-before) / float64(time.Since(began))
	header("The leader of three idle nodes", "of a core", "target")
	row(fmt.Sprintf("%.1f %%", share), "2.0 %")
	if share > 2 {
		t.Errorf("an idle leader takes %.1f %% of a core, the target is 2 %%", share)
	}
}

// busy starts processes that keep the cores busy until the test ends.
func busy(t *testing.T, processes int) {
	t.Helper()
	for range processes {
		cmd := exec.Command("sh", "-c", "while :; do :; done")
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // an error is expected after the kill
		})
	}
}

// TestBenchStarved takes ten minutes; KONTIKI_STARVED=1m makes it shorter.
func TestBenchStarved(t *testing.T) {
	long := 10 * time.Minute
	if text := os.Getenv("KONTIKI_STARVED"); text != "" {
		var err error
		if long, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	runtime.LockOSThread() // the busy processes exit with the thread that started them
	c := harness.StartCluster(t, 3, harness.Options{})
	before, err := c.Client(t).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	busy(t, 4*runtime.NumCPU())
	time.Sleep(long)
	c.Leader(t)
	after, err := c.Client(t).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	changes := after.Term - before.Term
	header(fmt.Sprintf("Three nodes for %s beside %d busy processes on %d cores", long, 4*runtime.NumCPU(), runtime.NumCPU()), "changes of leader", "target")
	row(changes, 1)
	if changes > 1 {
		t.Errorf("%d changes of leader, the target is 1", changes)
	}
}

// TestBenchRestartAfterABurst kills each node in turn right after two thousand deployments.
func TestBenchRestartAfterABurst(t *testing.T) {
	const deployments, workers = 2000, 32
	c := harness.StartCluster(t, 3, harness.Options{})
	var next atomic.Int64
	done := make(chan error, workers)
	for w := range workers {
		cl := c.Client(t)
		go func() {
			for {
				i := next.Add(1)
				if i > deployments {
					done <- nil
					return
				}
				if _, err := deployToEnd(t, cl, fmt.Sprint("p", w), fmt.Sprint("v", i)); err != nil {
					done <- err
					return
				}
			}
		}()
	}
	for range workers {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	header(fmt.Sprintf("A node killed after %d deployments, from its start to ready", deployments), "node", "took", "target")
	for _, n := range c.Nodes {
		n.Kill(t)
		began := time.Now()
		n.Start(t)
		c.AwaitReady(t, n)
		took := time.Since(began)
		row(n.Name, took.Round(10*time.Millisecond), "5s")
		atMost(t, "a killed node's way to ready", took, 5*time.Second)
	}
}
