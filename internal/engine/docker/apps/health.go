package apps

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/supervisor"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
)

// dockerCheckTimeout is Docker's default timeout for a health check.
const dockerCheckTimeout = 30 * time.Second

// CheckContainer checks once that the deployment's container is running and, depending on the spec, runs the image's
// health check, a command or a TCP check. http is true if the spec requires an HTTP check, which the caller must run.
//
// A failed check is errs.Unhealthy. If the container has exited, the error has an Ended method and includes the exit
// code and the last output. If it has not run long enough to count as healthy, the error has a Young method. If an
// engine shutdown stopped it, the error is errs.DockerError with an Interrupted method. If the engine itself fails, the
// result is an engine error, not a failed check.
func (rn *Runner) CheckContainer(ctx context.Context, d *fsm.Deployment) (http bool, err error) {
	// An inventory lists all containers and then checks each one. The cache lacks the results of the engine's own health checks.
	if c, listed := rn.containers.JustListed(daemon.App(d.Project, d.ID)); listed && d.Live() && !hasHealthcheck(c) && !d.Spec.Container.Options().MayFinish {
		return rn.Check(ctx, d, c)
	}
	c, err := rn.containerOf(ctx, d)
	if err != nil {
		return false, err
	}
	if c == nil {
		return false, errs.New(errs.Unhealthy, "%s does not exist on node %q", daemon.App(d.Project, d.ID), rn.Config.NodeID)
	}
	return rn.Check(ctx, d, *c)
}

// containerOf returns the deployment's container, preferably a running one, or nil.
func (rn *Runner) containerOf(ctx context.Context, d *fsm.Deployment) (*container.InspectResponse, error) {
	found, err := rn.FindContainers(ctx, daemon.App(d.Project, d.ID))
	if err != nil || len(found) == 0 {
		return nil, err
	}
	c := slices.MinFunc(found, func(a, b container.InspectResponse) int { return rank(a.State) - rank(b.State) })
	if d.Spec.Container.Options().MayFinish && c.State.Running {
		rn.containers.ObserveFinisher(daemon.App(d.Project, d.ID), c)
	}
	return &c, nil
}

// InspectProcess implements engine.Engine.
func (rn *Runner) InspectProcess(ctx context.Context, d *fsm.Deployment) (engine.ContainerProcess, error) {
	c, err := rn.containerOf(ctx, d)
	if c == nil {
		return engine.ContainerProcess{}, err
	}
	p := containers.Sockets(*c)
	p.Started, _ = time.Parse(time.RFC3339Nano, c.State.StartedAt) // zero if it was never started
	p.PID = c.State.Pid
	p.HasHealthcheck, p.Finished = hasHealthcheck(*c), rn.containers.Finished(ctx, daemon.App(d.Project, d.ID), *c)
	for port := range c.HostConfig.PortBindings {
		p.Port = uint16(port.Int())
	}
	if d.Supervised() { // the supervisor's port is not the service's
		p.Port, p.Listening = 0, slices.DeleteFunc(p.Listening, func(at netip.AddrPort) bool { return at.Port() == supervisor.Port })
	}
	return p, nil
}

func hasHealthcheck(c container.InspectResponse) bool {
	return c.Config.Healthcheck != nil && hasTest(c.Config.Healthcheck.Test)
}

// rank orders container states, running first.
func rank(s *container.State) int {
	switch {
	case s.Running && !s.Paused && !s.Restarting:
		return 0
	case s.Running || s.Restarting:
		return 1
	}
	return 2
}

// Check runs one health check of a container.
func (rn *Runner) Check(ctx context.Context, d *fsm.Deployment, c container.InspectResponse) (http bool, err error) {
	p := daemon.App(d.Project, d.ID)
	switch s := c.State; {
	case s.Status == container.StateCreated:
		return false, errs.New(errs.Unhealthy, "%s has not been started", p)
	case rn.containers.Finished(ctx, p, c):
		return false, nil
	case s.Restarting: // the engine is applying the restart policy
		return false, restartingError{rn.containers.ExitError(ctx, errs.Unhealthy, p, c)}
	case daemon.Ended(s) && (d.Status == fsm.StatusRunning && rn.CheckListening(ctx) != nil || rn.containers.MissedEvent(s.FinishedAt)):
		// Do not blame the application for an exit during an engine outage. Restarting the engine stops all containers,
		// and the engine then restarts only those that exited with an error.
		return false, interruptedError{errs.New(errs.DockerError, "%s was stopped while the Docker engine was unreachable", p)}
	case daemon.Ended(s):
		return false, endedError{rn.containers.ExitError(ctx, errs.Unhealthy, p, c)}
	case s.Paused:
		return false, errs.New(errs.Unhealthy, "%s is paused", p).WithHint("resume the container: docker unpause %s", strings.TrimPrefix(c.Name, "/"))
	case d.Supervised():
		return false, rn.checkSupervised(ctx, d, c)
	}
	h := d.Spec.Health
	limited, cancel := context.WithTimeout(ctx, h.Timeout.Std())
	defer cancel()
	hasOwn, usual := hasHealthcheck(c), fsm.DefaultSpec().Health
	switch {
	case h.Type == fsm.HealthHTTP:
		return true, nil
	case h.Type == fsm.HealthTCP:
		return false, rn.checkTCP(limited, p, c)
	case hasOwn && d.Spec.Container.Compose != nil: // as in Compose, only the engine decides that the check has failed
		err := rn.checkOwn(ctx, p, c, cmp.Or(c.Config.Healthcheck.Timeout, dockerCheckTimeout))
		return false, pendingIf(c.State.Health != nil && c.State.Health.Status == container.Starting, err)
	case h.Type == fsm.HealthCommand || h.Type == fsm.HealthDocker || hasOwn:
		return false, rn.checkOwn(ctx, p, c, h.Timeout.Std())
	case h.Path != "":
		return true, nil
	case daemon.Published(c) != "":
		unlimited := h.StartPeriod == usual.StartPeriod && h.Interval == usual.Interval && h.Retries == usual.Retries
		return false, pendingIf(unlimited && c.RestartCount == 0, rn.checkTCP(limited, p, c))
	}
	return false, rn.checkSteady(p, c)
}

// checkSteady requires a container without a port or health check to have been running for a while, because even a
// container that crashes at startup runs briefly.
func (rn *Runner) checkSteady(p daemon.Part, c container.InspectResponse) error {
	started, err := time.Parse(time.RFC3339Nano, c.State.StartedAt)
	if up := time.Since(started); err == nil && up >= 0 && up < rn.Limits.Steady {
		return stillStartingError{errs.New(errs.Unhealthy, "%s is still starting: it has no port or health check, so it must run for %s to be considered healthy", p, rn.Limits.Steady)}
	}
	return nil
}

// checkOwn returns the result of the container's Docker health check. The engine does not run the check until one
// interval after the container starts, so until then checkOwn runs the check itself.
func (rn *Runner) checkOwn(ctx context.Context, p daemon.Part, c container.InspectResponse, limit time.Duration) error {
	if c.State.Health == nil || c.Config.Healthcheck == nil {
		return errs.New(errs.Unhealthy, "the Docker engine has no health status for %s", p)
	}
	switch c.State.Health.Status {
	case container.Healthy:
		return nil
	case container.Unhealthy:
		output := ""
		if log := c.State.Health.Log; len(log) > 0 {
			output = containers.TruncateOutput(log[len(log)-1].Output)
		}
		return errs.New(errs.Unhealthy, "health check failed: %s", cmp.Or(output, "no output"))
	}
	return rn.execute(ctx, p, c, limit)
}

// execute runs the health check command inside the container.
func (rn *Runner) execute(ctx context.Context, p daemon.Part, c container.InspectResponse, limit time.Duration) error {
	// The engine cannot kill a check that has timed out, so new checks would pile up.
	if id, ok := rn.timedOutChecks.Load(p); ok {
		if last, err := rn.InspectExec(ctx, id.(string)); err == nil && last.Running {
			return errs.New(errs.Unhealthy, "the previous health check is still running")
		}
		rn.timedOutChecks.CompareAndDelete(p, id)
	}
	brief, cancel := context.WithTimeout(ctx, rn.Limits.Open)
	release, err := rn.volumes.DelayPause(brief, c.ID)
	cancel()
	if err != nil {
		return errs.New(errs.Unhealthy, "%s is paused while its volumes are copied", p)
	}
	release = sync.OnceFunc(release)
	defer release()
	defer time.AfterFunc(rn.Limits.Call, release).Stop() // by then, the command has started
	made, err := daemon.Query(ctx, rn.Client, "prepare the health check of "+p.String(), func(ctx context.Context) (container.ExecCreateResponse, error) {
		return rn.API.ContainerExecCreate(ctx, c.ID, container.ExecOptions{Cmd: command(c.Config), AttachStdout: true, AttachStderr: true})
	})
	if err != nil {
		return err
	}
	output, err := rn.RunExec(ctx, made.ID, limit)
	if errs.CodeOf(err) == errs.DockerTimeout && ctx.Err() == nil {
		rn.timedOutChecks.Store(p, made.ID)
		return errs.New(errs.Unhealthy, "health check timed out after %s: %s", limit, cmp.Or(output, "no output"))
	}
	if err != nil {
		return err
	}
	result, err := rn.InspectExec(ctx, made.ID)
	if err == nil && result.ExitCode != 0 {
		err = errs.New(errs.Unhealthy, "health check exited with code %d: %s", result.ExitCode, cmp.Or(output, "no output"))
	}
	return err
}

// RunExec starts an exec, waits for it to finish and returns the end of its output.
func (rn *Runner) RunExec(ctx context.Context, id string, limit time.Duration) (string, error) {
	var output containers.TailBuffer
	err := daemon.CallWithin(ctx, limit, "run health check "+id, func(ctx context.Context) error {
		conn, err := daemon.Hijack(ctx, rn.API.ContainerExecAttach, id, container.ExecAttachOptions{})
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
	return containers.TruncateOutput(output.String()), err
}

// command returns the command line of a container's health check.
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

// checkTCP connects to the application, on the container's network if this node can reach that network, otherwise
// through the published port.
func (rn *Runner) checkTCP(ctx context.Context, p daemon.Part, c container.InspectResponse) error {
	at, err := url.Parse(daemon.Published(c))
	if err != nil || at.Host == "" {
		return errs.New(errs.Unhealthy, "%s has no published port", p)
	}
	if inside := rn.containers.InternalAddress(c); inside != "" {
		known, err := connects(ctx, inside)
		switch {
		case known && err == nil:
			return nil
		case known:
			return notListening(err)
		}
	}
	if err := staysOpen(ctx, at.Host, rn.Limits.Open); err != nil {
		return notListening(err)
	}
	return nil
}

func notListening(err error) error {
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		err = failed.Err // without the address, which only this node uses
	}
	return errs.New(errs.Unhealthy, "the container does not accept connections: %w", err).
		WithHint("make the application listen on 0.0.0.0:$PORT, or set \"port\" to the port that the application uses")
}

// connects tries to connect to address. known is false if the container is not reachable at that address from this
// node.
func connects(ctx context.Context, address string) (known bool, err error) {
	dialer := &net.Dialer{Timeout: time.Second}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		return true, conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED), err
}

// staysOpen returns an error if a connection to address fails or is closed within hold. The engine's proxy accepts every
// connection, and then closes the connection if the application does not accept it.
func staysOpen(ctx context.Context, address string, hold time.Duration) error {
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
		err = errors.New("the connection was closed immediately")
	}
	return err
}

// endedError wraps an errs.Error that says why a container exited.
type endedError struct{ error }

// Ended reports that the container has exited and will not become healthy.
func (endedError) Ended() bool { return true }

func (e endedError) Unwrap() error { return e.error }

// interruptedError wraps an errs.Error for a container that was stopped during an engine outage.
type interruptedError struct{ error }

// Interrupted reports that the container must be started again.
func (interruptedError) Interrupted() bool { return true }

func (e interruptedError) Unwrap() error { return e.error }

// restartingError wraps an errs.Error for a container that exited and that the engine is about to restart.
type restartingError struct{ error }

// Restarting reports that the container is being restarted.
func (restartingError) Restarting() bool { return true }

func (e restartingError) Unwrap() error { return e.error }

// stillStartingError wraps an errs.Error for a container that has not run long enough to count as healthy.
type stillStartingError struct{ error }

// Young reports that the container is still starting, which does not count as a failed check.
func (stillStartingError) Young() bool { return true }

func (e stillStartingError) Unwrap() error { return e.error }

// pendingError wraps an errs.Error for a container that may just be slow to start.
type pendingError struct{ error }

// Pending reports that the failed check is not final.
func (pendingError) Pending() bool { return true }

func (e pendingError) Unwrap() error { return e.error }

// pendingIf marks a failed check as pending. It returns other errors unchanged.
func pendingIf(pending bool, err error) error {
	if pending && errs.CodeOf(err) == errs.Unhealthy {
		return pendingError{err}
	}
	return err
}
