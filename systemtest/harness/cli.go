package harness

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Terminal is a CLI command in a pseudo-terminal. Its stdout holds what the terminal has displayed.
type Terminal struct {
	*CLIProcess
	pty, TTY *os.File
}

func (u *CLIUser) InTerminal(t *testing.T, line string) *Terminal {
	t.Helper()
	pty, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(pty.Fd()), unix.TIOCGPTN)
	if err = cmp.Or(err, unix.IoctlSetPointerInt(int(pty.Fd()), unix.TIOCSPTLCK, 0)); err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = tty.Close(), pty.Close() })
	x := &Terminal{&CLIProcess{Cmd: u.Command(t, strings.Fields(line)...)}, pty, tty}
	x.Resize(t, 31, 101)
	x.Stdin, x.Stdout, x.Stderr, x.SysProcAttr = tty, tty, tty, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	go func() { _, _ = io.Copy(&x.Out, pty) }()
	x.Begin(t)
	return x
}

func (x *Terminal) Resize(t *testing.T, rows, columns uint16) {
	t.Helper()
	if err := unix.IoctlSetWinsize(int(x.pty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns}); err != nil {
		t.Fatal(err)
	}
}

// Press types keys and waits until the terminal displays a text.
func (x *Terminal) Press(t *testing.T, keys, text string) {
	t.Helper()
	if _, err := x.pty.WriteString(keys); err != nil {
		t.Fatal(err)
	}
	x.Prints(t, text)
}

// CLIUser runs the CLI with one token against one node.
type CLIUser struct{ Node }

func (c *Cluster) CLIUser(t *testing.T, through *Node, token string) *CLIUser {
	return &CLIUser{Node{Dir: t.TempDir(), Env: []string{"KONTIKI_SERVER=" + c.URL(through), "KONTIKI_TOKEN=" + token, "KONTIKI_CA=" + through.Data("tls", "ca.crt")}}}
}

// CLIProcess is a running CLI command.
type CLIProcess struct {
	*exec.Cmd
	Out, ErrOut SharedBuffer
	Done        chan struct{}
}

type SharedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *SharedBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *SharedBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// Launch starts a command line whose arguments contain no spaces.
func (u *CLIUser) Launch(t *testing.T, stdin io.Reader, line string) *CLIProcess {
	t.Helper()
	p := &CLIProcess{Cmd: u.Command(t, strings.Fields(line)...)}
	p.Stdin, p.Stdout, p.Stderr = stdin, &p.Out, &p.ErrOut
	p.Begin(t)
	return p
}

func (p *CLIProcess) Begin(t *testing.T) {
	t.Helper()
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	p.Done = make(chan struct{})
	go func() { _ = p.Wait(); close(p.Done) }()
	t.Cleanup(func() { _ = p.Process.Kill(); <-p.Done })
}

// Prints waits until the command's output contains a text.
func (p *CLIProcess) Prints(t *testing.T, text string) *CLIProcess {
	t.Helper()
	Await(t, fmt.Sprintf("%q prints %q", p.Args[1:], text), time.Minute, func() error {
		if !strings.Contains(p.Out.String(), text) {
			return fmt.Errorf("stdout %q, stderr %q", p.Out.String(), p.ErrOut.String())
		}
		return nil
	})
	return p
}

// Exits waits for the command, checks its exit code and that stderr contains a text, and returns stdout.
func (p *CLIProcess) Exits(t *testing.T, code int, stderr string) string {
	t.Helper()
	select {
	case <-p.Done:
	case <-time.After(2 * time.Minute):
		t.Fatalf("%q did not exit; stderr: %s", p.Args[1:], p.ErrOut.String())
	}
	if got := p.ProcessState.ExitCode(); got != code || !strings.Contains(p.ErrOut.String(), stderr) {
		t.Fatalf("%q exited with %d and %q, want %d and %q", p.Args[1:], got, p.ErrOut.String(), code, stderr)
	}
	return p.Out.String()
}

// CLI runs a CLI command against a node and returns its output.
func (c *Cluster) CLI(t *testing.T, through *Node, args ...string) string {
	t.Helper()
	if args = append(args, "--server", c.URL(through), "--token", c.Token); c.TLS != nil {
		args = append(args, "--ca", c.Fingerprint)
	}
	out, err := through.Command(t, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("kontiki %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// AsDeveloper runs a CLI command as the user who owns the test's files, and returns its output.
func (c *Cluster) AsDeveloper(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.CLIUser(t, c.Nodes[0], c.Token).Command(t, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("kontiki %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}
