package docker

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
)

// The node never pauses a container itself: if it were killed or frozen, nothing would resume the container. It starts
// a watchdog process (HoldPaused) that pauses the container for the duration of a lease, and the node renews the lease
// while the copy makes progress.

// pauseLease is how long containers stay paused while a copy makes no progress. Tests shorten it.
var pauseLease = 30 * time.Second

// errPauseEnded marks a copy during which a container may have written to its volumes.
var errPauseEnded = errors.New("the volume copy was discarded because the containers resumed before it finished")

// leaseExpired starts the watchdog's message about an expired lease.
const leaseExpired = "the copy made no progress for"

// HoldPaused pauses containers and writes one line to out. It resumes the containers when the reader in reaches its
// end, when no data arrives on that reader for the duration of the lease, or when ctx is canceled. It returns nil only
// if the reader reached its end and no container ran in the meantime.
func HoldPaused(ctx context.Context, ids []string, lease time.Duration, in io.Reader, out io.Writer) (err error) {
	signal.Ignore(syscall.SIGPIPE) // a write to the pipe of a dead node must not kill this process
	api, err := newClient("")
	if err != nil {
		return err
	}
	defer api.Close()
	e := &Engine{api: api, limits: defaultLimits}
	defer func() { err = errors.Join(err, e.resume(ctx, ids...)) }()
	for _, id := range ids {
		err := call(context.WithoutCancel(ctx), e.limits.call, "pause container "+id, func(ctx context.Context) error { return api.ContainerPause(ctx, id) })
		if err != nil && !cerrdefs.IsNotFound(err) && !cerrdefs.IsConflict(err) { // a conflict means that it is not running
			return err
		}
	}
	before, err := e.startTimes(ctx, ids)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(out, "paused"); err != nil {
		return err
	}
	if err := awaitRelease(ctx, lease, in); err != nil {
		return err
	}
	after, err := e.startTimes(ctx, ids)
	if err == nil && !slices.Equal(before, after) {
		err = errors.New("a container was restarted or removed")
	}
	return err
}

// awaitRelease returns nil when the reader in reaches its end. Any data that arrives on the reader renews the lease.
func awaitRelease(ctx context.Context, lease time.Duration, in io.Reader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	expiry := time.AfterFunc(lease, func() { cancel(fmt.Errorf("%s %s", leaseExpired, lease)) })
	defer expiry.Stop()
	go func() {
		_, _ = io.Copy(writerFunc(func(b []byte) (int, error) { expiry.Reset(lease); return len(b), nil }), in) // a read error also releases the pause
		cancel(io.EOF)
	}()
	<-ctx.Done()
	if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// startTimes returns when each container last started, or "" for a container that does not exist. It fails if any of
// the containers is running and not paused.
func (e *Engine) startTimes(ctx context.Context, ids []string) ([]string, error) {
	times := make([]string, len(ids))
	for i, id := range ids {
		switch c, err := e.inspect(ctx, id); {
		case cerrdefs.IsNotFound(err):
		case err != nil:
			return nil, err
		case c.State.Running && !c.State.Paused && !c.State.Restarting:
			return nil, fmt.Errorf("container %s is not paused", strings.TrimPrefix(c.Name, "/"))
		default:
			times[i] = c.State.StartedAt
		}
	}
	return times, nil
}

// resume unpauses any of the containers that are paused, even if ctx is canceled. It retries until the timeout of one
// engine call expires.
func (e *Engine) resume(ctx context.Context, ids ...string) error {
	ctx = context.WithoutCancel(ctx)
	retry, cancel := context.WithTimeout(ctx, e.limits.call)
	defer cancel()
	for {
		var failed error
		for _, id := range ids {
			c, err := e.inspect(ctx, id)
			if err == nil && c.State.Paused {
				err = call(ctx, e.limits.call, "resume container "+id, func(ctx context.Context) error { return e.api.ContainerUnpause(ctx, id) })
			}
			if !cerrdefs.IsNotFound(err) {
				failed = errors.Join(failed, err)
			}
		}
		if failed == nil || backoff.For(retry, time.Second) != nil {
			return failed
		}
	}
}

// whilePaused calls read while the containers are paused. read is given a writer that forwards to w and renews the
// lease on each write. If the pause ends early, read's context is canceled and the error wraps errPauseEnded.
func (e *Engine) whilePaused(ctx context.Context, ids []string, w io.Writer, read func(context.Context, io.Writer) error) error {
	return e.whilePausedFor(ctx, ids, pauseLease, w, read)
}

// whilePausedFor is like whilePaused, with a lease of the given duration.
func (e *Engine) whilePausedFor(ctx context.Context, ids []string, duration time.Duration, w io.Writer, read func(context.Context, io.Writer) error) error {
	if len(ids) == 0 {
		return read(ctx, w)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stderr bytes.Buffer
	paused, ready := context.WithCancel(ctx)
	defer ready()
	cmd := exec.Command(e.binary.path, append([]string{"volume-data", "pause", "--lease", duration.String()}, ids...)...)
	cmd.Env = append(os.Environ(), "DOCKER_HOST="+e.Host())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // signals to the node's process group must not reach the watchdog
	cmd.Stdout, cmd.Stderr = writerFunc(func(b []byte) (int, error) { ready(); return len(b), nil }), &stderr
	lease, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start the process that pauses containers: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait(); cancel() }()
	<-paused.Done()
	if err = ctx.Err(); err == nil {
		var renewed time.Time
		err = read(ctx, writerFunc(func(b []byte) (int, error) {
			if time.Since(renewed) > duration/10 {
				renewed = time.Now()
				_, _ = lease.Write([]byte{'\n'}) // renew the lease; if it has already expired, the watchdog's exit status reports that
			}
			return w.Write(b)
		}))
	}
	_ = lease.Close() // Wait may have closed it
	if failed := <-exited; failed != nil {
		reason, _, _ := strings.Cut(strings.TrimPrefix(stderr.String(), "kontiki: "), "\n")
		ended := errs.New(errs.DockerError, "%w: %s", errPauseEnded, errs.Line(cmp.Or(reason, failed.Error()))).WithHint("check the node's Docker engine and network, then try again")
		return errors.Join(ended, e.resume(ctx, ids...)) // resume the containers here too, in case the watchdog was killed
	}
	return err
}

// lockUsers locks and returns the project's containers that mount one of the volumes. Nothing else on this node changes
// these containers until unlock is called. The caller must call unlock even after an error.
func (e *Engine) lockUsers(ctx context.Context, project string, of []mount.Mount) (ids []string, unlock func(), err error) {
	held := map[part]*tracked{}
	unlock = func() {
		for _, t := range held {
			t.copied.Store(0)
			t.release()
		}
	}
	var found []container.Summary
	err = call(ctx, e.limits.call, "list the containers of project "+project, func(ctx context.Context) (err error) {
		found, err = e.api.ContainerList(ctx, container.ListOptions{Filters: labelled(e.volumeLabels(project))})
		return err
	})
	for _, c := range found {
		if role := c.Labels[labelRole]; role != roleApp && !slices.Contains(oneOffRoles, role) || !slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool {
			return slices.ContainsFunc(of, func(o mount.Mount) bool { return o.Source == m.Name })
		}) {
			continue
		}
		if p := application(project, c.Labels[labelDeployment]); held[p] == nil {
			t, err := e.hold(ctx, p)
			if err != nil {
				return nil, unlock, err
			}
			t.copied.Store(time.Now().Unix())
			held[p] = t
		}
		ids = append(ids, c.ID)
	}
	return ids, unlock, err
}

// maxCopyPause is how long a container may be paused for a copy before it is reported as unhealthy.
const maxCopyPause = 10 * time.Minute

// pausedForCopy reports whether a container has been paused for a copy of its volumes for less than maxCopyPause.
func (e *Engine) pausedForCopy(p part) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.parts[p]
	return t != nil && t.copied.Load() > time.Now().Add(-maxCopyPause).Unix()
}
