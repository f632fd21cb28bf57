package docker

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/internal/engine"
)

// ScanVolumes implements engine.Engine.
func (e *Engine) ScanVolumes(ctx context.Context, project string, names []string, maxPause time.Duration, session engine.ScanSession) (paused time.Duration, err error) {
	mounts, err := e.existingMounts(ctx, project, names)
	if err != nil {
		return 0, err
	}
	if len(mounts) < len(names) {
		return 0, errs.New(errs.NotFound, "a volume of project %q is missing", project).WithHint("list its volumes: kontiki volume list %s", project)
	}
	pause := func(during func() error) (err error) {
		paused, err = e.pauseWriters(ctx, project, mounts, maxPause, during)
		return err
	}
	err = e.withCopier(ctx, project, "scan", mounts, func(copier string) error {
		stdin, in := io.Pipe()
		out, stdout := io.Pipe()
		ended := make(chan error, 1)
		go func() {
			err := e.stream(ctx, copier, stdin, stdout)
			stdin.Close()
			stdout.Close()
			ended <- err
		}()
		err := session(in, out, pause)
		in.CloseWithError(err)
		out.Close()
		failed := <-ended
		if err == nil || failed != nil && (errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe)) {
			return failed // the container's error explains why the session was cut off
		}
		return err
	})
	return paused, err
}

// existingMounts returns read-only mounts of the named volumes that exist.
func (e *Engine) existingMounts(ctx context.Context, project string, names []string) (mounts []mount.Mount, err error) {
	all, err := e.volumesOf(ctx, project)
	for _, v := range all {
		if name := v.Labels[labelVolume]; slices.Contains(names, name) && v.Name == e.volumeName(project, name) {
			mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Source: dataOf(*v), Target: volumesMount + "/" + name, ReadOnly: true})
		}
	}
	return mounts, err
}

// pauseWriters calls during while all containers that use the volumes are paused, and returns how long that took. The lease
// is never renewed, so the watchdog resumes the containers after limit, whatever happens to this process.
func (e *Engine) pauseWriters(ctx context.Context, project string, mounts []mount.Mount, limit time.Duration, during func() error) (time.Duration, error) {
	release, err := e.lockVolumes(ctx, project)
	if err != nil {
		return 0, err
	}
	defer release()
	_, unlock, err := e.lockUsers(ctx, project, mounts)
	defer unlock()
	if err != nil {
		return 0, err
	}
	users, err := e.volumeUsers(ctx, project, mounts)
	if err != nil {
		return 0, err
	}
	var start time.Time
	err = e.whilePausedFor(ctx, users, limit, io.Discard, func(context.Context, io.Writer) error {
		start = time.Now()
		return during()
	})
	paused := time.Since(start)
	switch {
	case errors.Is(err, errPauseEnded) && !start.IsZero() && paused >= limit:
		return 0, errs.New(errs.Timeout, "the changes could not be copied within the maximum pause of %s", limit).WithHint("raise snapshots.max_pause, or use --max-pause")
	case err != nil:
		return 0, err
	case len(users) == 0:
		paused = 0
	}
	after, err := e.volumeUsers(ctx, project, mounts)
	if err == nil && slices.ContainsFunc(after, func(id string) bool { return !slices.Contains(users, id) }) {
		err = errs.New(errs.Conflict, "a container started while the volumes were read").WithHint("try again")
	}
	return paused, err
}

// volumeUsers returns the project's running containers, including tasks, that mount one of the volumes.
func (e *Engine) volumeUsers(ctx context.Context, project string, of []mount.Mount) (ids []string, err error) {
	var found []container.Summary
	err = call(ctx, e.limits.call, "list the containers of project "+project, func(ctx context.Context) (err error) {
		found, err = e.api.ContainerList(ctx, container.ListOptions{Filters: labelled(e.volumeLabels(project))})
		return err
	})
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
	mounts, err := e.existingMounts(ctx, project, names)
	if err != nil {
		return false, err
	}
	users, err := e.volumeUsers(ctx, project, mounts)
	return len(users) > 0, err
}
