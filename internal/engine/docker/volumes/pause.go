package volumes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/volume"
)

// The node never pauses a container itself: if it were killed or frozen, nothing would resume the container. It starts
// a watchdog process (HoldPaused) that pauses the container for at most the duration of a lease, unless the node renews it.

// Pause is a request to HoldPaused.
type Pause struct {
	Containers []string
	Lease      time.Duration // counts from the first request to the engine
	// Image, Cluster and Node are the image and the labels of a helper container, which may be needed to resume the containers.
	Image, Cluster, Node string
}

// HoldPaused pauses containers and writes one line to out. It resumes the containers when the reader in reaches its
// end, when the lease expires, or when ctx is canceled. It returns nil only
// if the reader reached its end and no container ran in the meantime. It then writes the duration of the pause to out.
func HoldPaused(ctx context.Context, p Pause, in io.Reader, out io.Writer) error {
	signal.Ignore(syscall.SIGPIPE) // a write to the pipe of a dead node must not kill this process
	cli, err := daemon.Open(ctx, engine.Config{ClusterID: p.Cluster, NodeID: p.Node, Logger: slog.New(slog.DiscardHandler), Lazy: true})
	if err != nil {
		return err
	}
	defer cli.API.Close()
	e := New(cli, toolbox.New(cli, toolbox.Binary{}))
	before, err := e.startTimes(ctx, p.Containers) // inspecting a paused container may block
	if err != nil {
		return err
	}
	f, start := e.newFreezer(p.Image), time.Now()
	leased, cancel := withLease(ctx, p.Lease, in)
	defer cancel()
	held, err := f.pause(leased, p.Containers)
	if err == nil {
		if _, err = fmt.Fprintln(out, "paused"); err == nil {
			<-leased.Done()
			if err = context.Cause(leased); errors.Is(err, io.EOF) {
				err = nil
			}
		}
	}
	found, failed := f.Resume(ctx, p.Containers...)
	paused := time.Since(start)
	if err = errors.Join(err, failed); err != nil {
		return err
	}
	for i, state := range found {
		if state == container.StateRunning || held[i] && state != container.StatePaused { // stopping a container resumes it first
			return errors.New("a container was resumed or stopped while its volumes were being copied")
		}
	}
	switch after, err := e.startTimes(ctx, p.Containers); {
	case err != nil:
		return err
	case !slices.Equal(before, after):
		return errors.New("a container was restarted or removed while its volumes were being copied")
	}
	_, err = fmt.Fprintln(out, paused)
	return err
}

// pause pauses the containers that are running, and reports which it has paused. If ctx ends or the engine stalls, it thaws the
// containers until the engine responds: a canceled request could still take effect, after the containers had been resumed.
func (f Freezer) pause(ctx context.Context, ids []string) ([]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, f.Limits.Call)
	defer cancel()
	detached, held, results := context.WithoutCancel(ctx), make([]bool, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		result := make(chan error, 1)
		go func() {
			err := daemon.CallWithin(detached, maxCopyPause, "pause container "+id, func(ctx context.Context) error { return f.API.ContainerPause(ctx, id) })
			if held[i] = err == nil; cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err) { // a conflict means that it is not running
				err = nil
			}
			result <- err
		}()
		wg.Go(func() {
			select {
			case results[i] = <-result:
			case <-ctx.Done():
				_ = f.Set(detached, id, false) // await tries again
				results[i] = errors.Join(fmt.Errorf("the engine did not pause container %s in time: %w", id, context.Cause(ctx)), f.await(detached, id, stallTimeout, result))
			}
		})
	}
	wg.Wait()
	return held, errors.Join(results...)
}

// withLease returns a context that ends when the lease expires, or with the cause io.EOF when the reader in reaches its end.
// Any data from the reader renews the lease.
func withLease(ctx context.Context, lease time.Duration, in io.Reader) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	expiry := time.AfterFunc(lease, func() { cancel(fmt.Errorf("%w of %s", volume.ErrPauseLimit, lease)) })
	go func() {
		_, _ = io.Copy(iofunc.Writer(func(b []byte) (int, error) { expiry.Reset(lease); return len(b), nil }), in) // a read error also releases the pause
		cancel(io.EOF)
	}()
	return ctx, func() { expiry.Stop(); cancel(nil) }
}

// startTimes returns when each container last started, or "" for a container that does not exist.
func (vm *Manager) startTimes(ctx context.Context, ids []string) ([]string, error) {
	times := make([]string, len(ids))
	for i, id := range ids {
		switch c, err := vm.InspectContainer(ctx, id); {
		case cerrdefs.IsNotFound(err):
		case err != nil:
			return nil, err
		default:
			times[i] = c.State.StartedAt
		}
	}
	return times, nil
}

// WhilePaused calls read while the containers are paused, for at most the given duration, and returns how long they were
// paused. If the pause ends early, read's context is canceled and an error is returned, which wraps
// volume.ErrPauseLimit if the duration was the cause. Calling renew restarts the duration.
func (vm *Manager) WhilePaused(ctx context.Context, ids []string, duration time.Duration, read func(ctx context.Context, renew func()) error) (time.Duration, error) {
	if len(ids) == 0 {
		return 0, read(ctx, func() {})
	}
	allowCommands, err := vm.excludeCommands(ctx, ids)
	if err != nil {
		return 0, err
	}
	defer allowCommands()
	vm.watchdogs.RLock()
	defer vm.watchdogs.RUnlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stdout, stderr bytes.Buffer
	paused, ready := context.WithCancel(ctx)
	defer ready()
	cmd := exec.Command(vm.toolbox.Binary.Path, append([]string{"volume-data", "pause", "--lease", duration.String(),
		"--image", vm.toolbox.Binary.Tag(), "--cluster", vm.Config.ClusterID, "--node", vm.Config.NodeID}, ids...)...)
	cmd.Env = append(os.Environ(), "DOCKER_HOST="+vm.Host())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // signals to the node's process group must not reach the watchdog
	cmd.Stdout, cmd.Stderr = iofunc.Writer(func(b []byte) (int, error) { ready(); return stdout.Write(b) }), &stderr
	lease, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, fmt.Errorf("failed to start the process that pauses containers: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait(); cancel(); allowCommands() }() // read may still be blocked
	<-paused.Done()
	if err = ctx.Err(); err == nil {
		var renewed time.Time
		err = read(ctx, func() {
			if time.Since(renewed) > duration/10 {
				renewed = time.Now()
				_, _ = lease.Write([]byte{'\n'}) // if the lease has expired, the watchdog's exit status reports that
			}
		})
	}
	_ = lease.Close() // Wait may have closed it
	if failed := <-exited; failed != nil {
		reason, _, _ := strings.Cut(strings.TrimPrefix(stderr.String(), "kontiki: "), "\n")
		ended := errs.New(errs.DockerError, "the volume copy was discarded because the containers resumed before it finished: %w",
			volume.ExitError{Code: cmd.ProcessState.ExitCode(), Message: errs.Line(cmp.Or(reason, failed.Error()))}).WithHint("check the node's Docker engine and network, then try again")
		return 0, errors.Join(ended, vm.resume(ctx, ids...)) // resume the containers here too, in case the watchdog was killed
	}
	if err != nil {
		return 0, err
	}
	return time.ParseDuration(strings.TrimSpace(strings.TrimPrefix(stdout.String(), "paused")))
}

// DelayPause waits for the end of a container's pause, and delays the next one until release is called. If a container is paused
// while Docker starts a command in it, the command fails, and the engine can stop responding about that container's commands for a while.
func (vm *Manager) DelayPause(ctx context.Context, id string) (release func(), err error) {
	return vm.pauses.Shared(ctx, id, nil)
}

// excludeCommands waits for the commands that are starting in the containers, and delays others until allow is called.
func (vm *Manager) excludeCommands(ctx context.Context, ids []string) (allow func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*vm.Limits.Call)
	defer cancel()
	var held []func()
	allow = sync.OnceFunc(func() {
		for _, release := range held {
			release()
		}
	})
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		release, err := vm.pauses.Exclusive(ctx, id, nil)
		if err != nil {
			allow()
			return nil, fmt.Errorf("failed to pause container %s, in which commands are starting: %w", id, err)
		}
		held = append(held, release)
	}
	return allow, nil
}

// lockUsers locks the project's volumes, and its containers that mount one of the given ones. Nothing else on this node
// changes these containers or starts a one-off container until unlock is called. The caller must call unlock even after an error.
func (vm *Manager) lockUsers(ctx context.Context, project string, of []mount.Mount) (unlock func(), err error) {
	unlockVolumes, err := vm.LockVolumes(ctx, project)
	if err != nil {
		return func() {}, err
	}
	held := map[daemon.Part]func(){}
	unlock = func() {
		for _, unlock := range held {
			vm.pauseEnds.Store(project, time.Now())
			unlock()
		}
		unlockVolumes()
	}
	found, err := vm.ListContainers(ctx, "the containers of project "+project, container.ListOptions{Filters: daemon.Labelled(vm.volumeLabels(project))})
	for _, c := range found {
		p := daemon.App(project, c.Labels[daemon.LabelDeployment])
		if held[p] != nil || !daemon.IsWorkload(c.Labels[daemon.LabelRole]) || !slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool {
			return slices.ContainsFunc(of, func(o mount.Mount) bool { return o.Source == m.Name })
		}) {
			continue
		}
		unlockPart, err := vm.Lock(ctx, p)
		if err != nil {
			return unlock, err
		}
		vm.pauseEnds.Store(project, time.Now().Add(maxCopyPause))
		held[p] = unlockPart
	}
	return unlock, err
}

// maxCopyPause is how long a container may be paused for a copy before it is reported as unhealthy.
const maxCopyPause = 10 * time.Minute

// PausedSince implements engine.Engine.
func (vm *Manager) PausedSince(project string, since time.Time) bool {
	end, ok := vm.pauseEnds.Load(project)
	return ok && end.(time.Time).After(since)
}

// LockVolumes acquires the lock that keeps a one-off container from starting while the project's volumes are copied. A
// copy pauses only the containers that are already running, so a new one could write to the volumes during the copy.
func (vm *Manager) LockVolumes(ctx context.Context, project string) (unlock func(), err error) {
	return vm.Lock(ctx, daemon.Part{Role: daemon.RoleCopy, Project: project})
}
