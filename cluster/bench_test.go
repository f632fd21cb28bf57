//go:build bench

package cluster

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/base/loopback"
	"kontiki/pki"
	"kontiki/systemtest/released"
)

// benchGroup is three processes.
type benchGroup struct {
	t       *testing.T
	bare    bool
	program string // test binary that runs the nodes
	dir     string
	procs   map[string]*benchProc
}

type benchProc struct {
	spec benchSpec
	cmd  *exec.Cmd
	in   io.WriteCloser
	out  *bufio.Scanner
}

func startBench(t *testing.T, bare bool) *benchGroup {
	t.Helper()
	return startBenchOf(t, os.Args[0], bare)
}

// startReleasedBench starts the benchmark nodes of the first release, which accept the same commands.
func startReleasedBench(t *testing.T) *benchGroup {
	t.Helper()
	program := filepath.Join(t.TempDir(), "released")
	build := exec.Command("go", "test", "-c", "-tags", "bench", "-o", program, "./cluster")
	build.Dir = released.First.Source(t)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the nodes of %s: %v\n%s", released.First.Name, err, out)
	}
	return startBenchOf(t, program, false)
}

func startBenchOf(t *testing.T, program string, bare bool) *benchGroup {
	t.Helper()
	g := &benchGroup{t: t, bare: bare, program: program, dir: t.TempDir(), procs: map[string]*benchProc{}}
	t.Cleanup(g.stop)
	ca, err := pki.NewCA("bench")
	g.must(err)
	var servers []string
	for i := range 3 {
		addr, err := loopback.Address()
		g.must(err)
		spec := benchSpec{ID: fmt.Sprint("n", i+1), Addr: addr, Bare: bare}
		spec.Dir = filepath.Join(g.dir, spec.ID)
		bundle, err := ca.Issue(spec.ID, nil)
		g.must(err)
		g.must(bundle.Save(filepath.Join(spec.Dir, "tls")))
		servers = append(servers, spec.ID+"="+g.start(spec).Addr)
	}
	g.ask("n1", "servers "+strings.Join(servers, " "))
	for _, id := range []string{"n2", "n3"} {
		if !bare { // any later leader needs the list too
			g.until("it is a member", func() bool { return g.ask(id, "status").Members == 3 })
			g.ask(id, "servers "+strings.Join(servers, " "))
		}
	}
	g.until("three vote", func() bool { s := g.ask("n3", "status"); return s.Leader != "" && s.Members == 3 })
	return g
}

func (g *benchGroup) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *benchGroup) start(spec benchSpec) benchReply {
	g.t.Helper()
	text, err := json.Marshal(spec)
	g.must(err)
	cmd := exec.Command(g.program)
	cmd.Env = append(os.Environ(), benchEnv+"="+string(text))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	g.must(err)
	out, err := cmd.StdoutPipe()
	g.must(err)
	g.must(cmd.Start())
	p := &benchProc{spec: spec, cmd: cmd, in: in, out: bufio.NewScanner(out)}
	g.procs[spec.ID] = p
	r := g.reply(p)
	p.spec.Addr = r.Addr
	return r
}

func (g *benchGroup) reply(p *benchProc) (r benchReply) {
	g.t.Helper()
	for p.out.Scan() {
		if text, ok := strings.CutPrefix(p.out.Text(), "="); ok {
			g.must(json.Unmarshal([]byte(text), &r))
			if r.Error != "" {
				g.t.Fatal(r.Error)
			}
			return r
		}
	}
	g.t.Fatalf("%s has ended: %v", p.spec.ID, p.out.Err())
	return r
}

func (g *benchGroup) ask(id, order string) benchReply {
	g.t.Helper()
	p := g.procs[id]
	_, err := fmt.Fprintln(p.in, order)
	g.must(err)
	return g.reply(p)
}

func (g *benchGroup) kill(id string) time.Time {
	p := g.procs[id]
	at := time.Now()
	g.must(p.cmd.Process.Kill())
	_ = p.cmd.Wait() // killed, as expected
	delete(g.procs, id)
	return at
}

func (g *benchGroup) stop() {
	for id := range g.procs {
		g.kill(id)
	}
}

func (g *benchGroup) until(what string, done func() bool) {
	g.t.Helper()
	for limit := time.Now().Add(patience); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(limit) {
			g.t.Fatalf("never: %s", what)
		}
	}
}

func (g *benchGroup) leader() string {
	leader := ""
	g.until("one leads", func() bool {
		votes := map[string]int{}
		for id := range g.procs {
			votes[g.ask(id, "status").Leader]++
		}
		for id, n := range votes {
			if g.procs[id] != nil && n >= 2 {
				leader = id
			}
		}
		return g.procs[leader] != nil && votes[leader] >= 2
	})
	return leader
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// syncRate measures how many 4 KiB writes can be synced per second, the minimum work for a log.
func syncRate(t *testing.T) float64 {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "sync"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(1 << 20); err != nil {
		t.Fatal(err)
	}
	block, n, begin := make([]byte, 4096), 0, time.Now()
	for ; time.Since(begin) < time.Second; n++ {
		if _, err := f.WriteAt(block, int64(n%256)*4096); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Fdatasync(int(f.Fd())); err != nil {
			t.Fatal(err)
		}
	}
	return float64(n) / time.Since(begin).Seconds()
}

func TestBenchPropose(t *testing.T) {
	first, ours, bare := startReleasedBench(t), startBench(t, false), startBench(t, true)
	fmt.Printf("\nPropose, 300-byte commands, 3 processes, synced, in the leader's process; best of 3 rounds, %d cores\n", runtime.NumCPU())
	fmt.Printf("raw write+fdatasync of 4 KiB: %.0f/s\n", syncRate(t))
	fmt.Printf("%10s %14s %12s %12s %14s %12s %12s %8s %8s %8s\n", "proposers", "kontiki/s", "p50", "p99", "bare raft/s", "p50", "p99", "ratio", "target", released.First.Name)
	for _, c := range []struct {
		proposers int
		target    float64
	}{{1, 0.95}, {64, 1.7}, {256, 2.8}} {
		var best [3]benchReply
		rate := func(r benchReply) float64 { return float64(r.Count) / max(r.Seconds, 1e-9) }
		for range 3 {
			for i, g := range []*benchGroup{ours, bare, first} {
				r := g.ask(g.leader(), fmt.Sprintf("load %d 2000", c.proposers))
				if rate(r) > rate(best[i]) {
					best[i] = r
				}
			}
		}
		ratio := rate(best[0]) / rate(best[1])
		fmt.Printf("%10d %14.0f %12s %12s %14.0f %12s %12s %7.2fx %7.2fx %7.2fx\n", c.proposers,
			rate(best[0]), round(best[0].P50), round(best[0].P99), rate(best[1]), round(best[1].P50), round(best[1].P99), ratio, c.target, rate(best[2])/rate(best[1]))
		if ratio < c.target {
			t.Errorf("%d proposers: %.2fx of bare raft, the target is %.2fx", c.proposers, ratio, c.target)
		}
	}
}

func round(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }

func TestBenchFailover(t *testing.T) {
	g := startBench(t, false)
	var took []time.Duration
	for range 20 {
		old := g.leader()
		spec := g.procs[old].spec
		others := []string{}
		for id := range g.procs {
			if id != old {
				others = append(others, id)
				g.ask(id, "write 8")
			}
		}
		began := time.Now().UnixNano()
		for _, id := range others {
			g.ask(id, fmt.Sprint("acked ", began))
		}
		at := g.kill(old)
		first := int64(0)
		for _, id := range others {
			if r := g.ask(id, fmt.Sprint("acked ", at.UnixNano())); first == 0 || r.AckedAt < first {
				first = r.AckedAt
			}
		}
		took = append(took, time.Duration(first-at.UnixNano()))
		for _, id := range others {
			g.ask(id, "stop")
		}
		g.start(spec)
		want := g.ask(others[0], "status").Applied
		g.until("it has caught up", func() bool { return g.ask(old, "status").Applied >= want })
	}
	slices.Sort(took)
	p50, p99 := took[len(took)/2], took[len(took)-1]
	fmt.Printf("\nLeader SIGKILL under write load → first acknowledged write begun after it, 20 trials\n")
	fmt.Printf("%12s %12s %12s\n%12s %12s %12s\n", "min", "p50", "p99", round(took[0]), round(p50), round(p99))
	if p50 > 400*time.Millisecond || p99 > 800*time.Millisecond {
		t.Errorf("the targets are p50 400ms, p99 800ms")
	}
}

func TestBenchNoFalseElection(t *testing.T) {
	g := startBench(t, false)
	leader := g.leader()
	before, idle := g.ask(leader, "status"), time.Now()
	time.Sleep(5 * time.Second)
	quiet := g.ask(leader, "status")
	fmt.Printf("\nAn idle leader takes %.1f %% of a core\n", 100*(quiet.CPU-before.CPU).Seconds()/time.Since(idle).Seconds())
	g.ask(leader, "write 8")
	stopBurning := burners(t, runtime.NumCPU())
	time.Sleep(60 * time.Second)
	stopBurning()
	writes := g.ask(leader, "stop").Count
	elections := uint64(0)
	for id := range g.procs {
		elections += g.ask(id, "status").Elections
	}
	after := g.ask(leader, "status")
	// A candidacy that fails the pre-vote causes no election: the leader and its term stay the same.
	fmt.Printf("60 s with %d cores busy and %d writes: term %d before, %d after; %d candidacies in all; slowest of the last writes to the log %s\n",
		runtime.NumCPU(), writes, before.Term, after.Term, elections, round(after.WriteSlow))
	if after.Term != before.Term || after.Leader != leader {
		t.Errorf("an election without need: term %d, then %d", before.Term, after.Term)
	}
}

// burners starts processes that keep cores busy.
func burners(t *testing.T, n int) (stop func()) {
	t.Helper()
	var all []*exec.Cmd
	for range n {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), benchEnv+`={"Burn":true}`)
		if _, err := cmd.StdinPipe(); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		all = append(all, cmd)
	}
	stop = func() {
		for _, cmd := range all {
			_ = cmd.Process.Kill() // it may have exited already
			_ = cmd.Wait()
		}
		all = nil
	}
	t.Cleanup(stop)
	return stop
}
