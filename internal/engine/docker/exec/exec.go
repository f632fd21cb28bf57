// Package exec runs commands in containers, copies files to and from them, and forwards ports.
package exec

import (
	"cmp"
	"context"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/apps"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/images"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/engine/docker/volumes"
)

// Gateway implements engine.Exec.
type Gateway struct {
	*daemon.Client
	toolbox    *toolbox.Toolbox
	images     *images.Store
	volumes    *volumes.Manager
	containers *containers.Supervisor
	apps       *apps.Runner
}

// New returns a Gateway.
func New(cli *daemon.Client, tb *toolbox.Toolbox, st *images.Store, vm *volumes.Manager, sv *containers.Supervisor, rn *apps.Runner) *Gateway {
	return &Gateway{Client: cli, toolbox: tb, images: st, volumes: vm, containers: sv, apps: rn}
}

// defaultShell starts bash if the image has it, and otherwise sh.
var defaultShell = []string{"sh", "-c", "command -v bash >/dev/null 2>&1 && exec bash; exec sh"}

// running returns the deployment's running container. It waits for the end of a snapshot's pause.
func (gw *Gateway) running(ctx context.Context, d *fsm.Deployment) (c container.InspectResponse, err error) {
	began := time.Now()
	found, err := gw.FindContainers(ctx, daemon.App(d.Project, d.ID))
	if err != nil {
		return c, err
	}
	for _, c := range found {
		if c.State.Paused && gw.volumes.PausedSince(d.Project, began) {
			if err := backoff.For(ctx, gw.Limits.Open); err != nil {
				return c, err
			}
			return gw.running(ctx, d)
		}
		if c.State.Paused {
			return c, errs.New(errs.Conflict, "the container is paused").WithHint("resume it on node %s: docker unpause %s", gw.Config.NodeID, strings.TrimPrefix(c.Name, "/"))
		}
		if c.State.Running && !c.State.Restarting {
			return c, nil
		}
	}
	return c, errs.New(errs.Conflict, "the container is not running on node %s", gw.Config.NodeID).
		WithHint("start a new container with kontiki run, or check the logs: kontiki logs %s", d.Project)
}

// StartExec implements engine.Exec.
func (gw *Gateway) StartExec(ctx context.Context, d *fsm.Deployment, cmd api.ExecCommand) (engine.Process, error) {
	c, err := gw.running(ctx, d)
	if err != nil {
		return nil, err
	}
	if len(cmd.Args) == 0 {
		cmd.Args = defaultShell
	}
	p := &execProcess{tty: cmd.TTY, e: gw, project: d.Project, container: c.ID}
	if err := fault.Point("docker.exec.before"); err != nil {
		return nil, err
	}
	release, err := gw.volumes.DelayPause(ctx, c.ID)
	if err != nil {
		return nil, err
	}
	defer release()
	// Ignore cancellation until the process ID is known, so that Close can always end the command.
	err = gw.Call(context.WithoutCancel(ctx), "start the command", func(ctx context.Context) error {
		created, err := gw.API.ContainerExecCreate(ctx, c.ID, container.ExecOptions{Cmd: cmd.Args, Env: cmd.Env, User: cmd.User, WorkingDir: cmd.WorkingDir,
			Tty: cmd.TTY, ConsoleSize: consoleSize(cmd), AttachStdin: cmd.Stdin, AttachStdout: true, AttachStderr: true, DetachKeys: toolbox.NoDetachKeys})
		if err != nil {
			return err
		}
		p.id = created.ID
		if p.conn, err = daemon.Hijack(ctx, gw.API.ContainerExecAttach, p.id, container.ExecAttachOptions{Tty: cmd.TTY, ConsoleSize: consoleSize(cmd)}); err != nil {
			return err
		}
		state, err := p.await(ctx, func(s container.ExecInspect) bool { return s.Pid != 0 || !s.Running && s.ExitCode != 0 })
		if p.pid = state.Pid; err != nil {
			p.conn.Close()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	// The command did not start. The engine reports the reason in the command's output.
	if p.pid == 0 {
		defer p.conn.Close()
		var output containers.TailBuffer
		limited, cancel := context.WithTimeout(ctx, gw.Limits.Call)
		defer cancel()
		_ = p.copyOutput(limited, &output, &output, p.running) // a partial reason is enough
		return nil, startError(cmd.Args[0], output.String())
	}
	if err := fault.Point("docker.exec.after"); err != nil {
		_ = p.Close() // the first error is reported
		return nil, err
	}
	return p, nil
}

// consoleSize returns the initial terminal size. Engines before Docker 23 ignore it.
func consoleSize(cmd api.ExecCommand) *[2]uint {
	if !cmd.TTY || cmd.Size == (api.TerminalSize{}) {
		return nil
	}
	return &[2]uint{uint(cmd.Size.Rows), uint(cmd.Size.Columns)}
}

// startError converts the container runtime's message about a program that did not start.
func startError(program, reason string) error {
	lower := strings.ToLower(reason)
	missing := strings.Contains(lower, "executable file") || strings.Contains(lower, "no such file") && !strings.Contains(lower, "chdir")
	switch name := path.Base(program); {
	case !missing:
		return engine.StartError{Code: 126, Err: errs.New(errs.Invalid, "cannot start %s: %s", program, strings.TrimSpace(reason))}
	case name == "sh":
		return engine.StartError{Code: 127, Err: errs.New(errs.NotFound, "the image has no shell: %s was not found", program).
			WithHint("specify the path of a program in the image after \"--\", or copy files with kontiki cp")}
	case slices.Contains([]string{"bash", "ash", "zsh"}, name):
		return engine.StartError{Code: 127, Err: errs.New(errs.NotFound, "the image does not have the shell %s", program).WithHint("use \"sh\" instead")}
	}
	return engine.StartError{Code: 127, Err: errs.New(errs.NotFound, "command not found in the container: %s", program).
		WithHint("pass each argument separately; for pipes and variables, use: sh -c '…'")}
}

// attachment is a connection to the input and output of a process.
type attachment struct {
	conn types.HijackedResponse
	tty  bool
	read atomic.Bool // whether a goroutine has begun to read the output
}

// discardOutput reads the output in the background unless copyOutput does. The engine cannot stop a container whose output is blocked.
func (a *attachment) discardOutput() {
	if a.conn.Reader != nil && !a.read.Swap(true) {
		go func() { _, _ = io.Copy(io.Discard, a.conn.Reader) }() // ends when the connection is closed
	}
}

// Write implements io.Writer.
func (a *attachment) Write(b []byte) (int, error) { return a.conn.Conn.Write(b) }

// CloseWrite ends the input. A terminal gets Ctrl-D instead, because the engine would also close its output.
func (a *attachment) CloseWrite() error {
	if a.tty {
		_, err := a.Write([]byte{'D' - '@'})
		return err
	}
	return a.conn.CloseWrite()
}

// copyOutput copies the output until it ends or ctx is done. It leaves the connection open: the engine reports a closed one to the
// process as the end of its input, which would make a truncated input look complete.
func (a *attachment) copyOutput(ctx context.Context, stdout, stderr io.Writer, running func(context.Context) bool) (err error) {
	reading, stop := context.WithCancel(ctx)
	defer stop()
	a.read.Store(true)
	output := readAhead(reading, a.conn.Reader, running)
	if a.tty {
		_, err = io.Copy(stdout, output)
	} else {
		_, err = stdcopy.StdCopy(stdout, stderr, output)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// execProcess is a command in an application's container.
type execProcess struct {
	attachment
	e                      *Gateway
	project, container, id string
	pid                    int // process ID on the engine's machine, not inside the container
	waited, exited         atomic.Bool
}

func (p *execProcess) running(ctx context.Context) bool {
	state, err := p.e.API.ContainerExecInspect(ctx, p.id)
	return err == nil && state.Running
}

// await polls the command's state until it satisfies a condition.
func (p *execProcess) await(ctx context.Context, done func(container.ExecInspect) bool) (container.ExecInspect, error) {
	for try := 1; ; try++ {
		state, err := p.e.API.ContainerExecInspect(ctx, p.id)
		if err != nil || done(state) {
			return state, err
		}
		if err := backoff.For(ctx, backoff.Exponential(time.Millisecond, try, 10*time.Millisecond)); err != nil {
			return state, err
		}
	}
}

// Wait implements engine.Process.
func (p *execProcess) Wait(ctx context.Context, stdout, stderr io.Writer) (code int, err error) {
	if p.waited.Swap(true) {
		p.conn.Close() // the command must not block on its input or output
	} else if err := p.copyOutput(ctx, stdout, stderr, p.running); err != nil {
		return 0, err
	}
	err = p.e.Call(ctx, "get the exit code", func(ctx context.Context) error {
		state, err := p.await(ctx, func(s container.ExecInspect) bool { return !s.Running })
		code = state.ExitCode
		return err
	})
	p.exited.Store(err == nil)
	if cerrdefs.IsNotFound(err) {
		return 0, errs.New(errs.Conflict, "the container was stopped or replaced while the command was running").WithHint("for long-running commands, use kontiki run")
	}
	return code, err
}

// Resize implements engine.Process.
func (p *execProcess) Resize(ctx context.Context, size api.TerminalSize) error {
	return p.e.Call(ctx, "resize the terminal", func(ctx context.Context) error {
		return p.e.API.ContainerExecResize(ctx, p.id, container.ResizeOptions{Width: uint(size.Columns), Height: uint(size.Rows)})
	})
}

// Signal implements engine.Process.
func (p *execProcess) Signal(ctx context.Context, name string) error {
	return p.signal(ctx, "signal", name)
}

// Close implements engine.Process. The engine leaves a command running when its connection is closed.
func (p *execProcess) Close() error {
	defer p.conn.Close() // last; see copyOutput
	p.discardOutput()
	ctx, cancel := context.WithTimeout(context.Background(), p.e.Limits.Image)
	defer cancel()
	return p.signal(ctx, "terminate")
}

// signal runs a helper container that signals the command's processes, unless the command has exited. A helper is
// needed because the engine has no API to signal an exec, and the image may have no kill program.
func (p *execProcess) signal(ctx context.Context, action string, args ...string) error {
	if p.exited.Load() {
		return nil
	}
	if state, err := p.e.InspectExec(ctx, p.id); cerrdefs.IsNotFound(err) || err == nil && !state.Running {
		return nil
	}
	h := toolbox.Helper{Purpose: "signal a command", Project: p.project, Args: append([]string{action, p.container, strconv.Itoa(p.pid)}, args...),
		Host: container.HostConfig{PidMode: "host", UsernsMode: "host", CapAdd: []string{"KILL"},
			SecurityOpt: []string{"label=disable", "apparmor=unconfined"}}} // the profiles block signals to other containers
	return withSignalFaults(func() error {
		return p.e.withExecHelper(ctx, h, func(c *containerProcess) error { return c.waitHelper(ctx, io.Discard) })
	})
}

// withSignalFaults calls send between the fault points for signals.
func withSignalFaults(send func() error) error {
	if err := fault.Point("docker.signal.before"); err != nil {
		return err
	}
	if err := send(); err != nil {
		return err
	}
	return fault.Point("docker.signal.after")
}

// LastOutOfMemory implements engine.Engine.
func (gw *Gateway) LastOutOfMemory(ctx context.Context, d *fsm.Deployment) (time.Time, error) {
	c, err := gw.running(ctx, d)
	if err != nil {
		return time.Time{}, err
	}
	return gw.containers.LastKill(ctx, c.ID)
}

// AwaitExecs implements engine.Engine.
func (gw *Gateway) AwaitExecs(ctx context.Context, d *fsm.Deployment) error {
	c, err := gw.running(ctx, d)
	if err != nil {
		return err
	}
	for _, id := range c.ExecIDs {
		for {
			state, err := gw.InspectExec(ctx, id)
			if cerrdefs.IsNotFound(err) || err == nil && !state.Running {
				break
			}
			if err = cmp.Or(err, backoff.For(ctx, exitPoll)); err != nil {
				return err
			}
		}
	}
	return nil
}
