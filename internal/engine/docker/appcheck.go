package docker

import (
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"kontiki/errs"
	"kontiki/fsm"
)

// CheckContainer makes one check of the deployment's container: that it runs and, by the spec's type, the image's own
// check, a command or a TCP connection. It fails with errs.Unhealthy; one that has ended says with which exit code and
// its last lines, by an error whose method Ended reports true; one that was started too lately to tell, by one whose method Young
// does; one that was stopped with its engine, by errs.DockerError and a method Interrupted. http reports that the spec wants HTTP, which is not checked here. An engine that fails is no answer: that error is the
// engine's.
func (e *Engine) CheckContainer(ctx context.Context, d *fsm.Deployment) (http bool, err error) {
	p := application(d.Project, d.ID)
	found, err := e.find(ctx, p)
	if err != nil {
		return false, err
	}
	if len(found) == 0 {
		return false, errs.New(errs.Unhealthy, "%s does not exist on node %q", p, e.cfg.NodeID)
	}
	slices.SortStableFunc(found, func(a, b container.InspectResponse) int {
		return rank(a.State) - rank(b.State)
	})
	return e.check(ctx, d, found[0])
}

// rank puts the container first that runs.
func rank(s *container.State) int {
	switch {
	case s.Running && !s.Paused && !s.Restarting:
		return 0
	case s.Running || s.Restarting:
		return 1
	}
	return 2
}

// ended reports whether a container will not run again by itself.
func ended(s *container.State) bool {
	return !s.Running && !s.Restarting && s.Status != container.StateCreated
}

// check makes one check of a container.
func (e *Engine) check(ctx context.Context, d *fsm.Deployment, c container.InspectResponse) (http bool, err error) {
	p := application(d.Project, d.ID)
	switch s := c.State; {
	case s.Status == container.StateCreated:
		return false, errs.New(errs.Unhealthy, "%s has not been started", p)
	case s.Restarting: // its policy starts it again
		return false, restartingError{e.exited(ctx, errs.Unhealthy, p, c)}
	case ended(s) && e.looks.missed(s.FinishedAt): // an engine that is restarted stops it, and starts only what has failed
		return false, interruptedError{errs.New(errs.DockerError, "%s was stopped while the engine was away", p)}
	case ended(s):
		return false, endedError{e.exited(ctx, errs.Unhealthy, p, c)}
	case s.Paused:
		return false, errs.New(errs.Unhealthy, "%s is paused", p).WithHint("resume it: docker unpause %s", strings.TrimPrefix(c.Name, "/"))
	}
	h := d.Spec.Health
	limited, cancel := context.WithTimeout(ctx, h.Timeout.Std())
	defer cancel()
	hasOwn := c.Config.Healthcheck != nil && hasTest(c.Config.Healthcheck.Test)
	switch {
	case h.Type == fsm.HealthHTTP:
		return true, nil
	case h.Type == fsm.HealthTCP:
		return false, e.checkTCP(limited, p, c)
	case h.Type == fsm.HealthCommand || h.Type == fsm.HealthDocker || hasOwn:
		return false, e.checkOwn(ctx, p, c, h.Timeout.Std())
	case h.Path != "":
		return true, nil
	case published(c) != "":
		return false, e.checkTCP(limited, p, c)
	}
	return false, e.checkSteady(p, c)
}

// checkSteady asks of a container that has neither port nor check to have run for a while: one that fails as it starts runs too,
// at the moment in which it is looked at.
func (e *Engine) checkSteady(p part, c container.InspectResponse) error {
	started, err := time.Parse(time.RFC3339Nano, c.State.StartedAt)
	if up := time.Since(started); err == nil && up >= 0 && up < e.limits.steady {
		return youngError{errs.New(errs.Unhealthy, "%s has no port and no health check: it counts as healthy when it has run for %s", p, e.limits.steady)}
	}
	return nil
}

// checkOwn asks the engine about the check the container was made with. As long as the engine has not made it, which it
// does for the first time an interval after the start, it is made here and now.
func (e *Engine) checkOwn(ctx context.Context, p part, c container.InspectResponse, limit time.Duration) error {
	if c.State.Health == nil || c.Config.Healthcheck == nil {
		return errs.New(errs.Unhealthy, "the engine does not check the health of %s", p)
	}
	switch c.State.Health.Status {
	case container.Healthy:
		return nil
	case container.Unhealthy:
		output := ""
		if log := c.State.Health.Log; len(log) > 0 {
			output = ending(log[len(log)-1].Output)
		}
		return errs.New(errs.Unhealthy, "the health check of %s fails: %s", p, output)
	}
	return e.execute(ctx, p, c, limit)
}

// execute runs the container's check in it.
func (e *Engine) execute(ctx context.Context, p part, c container.InspectResponse, limit time.Duration) error {
	t, err := e.tracked(p)
	if err != nil {
		return err
	}
	if err := e.stillRuns(ctx, p, t); err != nil {
		return err
	}
	var made container.ExecCreateResponse
	err = call(ctx, e.limits.call, "prepare the health check of "+p.String(), func(ctx context.Context) (err error) {
		made, err = e.api.ContainerExecCreate(ctx, c.ID, container.ExecOptions{Cmd: command(c.Config), AttachStdout: true, AttachStderr: true})
		return err
	})
	if err != nil {
		return err
	}
	output, err := e.attach(ctx, made.ID, limit)
	if errs.CodeOf(err) == errs.DockerTimeout && ctx.Err() == nil {
		t.check.Store(&made.ID)
		return errs.New(errs.Unhealthy, "the health check of %s did not end within %s: %s", p, limit, output)
	}
	if err != nil {
		return err
	}
	result, err := e.inspectExec(ctx, made.ID)
	if err == nil && result.ExitCode != 0 {
		err = errs.New(errs.Unhealthy, "the health check of %s ended with exit code %d: %s", p, result.ExitCode, output)
	}
	return err
}

// stillRuns refuses to run a check beside one that did not end: the engine cannot end it, and they would add up.
func (e *Engine) stillRuns(ctx context.Context, p part, t *tracked) error {
	id := t.check.Load()
	if id == nil {
		return nil
	}
	if last, err := e.inspectExec(ctx, *id); err == nil && last.Running {
		return errs.New(errs.Unhealthy, "the previous health check of %s is still running", p)
	}
	t.check.CompareAndSwap(id, nil)
	return nil
}

func (e *Engine) inspectExec(ctx context.Context, id string) (out container.ExecInspect, err error) {
	err = call(ctx, e.limits.call, "inspect health check "+id, func(ctx context.Context) (err error) {
		out, err = e.api.ContainerExecInspect(ctx, id)
		return err
	})
	return out, err
}

// attach starts what was prepared and gives the end of its output when it ends.
func (e *Engine) attach(ctx context.Context, id string, limit time.Duration) (string, error) {
	var output tailBuffer
	err := call(ctx, limit, "run health check "+id, func(ctx context.Context) error {
		conn, err := e.api.ContainerExecAttach(ctx, id, container.ExecAttachOptions{})
		if err != nil {
			return err
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, conn.Close)()
		_, err = stdcopy.StdCopy(&output, &output, conn.Reader)
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return err
	})
	return ending(output.String()), err
}

// tailBuffer keeps the end of what is written: a check may write without end until its time is over.
type tailBuffer struct{ kept []byte }

func (b *tailBuffer) Write(p []byte) (int, error) {
	const most = mostSaid + utf8.UTFMax // more than ending gives, which so sees that something is missing
	b.kept = append(b.kept, p[max(0, len(p)-most):]...)
	if extra := len(b.kept) - most; extra > 0 {
		b.kept = b.kept[:copy(b.kept, b.kept[extra:])]
	}
	return len(p), nil
}

func (b *tailBuffer) String() string { return string(b.kept) }

// command gives the words of a container's check.
func command(c *container.Config) []string {
	test := c.Healthcheck.Test
	if test[0] != "CMD-SHELL" {
		return test[1:]
	}
	shell := []string(c.Shell)
	if len(shell) == 0 {
		shell = []string{"/bin/sh", "-c"}
	}
	return append(slices.Clone(shell), test[1])
}

// hold is how long a connection has to stay open to count: the engine's own proxy takes every connection at once, and
// closes it when the application takes none.
const hold = 100 * time.Millisecond

// checkTCP connects to the application: in its own network where that can be reached, or else through the published port.
func (e *Engine) checkTCP(ctx context.Context, p part, c container.InspectResponse) error {
	at, err := url.Parse(published(c))
	if err != nil || at.Host == "" {
		return errs.New(errs.Unhealthy, "%s has no published port", p)
	}
	if inside := e.inside(c); inside != "" {
		known, err := connects(ctx, inside)
		switch {
		case known && err == nil:
			return nil
		case known:
			return deaf(p, err)
		}
	}
	if err := staysOpen(ctx, at.Host); err != nil {
		return deaf(p, err)
	}
	return nil
}

func deaf(p part, err error) error {
	return errs.New(errs.Unhealthy, "%s does not accept connections: %w", p, err).
		WithHint("make the application listen on 0.0.0.0 and on the port in $PORT, or set port: to the one that it uses")
}

// inside gives the address of the application in the container's network, "" when the engine may be on another machine.
func (e *Engine) inside(c container.InspectResponse) string {
	if !strings.HasPrefix(e.api.DaemonHost(), "unix://") {
		return ""
	}
	for port, bindings := range c.NetworkSettings.Ports {
		for _, n := range c.NetworkSettings.Networks {
			if len(bindings) > 0 && n.IPAddress != "" {
				return net.JoinHostPort(n.IPAddress, port.Port())
			}
		}
	}
	return ""
}

// connects tries a connection. known is false when the address does not lead to the container from here.
func connects(ctx context.Context, address string) (known bool, err error) {
	dialer := &net.Dialer{Timeout: time.Second}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		return true, conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED), err
}

// staysOpen reports an error when the connection is closed at once.
func staysOpen(ctx context.Context, address string) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(hold)); err != nil {
		return err
	}
	if _, err = conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		err = errors.New("the connection was closed at once")
	}
	return err
}
