// Package sidecar implements `kontiki exec-helper`. A node runs it in a helper container for two operations that the
// container engine has no API for: signalling a command in another container, and connecting to that container's
// loopback address.
package sidecar

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/internal/base/backoff"
)

// Run runs one of these commands:
//
//	signal CONTAINER PID NAME    signal the process group of PID
//	terminate CONTAINER PID      end the session and the descendants of PID
//	connect PORT                 write one byte once connected, then relay in and out
func Run(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	switch {
	case len(args) == 2 && args[0] == "connect":
		return connect(ctx, args[1], in, out)
	case len(args) == 3 && args[0] == "terminate":
		return terminate(ctx, args[1], args[2])
	case len(args) == 4 && args[0] == "signal":
		all, err := processesOf(args[1])
		return errors.Join(err, kill(slices.DeleteFunc(all, func(p process) bool { return p.group != args[2] }), unix.SignalNum("SIG"+args[3])))
	}
	return fmt.Errorf("invalid arguments: %q", args)
}

func connect(ctx context.Context, port string, in io.Reader, out io.Writer) (err error) {
	var conn net.Conn
	for _, host := range []string{"127.0.0.1", "::1"} {
		if conn, err = (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", net.JoinHostPort(host, port)); err == nil {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("nothing is listening on port %s in the container", port)
	}
	defer conn.Close()
	if _, err := out.Write([]byte{0}); err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(conn, in) // the other direction reports a broken connection
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	_, err = io.Copy(out, conn)
	return err
}

// grace is how long processes have to exit after SIGHUP.
const grace = 2 * time.Second

// terminate sends SIGHUP to a command's processes, and kills those that remain after the grace period.
func terminate(ctx context.Context, container, pid string) error {
	sessions := map[string]bool{pid: true}
	killAt := time.Now().Add(grace)
	for first := true; ; first = false {
		all, err := processesOf(container)
		left := members(all, sessions)
		switch {
		case err != nil || len(left) == 0:
			return err
		case first:
			err = errors.Join(kill(left, syscall.SIGHUP), kill(left, syscall.SIGCONT))
		case time.Since(killAt) > grace:
			return fmt.Errorf("%d processes did not exit after SIGKILL", len(left))
		case time.Now().After(killAt):
			err = kill(left, syscall.SIGKILL)
		}
		if err = errors.Join(err, backoff.For(ctx, 50*time.Millisecond)); err != nil {
			return err
		}
	}
}

// process holds the IDs of a process, as text.
type process struct{ id, parent, group, session string }

// members returns the processes in the given Unix sessions. It includes any new sessions that those processes have
// started, as su does, and adds them to sessions.
func members(all []process, sessions map[string]bool) (out []process) {
	found := map[string]bool{}
	for before := -1; len(out) != before; {
		before = len(out)
		for _, p := range all {
			if !found[p.id] && (sessions[p.session] || found[p.parent]) {
				found[p.id], sessions[p.session], out = true, true, append(out, p)
			}
		}
	}
	return out
}

// processesOf lists the live processes of a container. Checking the control group guarantees that a reused process ID
// never selects a process outside the container.
func processesOf(container string) (out []process, err error) {
	if len(container) != 64 {
		return nil, fmt.Errorf("%q is not a container ID", container)
	}
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		cgroup, _ := os.ReadFile("/proc/" + e.Name() + "/cgroup") // empty if the process has exited
		if !strings.Contains(string(cgroup), container) {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat")
		if p, ok := parseStat(e.Name(), string(stat)); ok {
			out = append(out, p)
		}
	}
	return out, err
}

// parseStat parses /proc/<id>/stat. It returns false for a zombie.
func parseStat(id, stat string) (process, bool) {
	f := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]) // skip the program's name, which may contain spaces and parentheses
	if len(f) < 4 || f[0] == "Z" {
		return process{}, false
	}
	return process{id: id, parent: f[1], group: f[2], session: f[3]}, true
}

func kill(all []process, signal syscall.Signal) error {
	for _, p := range all {
		pid, err := strconv.Atoi(p.id)
		if err == nil {
			err = syscall.Kill(pid, signal)
		}
		if err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("failed to signal process %s: %w", p.id, err)
		}
	}
	return nil
}
