package upgrade

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"time"

	"kontiki/errs"
)

// Supervisor is the process manager that runs the node.
type Supervisor interface {
	// Restart stops the node's process and starts a new one. It may return before the old process has exited or the new
	// one has started.
	Restart(ctx context.Context) error
	// String returns the restart command, for messages.
	String() string
}

// Command is a Supervisor that restarts the node with a shell command.
type Command string

// Restart implements Supervisor.
func (c Command) Restart(ctx context.Context) error { return run(ctx, "/bin/sh", "-c", string(c)) }

// String implements Supervisor.
func (c Command) String() string { return string(c) }

// Unit is a systemd service.
type Unit string

// Restart implements Supervisor.
func (u Unit) Restart(ctx context.Context) error {
	// Clear the start limit of a unit that has failed too often. For any other unit this has no effect.
	_ = run(ctx, "systemctl", "reset-failed", string(u))
	return run(ctx, "systemctl", "restart", string(u))
}

// stop stops the service. Unlike a restart, this closes the sockets in its file descriptor store, which an older version
// could neither inherit nor bind.
func (u Unit) stop(ctx context.Context) {
	_ = run(ctx, "systemctl", "stop", string(u)) // the restart that follows reports any problem
}

// String implements Supervisor.
func (u Unit) String() string { return "systemctl restart " + string(u) }

// Booted reports whether systemd runs this machine.
func Booted() bool {
	info, err := os.Lstat("/run/systemd/system")
	return err == nil && info.IsDir()
}

// maxOutput is how many bytes of a failed command's output the error includes.
const maxOutput = 500

func run(ctx context.Context, name string, args ...string) error {
	c := exec.CommandContext(ctx, name, args...)
	c.WaitDelay = time.Second // background processes may keep its output open
	out, err := c.CombinedOutput()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) || ctx.Err() != nil {
		return ctx.Err()
	}
	output := strings.TrimSpace(string(out))
	return errs.New(errs.Internal, "%s: %w: %s", strings.Join(append([]string{name}, args...), " "), err, output[max(0, len(output)-maxOutput):])
}
