package harness

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/base/loopback"
	"kontiki/internal/engine/docker/dockertest"
)

// Ports are the addresses a node listens on, host:port.
type Ports struct{ ClusterAddr, APIAddr, IngressAddr, TLSAddr string }

func FreePorts(t testing.TB) Ports {
	t.Helper()
	var found [4]string
	for i := range found {
		var err error
		if found[i], err = loopback.Address(); err != nil {
			t.Fatal(err)
		}
	}
	return Ports{found[0], found[1], found[2], found[3]}
}

// Node is a member of a cluster: its directory, and its process if it runs.
type Node struct {
	Name string
	Dir  string
	Ports
	Binary string   // for its next process; "" for the binary under test
	Env    []string // extra environment for its next process
	Engine []string // flags that select the engine; nil for embedded
	Enter  []string // command prefix for running on its own machine; nil to run locally
	host   int      // that machine's number on the wire
	Cmd    *exec.Cmd
	Ended  chan struct{} // closed when the process has ended
	paused bool

	race       bool // its server is built with the race detector
	raceOffset int  // how much of its log has been searched for race reports

	blobsAtKill map[string]bool // digests of its complete blobs when it was killed before reporting an image

	EngineHost string // set if the node has a dedicated engine, which settled checks completely
	//lint:ignore U1000 the tests of make faults restart it
	Daemon  *dockertest.Daemon // that engine, in tests that restart it
	foreign *foreignObjects    // objects on that engine that Kontiki does not own
}

func (n *Node) Data(parts ...string) string {
	return filepath.Join(append([]string{n.Dir, "data"}, parts...)...)
}

func (n *Node) LogFile() string { return filepath.Join(n.Dir, "log") }

// Command returns a command for the node's binary, with the node's environment.
func (n *Node) Command(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	path := n.Binary
	if path == "" {
		var err error
		if path, err = Binary(); err != nil {
			t.Fatal(err)
		}
	}
	line := append(append(slices.Clone(n.Enter), path), args...)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append([]string{"HOME=" + n.Dir, "PATH=" + os.Getenv("PATH"), "TMPDIR=" + os.TempDir()}, n.Env...)
	return cmd
}

// Run runs a command that must succeed and returns its output.
func (n *Node) Run(t testing.TB, args ...string) []byte {
	t.Helper()
	cmd := n.Command(t, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("kontiki %s: %v\n%s%s", strings.Join(args, " "), err, out, stderr.Bytes())
	}
	return out
}

// Start runs the node's server and does not wait for it to be ready.
func (n *Node) Start(t testing.TB) {
	t.Helper()
	if n.Running() {
		t.Fatalf("node %s runs already", n.Name)
	}
	log, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	server := *n
	if path := os.Getenv("KONTIKI_RACE_BINARY"); n.race && path != "" {
		server.Binary, server.Env = path, append(slices.Clone(n.Env), "GORACE=atexit_sleep_ms=0")
	}
	cmd := server.Command(t, append([]string{"server", "--data", n.Data()}, n.engineFlags()...)...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatalf("start node %s: %v", n.Name, err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // the result is in ProcessState
	}()
	n.Cmd, n.Ended = cmd, ended
}

func (n *Node) engineFlags() []string {
	if n.Engine == nil {
		return []string{"--engine", "embedded"}
	}
	return n.Engine
}

func (n *Node) Running() bool {
	if n.Cmd == nil {
		return false
	}
	select {
	case <-n.Ended:
		return false
	default:
		return true
	}
}

func (n *Node) signal(t testing.TB, s syscall.Signal) {
	t.Helper()
	if !n.Running() {
		t.Fatalf("signal %s: node %s does not run", s, n.Name)
	}
	if err := n.Cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatalf("signal %s to node %s: %v", s, n.Name, err)
	}
}

// AwaitEnd waits for the node's process to exit and returns its state.
func (n *Node) AwaitEnd(t testing.TB, within time.Duration) *os.ProcessState {
	t.Helper()
	select {
	case <-n.Ended:
	case <-time.After(Slack * within):
		t.Fatalf("node %s still runs after %s", n.Name, within)
	}
	return n.Cmd.ProcessState
}

// Kill kills the node to simulate a crash.
func (n *Node) Kill(t testing.TB) {
	t.Helper()
	n.signal(t, syscall.SIGKILL)
	n.paused = false
	n.AwaitEnd(t, 10*time.Second)
}

// Stop shuts the node down gracefully.
func (n *Node) Stop(t testing.TB) {
	t.Helper()
	n.signal(t, syscall.SIGTERM)
	if s := n.AwaitEnd(t, 30*time.Second); !s.Success() {
		t.Errorf("node %s was asked to stop and ended with %s", n.Name, s)
	}
}

// Pause suspends the process until resume.
func (n *Node) Pause(t testing.TB) { t.Helper(); n.signal(t, syscall.SIGSTOP); n.paused = true }

func (n *Node) Resume(t testing.TB) { t.Helper(); n.signal(t, syscall.SIGCONT); n.paused = false }

// End kills the node's process if it runs.
func (n *Node) End(t testing.TB) {
	if n.Running() {
		_ = n.Cmd.Process.Kill() // it may have exited already
		n.AwaitEnd(t, 10*time.Second)
	}
}

// newRaceReport returns the first race report that the node has logged since the last call, or "".
func (n *Node) newRaceReport() string {
	log, _ := os.ReadFile(n.LogFile()) // a node that never started has no log
	_, report, _ := bytes.Cut(log[min(n.raceOffset, len(log)):], []byte("WARNING: DATA RACE\n"))
	n.raceOffset = bytes.LastIndexByte(log, '\n') + 1
	report, _, _ = bytes.Cut(report, []byte("=================="))
	return string(report)
}

// LastLines returns the end of the node's log.
func (n *Node) LastLines(most int) string {
	b, err := os.ReadFile(n.LogFile())
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-most):], "\n")
}

// Refused runs a node command that must exit by itself with the given code, and returns its output.
func (n *Node) Refused(t *testing.T, code int, args ...string) string {
	t.Helper()
	cmd := n.Command(t, args...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	limit := time.AfterFunc(Slack*20*time.Second, func() { _ = cmd.Process.Kill() }) // it may have exited already
	defer limit.Stop()
	_ = cmd.Wait() // the exit code is checked instead
	if got := cmd.ProcessState.ExitCode(); got != code {
		t.Errorf("kontiki %s ends with %s, should be exit code %d:\n%s", strings.Join(args, " "), cmd.ProcessState, code, out.String())
	}
	return out.String()
}

func (n *Node) ServerArgs() []string {
	return []string{"server", "--json", "--data", n.Data(), "--engine", "embedded"}
}

// MoveData replaces a stopped node's files with copies, as if they were moved to another disk.
func (n *Node) MoveData(t *testing.T) {
	t.Helper()
	Shell(t, "cp", "-a", n.Data(), n.Data()+"-moved")
	Shell(t, "rm", "-r", n.Data())
	Shell(t, "mv", n.Data()+"-moved", n.Data())
}
