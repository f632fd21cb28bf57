package docker

import (
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/engine"
)

// scanMemory limits the scanner, whose memory grows with the number of blocks and files. It includes the page cache.
const scanMemory = 4 << 30

// ScanVolumes implements engine.Engine.
func (e *Engine) ScanVolumes(ctx context.Context, project string, names, pausing []string, maxPause time.Duration, session engine.ScanSession) error {
	mounts, err := e.requiredMounts(ctx, project, names)
	if err != nil {
		return err
	}
	pausedMounts := slices.DeleteFunc(slices.Clone(mounts), func(m mount.Mount) bool { return !slices.Contains(pausing, path.Base(m.Target)) })
	return e.withHelper(ctx, copier(project, helperScan, mounts...), func(id string) error {
		stdin, in := io.Pipe()
		out, stdout := io.Pipe()
		ended := make(chan error, 1)
		go func() {
			err := e.stream(ctx, id, stdin, stdout)
			stdin.Close()
			stdout.Close()
			ended <- err
		}()
		err := session(in, out, func(during func() error) (time.Duration, error) {
			return e.pauseWriters(ctx, project, pausedMounts, maxPause, func(ctx context.Context) error {
				defer context.AfterFunc(ctx, func() { out.Close() })() // do not keep the containers locked for a scan that will be discarded
				return during()
			})
		})
		in.CloseWithError(err)
		out.Close()
		failed := <-ended
		if err == nil || failed != nil && (errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe)) {
			return failed // the container's error explains why the session was cut off
		}
		return err
	})
}

// requiredMounts is like existingMounts, but fails if a volume is missing.
func (e *Engine) requiredMounts(ctx context.Context, project string, names []string) ([]mount.Mount, error) {
	mounts, err := e.existingMounts(ctx, project, names)
	if err == nil && len(mounts) < len(names) {
		err = errs.New(errs.NotFound, "a volume of project %q is missing", project).WithHint("list its volumes: kontiki volume list %s", project)
	}
	return mounts, err
}

// existingMounts returns read-only mounts of the named volumes that exist; see engine.VolumeAt.
func (e *Engine) existingMounts(ctx context.Context, project string, names []string) (mounts []mount.Mount, err error) {
	all, err := e.volumesOf(ctx, project)
	for _, v := range all {
		name := v.Labels[labelVolume]
		if slices.ContainsFunc(names, func(wanted string) bool {
			wanted, generation, explicit := engine.ParseVolumeAt(wanted)
			if !explicit {
				generation = e.volumeGeneration(project, wanted)
			}
			return wanted == name && v.Name == e.volumeNameAt(project, name, generation)
		}) {
			mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Source: dataOf(*v), Target: volumesMount + "/" + name, ReadOnly: true})
		}
	}
	return mounts, err
}

// pauseWriters calls during while all containers that use the volumes are paused, and returns how long that took. The
// watchdog resumes the containers after limit, whatever happens to this process.
func (e *Engine) pauseWriters(ctx context.Context, project string, mounts []mount.Mount, limit time.Duration, during func(context.Context) error) (time.Duration, error) {
	unlock, err := e.lockUsers(ctx, project, mounts)
	defer unlock()
	if err != nil {
		return 0, err
	}
	since, err := e.engineTime(ctx)
	if err != nil {
		return 0, err
	}
	users, err := e.volumeUsers(ctx, project, mounts)
	if err != nil {
		return 0, err
	}
	paused, err := e.whilePaused(ctx, users, limit, func(ctx context.Context, _ func()) error { return during(ctx) })
	switch {
	case errors.Is(err, errPauseEnded) && strings.Contains(err.Error(), leaseExpired):
		return 0, errs.New(errs.Timeout, "%s (%s)", engine.PauseExceeded, limit).
			WithHint("raise snapshots.max_pause, or create a snapshot with kontiki volume snapshot --max-pause; volume export --snapshot can then use it")
	case err != nil:
		return 0, err
	}
	after, err := e.volumeUsers(ctx, project, mounts)
	if err != nil {
		return 0, err
	}
	exited, err := e.unmountedSince(ctx, since, mounts) // a job may have started and finished during the pause
	if err == nil && slices.ContainsFunc(append(after, exited...), func(id string) bool { return !slices.Contains(users, id) }) {
		err = errs.New(errs.Conflict, "another container used the volumes while they were being copied").WithHint("try again")
	}
	return paused, err
}

// engineTime returns the time of the engine's clock, in RFC 3339 format.
func (e *Engine) engineTime(ctx context.Context) (string, error) {
	info, err := query(ctx, e, "read the engine's time", e.api.Info)
	return info.SystemTime, err
}

// unmountedSince returns the containers that have unmounted one of the volumes since the given engineTime.
func (e *Engine) unmountedSince(ctx context.Context, since string, of []mount.Mount) (ids []string, err error) {
	until, err := e.engineTime(ctx)
	if err != nil {
		return nil, err
	}
	args := filters.NewArgs(filters.Arg("type", string(events.VolumeEventType)), filters.Arg("event", string(events.ActionUnmount)))
	err = e.pastEvents(ctx, e.limits.call, events.ListOptions{Since: since, Until: until, Filters: args}, func(m events.Message) {
		if slices.ContainsFunc(of, func(o mount.Mount) bool { return o.Source == m.Actor.ID }) {
			ids = append(ids, m.Actor.Attributes["container"])
		}
	})
	return ids, err
}

// volumeUsers returns the project's running containers, including tasks, that mount one of the volumes.
func (e *Engine) volumeUsers(ctx context.Context, project string, of []mount.Mount) (ids []string, err error) {
	found, err := e.listContainers(ctx, "the containers of project "+project, container.ListOptions{Filters: labelled(e.volumeLabels(project))})
	for _, c := range found {
		uses := func(m container.MountPoint) bool {
			return slices.ContainsFunc(of, func(o mount.Mount) bool { return o.Source == m.Name && (m.RW || c.Labels[labelRole] != roleCopy) })
		}
		if slices.ContainsFunc(c.Mounts, uses) {
			ids = append(ids, c.ID)
		}
	}
	return ids, err
}

// VolumesBusy implements engine.Engine.
func (e *Engine) VolumesBusy(ctx context.Context, project string, names []string) (bool, error) {
	release, err := e.lockVolumes(ctx, project)
	if err != nil {
		return false, err
	}
	defer release()
	mounts, err := e.existingMounts(ctx, project, names)
	if err != nil {
		return false, err
	}
	users, err := e.volumeUsers(ctx, project, mounts)
	return len(users) > 0, err
}

// AwaitExecs implements engine.Engine.
func (e *Engine) AwaitExecs(ctx context.Context, d *fsm.Deployment) error {
	c, err := e.running(ctx, d)
	if err != nil {
		return err
	}
	for _, id := range c.ExecIDs {
		for {
			state, err := e.inspectExec(ctx, id)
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
