package exec

import (
	"cmp"
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/base/watchdog"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

// StartRun implements engine.Exec.
func (gw *Gateway) StartRun(ctx context.Context, d *fsm.Deployment, env map[string]string, cmd api.ExecCommand) (engine.Process, error) {
	// Ignore cancellation, because the engine could otherwise create a container whose ID is never returned.
	creating, cancel := context.WithTimeout(context.WithoutCancel(ctx), gw.Limits.Image)
	defer cancel()
	claim, release := gw.Claim()
	p := &runProcess{tty: cmd.TTY, e: gw, detach: func() {}, d: d, release: release}
	var err error
	p.id, err = gw.apps.CreateOneOff(creating, d, env, daemon.RoleRun, fsm.NewID(), func(b *daemon.Blueprint) {
		gw.configureRun(b, cmd)
		b.Config.Labels[daemon.LabelProcess] = claim
	})
	if err == nil {
		err = gw.apps.StartOneOff(ctx, d.Project, d.ID, d.HasVolumes(), func() error { return p.start(ctx, cmd.Stdin) })
	}
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// configureRun applies a command to the blueprint of a one-off container.
func (gw *Gateway) configureRun(b *daemon.Blueprint, cmd api.ExecCommand) {
	c := b.Config
	switch c.Cmd = cmd.Args; {
	case cmd.Entrypoint != "":
		c.Entrypoint = []string{cmd.Entrypoint}
	case len(cmd.Args) == 0:
		c.Entrypoint = defaultShell
	}
	for _, pair := range cmd.Env {
		name, _, _ := strings.Cut(pair, "=")
		overridden := func(old string) bool { return strings.HasPrefix(old, name+"=") }
		c.Env, b.ExtraEnv = append(slices.DeleteFunc(c.Env, overridden), pair), slices.DeleteFunc(b.ExtraEnv, overridden)
	}
	c.User, c.WorkingDir = cmp.Or(cmd.User, c.User), cmp.Or(cmd.WorkingDir, c.WorkingDir)
	c.Tty, c.OpenStdin, c.StdinOnce, c.AttachStdin = cmd.TTY, cmd.Stdin, cmd.Stdin, cmd.Stdin
	if size := consoleSize(cmd); size != nil {
		b.Host.ConsoleSize = *size
	}
	b.Host.Init = new(true) // run an init process, because most programs ignore signals when they run as PID 1
	b.Host.AutoRemove, b.Host.LogConfig = true, container.LogConfig{Type: "none"}
}

// runProcess is a command in a one-off container.
type runProcess struct {
	containerProcess
	d       *fsm.Deployment
	release func() // leaves the container to SweepRuns
}

// initFailure matches the only output of the engine's init process if it cannot start the program.
var initFailure = regexp.MustCompile(`^\[FATAL tini \(\d+\)\] exec (.+) failed: (.+?)\r?\n$`)

// Wait implements engine.Process.
func (p *runProcess) Wait(ctx context.Context, stdout, stderr io.Writer) (int, error) {
	var head []byte
	record := func(w io.Writer) io.Writer {
		return iofunc.Writer(func(b []byte) (int, error) {
			head = append(head, b[:min(len(b), 512-len(head))]...)
			return w.Write(b)
		})
	}
	code, err := p.containerProcess.Wait(ctx, record(stdout), record(stderr))
	if m := initFailure.FindSubmatch(head); m != nil && err == nil && code != 0 {
		err = startError(string(m[1]), string(m[2]))
	}
	return code, err
}

// Close implements engine.Process.
func (p *runProcess) Close() error {
	defer p.release()
	defer p.detach() // last; see copyOutput
	p.discardOutput()
	ctx, cancel := context.WithTimeout(context.Background(), p.e.Limits.Image)
	defer cancel()
	return p.e.apps.RemoveOneOff(ctx, daemon.Part{Role: daemon.RoleRun, Project: p.d.Project, Deployment: p.d.ID}, p.d.ID, p.id, runGrace)
}

// runGrace is how long the command of an abandoned one-off container has to exit.
const runGrace = 2 * time.Second

// SweepRuns implements engine.Exec.
func (gw *Gateway) SweepRuns(ctx context.Context) error {
	found, err := gw.ContainersOf(ctx, daemon.Part{Role: daemon.RoleRun})
	for _, c := range found {
		if !gw.Claimed(c.Labels) {
			p := daemon.Part{Role: daemon.RoleRun, Project: c.Labels[daemon.LabelProject], Deployment: c.Labels[daemon.LabelDeployment]}
			err = errors.Join(err, gw.apps.RemoveOneOff(ctx, p, p.Deployment, c.ID, runGrace))
		}
	}
	return err
}

// containerProcess is the main process of a container that the engine removes when it exits.
type containerProcess struct {
	attachment
	e      *Gateway
	id     string
	exited <-chan toolbox.Exit
	detach func()
}

// start attaches to the container and starts it. The caller must call detach, even after an error.
func (p *containerProcess) start(ctx context.Context, stdin bool) error {
	at, err := p.e.toolbox.StartAttached(ctx, p.id, stdin)
	p.conn, p.exited, p.detach = at.Conn, at.Exited, at.Detach
	return err
}

func (p *containerProcess) running(ctx context.Context) bool {
	c, err := p.e.InspectContainer(ctx, p.id)
	return err == nil && c.State.Running
}

// Wait implements engine.Process.
func (p *containerProcess) Wait(ctx context.Context, stdout, stderr io.Writer) (code int, err error) {
	err = p.e.toolbox.WhileResponsive(ctx, p.id, func(ctx context.Context, dog *watchdog.Watchdog) error {
		output := iofunc.Writer(func(b []byte) (int, error) { dog.Reset(); return stdout.Write(b) })
		if err := p.copyOutput(ctx, output, stderr, p.running); err != nil {
			return err
		}
		select {
		case x := <-p.exited:
			code = int(x.Code)
			return x.Err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return code, err
}

// Resize implements engine.Process.
func (p *containerProcess) Resize(ctx context.Context, size api.TerminalSize) error {
	return p.e.Call(ctx, "resize the terminal", func(ctx context.Context) error {
		return p.e.API.ContainerResize(ctx, p.id, container.ResizeOptions{Width: uint(size.Columns), Height: uint(size.Rows)})
	})
}

// Signal implements engine.Process.
func (p *containerProcess) Signal(ctx context.Context, name string) error {
	return withSignalFaults(func() error {
		err := p.e.Call(ctx, "signal container "+p.id, func(ctx context.Context) error { return p.e.API.ContainerKill(ctx, p.id, name) })
		if cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err) { // the container has exited
			return nil
		}
		return err
	})
}

// withExecHelper starts `kontiki exec-helper` in a helper container, calls run, and removes the container.
func (gw *Gateway) withExecHelper(ctx context.Context, h toolbox.Helper, run func(*containerProcess) error) error {
	h.Args = append([]string{"exec-helper"}, h.Args...)
	return gw.toolbox.WithHelper(ctx, h, func(id string) error {
		p := &containerProcess{e: gw, id: id}
		err := p.start(ctx, true)
		defer p.detach()
		if err != nil {
			return err
		}
		return run(p)
	})
}

// waitHelper copies a helper's output until it exits, and returns its error message if it has failed.
func (p *containerProcess) waitHelper(ctx context.Context, stdout io.Writer) error {
	var stderr containers.TailBuffer
	code, err := p.Wait(ctx, stdout, &stderr)
	if err == nil && code != 0 {
		err = errs.New(errs.Conflict, "%s", cmp.Or(strings.TrimPrefix(strings.TrimSpace(stderr.String()), "kontiki: "), "the helper container was stopped"))
	}
	return err
}
