// Package provision sets up and upgrades nodes on Debian and Ubuntu machines through the system's ssh.
//
// It inspects every machine first, and then returns the steps that are still missing, so a run that failed can be repeated.
// Tokens travel only on standard input. Nothing in the package is safe for concurrent use unless documented otherwise.
package provision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
)

// SSH runs the system's ssh, with one shared connection per machine where ssh supports that. Close it after use.
type SSH struct {
	Options []string // such as Port=2222
	dir     string   // of the control sockets
	targets []string
}

// Host is a machine that has been inspected.
type Host struct {
	Target string // as ssh takes it
	Facts
	ssh *SSH
}

func (s *SSH) command(ctx context.Context, args ...string) *exec.Cmd {
	var options []string
	for _, option := range slices.Concat(s.Options, []string{"ConnectTimeout=15", "ServerAliveInterval=15", "RemoteCommand=none"}) { // the first value of an option applies
		options = append(options, "-o", option)
	}
	if s.dir != "" {
		options = append(options, "-o", "ControlMaster=auto", "-o", "ControlPersist=600", "-o", "ControlPath="+filepath.Join(s.dir, "%C"))
	}
	c := exec.CommandContext(ctx, "ssh", append(options, args...)...)
	c.WaitDelay = time.Second // the shared connection may inherit the pipes
	return c
}

// Close ends the shared connections.
func (s *SSH) Close() {
	if s.dir == "" {
		return
	}
	for _, target := range s.targets {
		_ = s.command(context.Background(), "-O", "exit", "--", target).Run() // otherwise it ends when it has been idle
	}
	_ = os.RemoveAll(s.dir) // it holds only sockets
}

// Connect signs in to each machine, checks that the user is root or can become root, and inspects the machine. It changes nothing.
func (s *SSH) Connect(ctx context.Context, targets []string) (hosts []*Host, err error) {
	if _, err := exec.LookPath("ssh"); err != nil {
		return nil, errs.New(errs.Invalid, "ssh is not installed on this machine").WithHint("install the OpenSSH client")
	}
	if runtime.GOOS != "windows" && s.dir == "" {
		if s.dir, err = os.MkdirTemp("/tmp", "kontiki-ssh-"); err != nil { // the path of a socket must be short
			return nil, fmt.Errorf("failed to create a directory for the connections: %w", err)
		}
	}
	for _, target := range targets {
		if target == "" || strings.HasPrefix(target, "-") || slices.Contains(s.targets, target) {
			return nil, errs.New(errs.Invalid, "invalid or repeated machine %q", target).WithHint("name each machine once, as you would for ssh: root@10.0.0.1")
		}
		s.targets = append(s.targets, target)
		h := &Host{Target: target, ssh: s}
		if err := h.inspect(ctx); err != nil {
			return nil, err
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

const (
	// marker separates a script's output from that of the login shell's startup files.
	marker   = "kontiki-output"
	preamble = "export PATH=/usr/sbin:/usr/bin:/sbin:/bin:$PATH LC_ALL=C DEBIAN_FRONTEND=noninteractive; echo " + marker + "; "
	asRoot   = `if [ "$(id -u)" = 0 ]; then exec sh -ec "$1"; else exec sudo -n sh -ec "$1"; fi`
	// exitSSH is the exit code with which ssh reports its own failures.
	exitSSH = 255
)

// run runs a shell script as root and returns its output. action completes the message "failed to". stdin may be nil. It is safe
// for concurrent use.
func (h *Host) run(ctx context.Context, action, script string, stdin io.Reader) (string, error) {
	var stdout, stderr bytes.Buffer
	c := h.ssh.command(ctx, "-T", "--", h.Target, "sh -c "+quote(asRoot, "sh", preamble+script))
	c.Stdin, c.Stdout, c.Stderr = stdin, &stdout, &stderr
	err := c.Run()
	_, out, started := strings.Cut(stdout.String(), marker+"\n")
	said := lastLines(stderr.String(), 8)
	switch {
	case started && (err == nil || errors.Is(err, exec.ErrWaitDelay)):
		return out, nil
	case ctx.Err() != nil:
		return "", ctx.Err()
	case c.ProcessState.ExitCode() == exitSSH:
		return "", errs.New(errs.Conflict, "failed to %s on %s: %s", action, h.Target, said).WithHint("check that this works, then run the command again: ssh %s true", h.Target)
	case !started:
		return "", errs.New(errs.Conflict, "cannot run commands as root on %s: %s", h.Target, said).WithHint("sign in as root, or as a user who may use sudo without a password")
	}
	return "", errs.New(errs.Conflict, "failed to %s on %s: %s", action, h.Target, said).WithHint("fix the cause, then run the command again; it continues where it stopped")
}

// quote returns the words as a shell command.
func quote(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return strings.Join(quoted, " ")
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(strings.ReplaceAll(text, "\r", "")), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n  ")
}

// SSHAddress returns the host name that ssh connects to, which may differ from the address that the nodes use.
func (h *Host) SSHAddress(ctx context.Context) string {
	out, _ := h.ssh.command(ctx, "-G", "--", h.Target).Output() // without output, the result is ""
	for line := range strings.Lines(string(out)) {
		if name, ok := strings.CutPrefix(line, "hostname "); ok {
			return strings.TrimSpace(name)
		}
	}
	return ""
}
