//go:build linux

package supervisor

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// children starts processes and reaps every child, including orphans. It replaces os/exec, whose Wait would compete
// for their exit statuses.
type children struct {
	mu      sync.Mutex
	running map[int]*process
	server  atomic.Pointer[process]
}

type process struct {
	pid    int
	done   chan struct{}
	status syscall.WaitStatus // valid once done is closed
}

func adoptChildren() *children {
	c := &children{running: map[int]*process{}}
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // the first process of a container is one anyway
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	go func() {
		for range exits {
			c.reap()
		}
	}()
	return c
}

func (c *children) reap() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if err != syscall.EINTR && pid <= 0 {
			return
		}
		if p := c.running[pid]; p != nil {
			delete(c.running, pid)
			p.status = status
			close(p.done)
		}
	}
}

// start runs a program in its own process group.
func (c *children) start(argv, env []string, stdout, stderr *os.File) (*process, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pid, err := syscall.ForkExec(argv[0], argv, &syscall.ProcAttr{Dir: "/", Env: env, Files: []uintptr{0, stdout.Fd(), stderr.Fd()}, Sys: &syscall.SysProcAttr{Setpgid: true}})
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", argv[0], err)
	}
	c.running[pid] = &process{pid: pid, done: make(chan struct{})}
	return c.running[pid], nil
}

func (c *children) signalServer(sig syscall.Signal) {
	if p := c.server.Load(); p != nil {
		p.signal(sig)
	}
}

func (p *process) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *process) signal(sig syscall.Signal) {
	if !p.exited() {
		_ = syscall.Kill(p.pid, sig) // it has just exited
	}
}

// kill ends the process and its group, and waits for it.
func (p *process) kill() {
	_ = syscall.Kill(-p.pid, syscall.SIGKILL) // it has just exited
	<-p.done
}

// await reports whether the process exits within d.
func (p *process) await(d time.Duration) bool {
	select {
	case <-p.done:
		return true
	case <-time.After(d):
		return false
	}
}

// contextSwitches matches the counters in /proc/PID/status.
var contextSwitches = regexp.MustCompile(`ctxt_switches:\s*\d+`)

// activity returns a text that changes whenever the process reads, writes or is scheduled, as it is while it syncs files.
func (p *process) activity() string {
	dir := "/proc/" + strconv.Itoa(p.pid)
	transferred, _ := os.ReadFile(dir + "/io") // empty if the process is gone
	status, _ := os.ReadFile(dir + "/status")  // likewise
	return fmt.Sprintf("%s%s", transferred, contextSwitches.FindAll(status, -1))
}

func (p *process) outcome() string {
	if p.status.Signaled() {
		return "was terminated by " + unix.SignalName(p.status.Signal())
	}
	return "exited with code " + strconv.Itoa(p.status.ExitStatus())
}

var oomKillCount = regexp.MustCompile(`(?m)^oom_kill (\d+)`)

// oomKills returns how many of the container's processes the kernel has killed, or 0 if that is unknown.
func oomKills() uint64 {
	for _, name := range []string{"/sys/fs/cgroup/memory.events", "/sys/fs/cgroup/memory/memory.oom_control"} { // cgroup v2 and v1
		text, _ := os.ReadFile(name) // only one exists
		if found := oomKillCount.FindSubmatch(text); found != nil {
			return number(string(found[1]))
		}
	}
	return 0
}

// run runs a program in the C locale. It returns the beginning of its output, also after an error.
func (c *children) run(ctx context.Context, argv ...string) (string, error) {
	return c.runWatched(ctx, func(*process) {}, argv...)
}

// progressLine matches what pg_rewind prints every second, which would displace its error.
var progressLine = regexp.MustCompile(`^ *\d+/\d+ kB \(\d+%\) copied$`)

// runWatched is like run, and calls watch in a new goroutine once the program has started.
func (c *children) runWatched(ctx context.Context, watch func(*process), argv ...string) (string, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return "", err
	}
	defer r.Close()
	env := append([]string{"LC_ALL=C"}, withoutVariables(os.Environ(), "LC_ALL")...)
	p, err := c.start(argv, env, w, w)
	_ = w.Close() // nothing was written
	if err != nil {
		return "", err
	}
	defer context.AfterFunc(ctx, p.kill)()
	go watch(p)
	var out strings.Builder
	for lines := bufio.NewScanner(r); out.Len() < 64<<10 && lines.Scan(); { // the exit status says whether it worked
		if !progressLine.Match(lines.Bytes()) {
			out.WriteString(lines.Text() + "\n")
		}
	}
	_, _ = io.Copy(io.Discard, r)
	<-p.done
	text := strings.TrimSpace(out.String())
	if p.status != 0 {
		return text, fmt.Errorf("%s %s: %s", filepath.Base(argv[0]), p.outcome(), text[max(len(text)-400, 0):])
	}
	return text, nil
}

// killOrphans ends the processes that a server has left behind, and waits until they are gone. They have their own
// process groups, and could still write WAL or acknowledge it.
func killOrphans(dataDir string) {
	data, err := os.Stat(dataDir)
	for found := err == nil; found; {
		found = false
		for _, dir := range childrenOf(os.Getpid()) {
			if cwd, err := os.Stat(dir + "/cwd"); err == nil && os.SameFile(cwd, data) {
				pid, _ := strconv.Atoi(filepath.Base(dir)) // it is a number
				found = syscall.Kill(pid, syscall.SIGKILL) == nil || found
			}
		}
		if found {
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// childrenOf returns the directories in /proc of a process's children.
func childrenOf(parent int) (dirs []string) {
	stats, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, name := range stats {
		stat, _ := os.ReadFile(name) // empty if the process is gone
		if fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:])); len(fields) >= 2 && fields[1] == strconv.Itoa(parent) {
			dirs = append(dirs, filepath.Dir(name))
		}
	}
	return dirs
}

// recoveringTitle matches the title of PostgreSQL's startup process, and the name of its WAL segment without the timeline.
var recoveringTitle = regexp.MustCompile(`^postgres: .*startup +recovering [0-9A-F]{8}([0-9A-F]{16})\b`)

// replayedSegment returns a number that grows with each WAL segment that the server begins to replay. Unlike SQL, it is available
// before the data is consistent.
func (s *server) replayedSegment() uint64 {
	if time.Since(s.segmentAt) < time.Second {
		return s.segment
	}
	for _, dir := range childrenOf(s.pid) {
		title, _ := os.ReadFile(dir + "/cmdline") // empty if the process is gone
		if found := recoveringTitle.FindSubmatch(title); found != nil {
			segment, _ := strconv.ParseUint(string(found[1]), 16, 64) // it matched the pattern
			s.segment = max(s.segment, segment)
		}
	}
	s.segmentAt = time.Now()
	return s.segment
}
