package docker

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
	"kontiki/internal/engine"
)

// StartRun implements engine.Exec.
func (e *Engine) StartRun(ctx context.Context, d *fsm.Deployment, env map[string]string, cmd api.ExecCommand) (engine.Process, error) {
	// Ignore cancellation, because the engine could otherwise create a container whose ID is never returned.
	creating, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.limits.image)
	defer cancel()
	p := &runProcess{containerProcess: containerProcess{attachment: attachment{tty: cmd.TTY}, e: e}, d: d}
	var err error
	p.id, err = e.createOneOff(creating, d, env, roleRun, fsm.NewID(), func(b *blueprint) { e.configureRun(b, cmd) })
	if err == nil {
		err = e.startOneOff(ctx, d.Project, d.ID, d.HasVolumes(), func() error { return p.start(ctx, cmd.Stdin) })
	}
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// configureRun applies a command to the blueprint of a one-off container.
func (e *Engine) configureRun(b *blueprint, cmd api.ExecCommand) {
	c := b.config
	switch c.Cmd = cmd.Args; {
	case cmd.Entrypoint != "":
		c.Entrypoint = []string{cmd.Entrypoint}
	case len(cmd.Args) == 0:
		c.Entrypoint = defaultShell
	}
	for _, pair := range cmd.Env {
		name, _, _ := strings.Cut(pair, "=")
		overridden := func(old string) bool { return strings.HasPrefix(old, name+"=") }
		c.Env, b.extraEnv = append(slices.DeleteFunc(c.Env, overridden), pair), slices.DeleteFunc(b.extraEnv, overridden)
	}
	c.User, c.WorkingDir = cmp.Or(cmd.User, c.User), cmp.Or(cmd.WorkingDir, c.WorkingDir)
	c.Tty, c.OpenStdin, c.StdinOnce, c.AttachStdin = cmd.TTY, cmd.Stdin, cmd.Stdin, cmd.Stdin
	c.Labels[labelProcess] = e.process()
	if size := consoleSize(cmd); size != nil {
		b.host.ConsoleSize = *size
	}
	b.host.Init = new(true) // run an init process, because most programs ignore signals when they run as PID 1
	b.host.AutoRemove, b.host.LogConfig = true, container.LogConfig{Type: "none"}
}

// runProcess is a command in a one-off container.
type runProcess struct {
	containerProcess
	d *fsm.Deployment
}

// initFailure matches the only output of the engine's init process if it cannot start the program.
var initFailure = regexp.MustCompile(`^\[FATAL tini \(\d+\)\] exec (.+) failed: (.+?)\r?\n$`)

// Wait implements engine.Process.
func (p *runProcess) Wait(ctx context.Context, stdout, stderr io.Writer) (int, error) {
	var head []byte
	record := func(w io.Writer) io.Writer {
		return writerFunc(func(b []byte) (int, error) {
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
	p.detach()
	ctx, cancel := context.WithTimeout(context.Background(), p.e.limits.image)
	defer cancel()
	return p.e.removeRun(ctx, part{roleRun, p.d.Project, p.d.ID}, p.id)
}

// runGrace is how long the command of an abandoned one-off container has to exit.
const runGrace = 2 * time.Second

// removeRun removes a one-off container, unless id is "", and its mounted files.
func (e *Engine) removeRun(ctx context.Context, p part, id string) error {
	if id != "" {
		if err := e.remove(ctx, p, id, runGrace); err != nil {
			return err
		}
	}
	return e.removeOneOffFiles(ctx, p.project, p.deployment)
}

// SweepRuns implements engine.Exec.
func (e *Engine) SweepRuns(ctx context.Context) error {
	found, err := e.list(ctx, part{role: roleRun}, "")
	for _, c := range found {
		if c.Labels[labelProcess] != e.process() {
			err = errors.Join(err, e.removeRun(ctx, part{roleRun, c.Labels[labelProject], c.Labels[labelDeployment]}, c.ID))
		}
	}
	return err
}

// containerProcess is the main process of a container that the engine removes when it exits.
type containerProcess struct {
	attachment
	e           *Engine
	id          string
	exit        <-chan exit
	stopWaiting context.CancelFunc // nil until the container is attached
}

// start attaches to the container and starts it. The caller must call detach, even after an error.
func (p *containerProcess) start(ctx context.Context, stdin bool) error {
	err := call(ctx, p.e.limits.call, "attach to container "+p.id, func(ctx context.Context) (err error) {
		p.conn, err = p.e.api.ContainerAttach(ctx, p.id, container.AttachOptions{Stream: true, Stdin: stdin, Stdout: true, Stderr: true, DetachKeys: noDetachKeys})
		return err
	})
	if err != nil {
		return err
	}
	var waiting context.Context
	waiting, p.stopWaiting = context.WithCancel(ctx)
	p.exit = p.e.exitOf(waiting, p.id) // start waiting before the container starts, because it is removed as soon as it exits
	return p.e.start(ctx, p.id)
}

func (p *containerProcess) running(ctx context.Context) bool {
	c, err := p.e.inspect(ctx, p.id)
	return err == nil && c.State.Running
}

func (p *containerProcess) detach() {
	if p.stopWaiting != nil {
		p.stopWaiting()
		p.conn.Close()
	}
}

// Wait implements engine.Process.
func (p *containerProcess) Wait(ctx context.Context, stdout, stderr io.Writer) (int, error) {
	if err := p.copyOutput(ctx, stdout, stderr, p.running); err != nil {
		return 0, err
	}
	select {
	case x := <-p.exit:
		return int(x.code), x.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// Resize implements engine.Process.
func (p *containerProcess) Resize(ctx context.Context, size api.TerminalSize) error {
	return call(ctx, p.e.limits.call, "resize the terminal", func(ctx context.Context) error {
		return p.e.api.ContainerResize(ctx, p.id, container.ResizeOptions{Width: uint(size.Columns), Height: uint(size.Rows)})
	})
}

// Signal implements engine.Process.
func (p *containerProcess) Signal(ctx context.Context, name string) error {
	return withSignalFaults(func() error {
		err := call(ctx, p.e.limits.call, "signal container "+p.id, func(ctx context.Context) error { return p.e.api.ContainerKill(ctx, p.id, name) })
		if cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err) { // the container has exited
			return nil
		}
		return err
	})
}

// withExecHelper starts `kontiki exec-helper` in a container, calls run, and removes the container. The container has the
// labels of a copy helper, so SweepCopies removes it after a crash.
func (e *Engine) withExecHelper(ctx context.Context, project string, host container.HostConfig, args []string, run func(*containerProcess) error) (err error) {
	labels := e.labels(part{role: roleCopy, project: project})
	labels[labelProcess] = e.process()
	host.CapDrop, host.SecurityOpt = []string{"ALL"}, append(host.SecurityOpt, "no-new-privileges:true")
	host.ReadonlyRootfs, host.AutoRemove, host.LogConfig = true, true, container.LogConfig{Type: "none"}
	created := false
	create := func(img string) (id string, err error) {
		err = call(context.WithoutCancel(ctx), e.limits.call, "create a helper container", func(ctx context.Context) error {
			c, err := e.api.ContainerCreate(ctx, &container.Config{Image: img, Labels: labels, Entrypoint: []string{binaryPath, "exec-helper"}, Cmd: args,
				AttachStdin: true, OpenStdin: true, StdinOnce: true}, &host, nil, nil, "")
			id, created = c.ID, err == nil
			return err
		})
		return id, err
	}
	for range 3 { // another helper may remove the shared image just before it is used here
		err = e.withHelper(ctx, create, func(id string) error {
			p := &containerProcess{e: e, id: id}
			defer p.detach()
			if err := p.start(ctx, true); err != nil {
				return err
			}
			return run(p)
		})
		if created || !cerrdefs.IsNotFound(err) {
			break
		}
	}
	return err
}

// waitHelper copies a helper's output until it exits, and returns its error message if it has failed.
func (p *containerProcess) waitHelper(ctx context.Context, stdout io.Writer) error {
	var stderr tailBuffer
	code, err := p.Wait(ctx, stdout, &stderr)
	if err == nil && code != 0 {
		err = errs.New(errs.Conflict, "%s", cmp.Or(strings.TrimPrefix(strings.TrimSpace(stderr.String()), "kontiki: "), "the helper container was stopped"))
	}
	return err
}
