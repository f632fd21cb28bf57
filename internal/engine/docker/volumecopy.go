package docker

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/pkg/stdcopy"

	"kontiki/errs"
	"kontiki/internal/base/fault"
)

// The data of volumes are read and written by a container of Kontiki's own image, which has nothing but them: so it works with engines on other
// machines and without rights on this one, and files keep their owners. It goes with its process, whose input or output ends with this one.
const volumesMount = "/volumes"

// Containers that copy have a role of their own, and say which process they are of.
const (
	roleCopy     = "copy"
	labelProcess = "kontiki.process"
)

func (e *Engine) process() string { return strconv.FormatInt(e.opened.UnixNano(), 36) }

// copyCapabilities are what it takes to read and to write the files of others.
var copyCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID"}

// ReadVolumes writes what the project has in volumes on this node, as volume.Pack does, and gives their names; none when there are none, and
// nothing is written then. The containers that have them are paused meanwhile. After an error, discard what was written.
func (e *Engine) ReadVolumes(ctx context.Context, project string, w io.Writer) (names []string, err error) {
	all, err := e.volumesOf(ctx, project)
	if err != nil {
		return nil, err
	}
	var mounts []mount.Mount
	for _, v := range all {
		name := v.Labels[labelVolume]
		if name == "" || v.Name != e.volumeName(project, name) {
			continue
		}
		names = append(names, name)
		mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Source: dataOf(*v), Target: volumesMount + "/" + name, ReadOnly: true})
	}
	if len(names) == 0 {
		return nil, nil
	}
	slices.Sort(names)
	return names, e.withCopier(ctx, project, "pack", mounts, func(copier string) error {
		users, unlock, err := e.lockUsers(ctx, project, mounts)
		defer unlock()
		if err != nil {
			return err
		}
		return e.whilePaused(ctx, users, w, func(ctx context.Context, w io.Writer) error {
			if err := fault.Point("docker.volumes.read"); err != nil {
				return err
			}
			return e.stream(ctx, copier, nil, w)
		})
	})
}

// SweepCopies implements containers.Engine.
func (e *Engine) SweepCopies(ctx context.Context) error {
	copies, err := e.listed(ctx, part{role: roleCopy})
	failed := []error{err}
	for _, c := range copies {
		if c.Labels[labelProcess] == e.process() || copied(c.Labels, c.ImageID) {
			continue
		}
		err := call(ctx, e.limits.call, "remove container "+c.ID, func(ctx context.Context) error {
			return e.api.ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true})
		})
		if err != nil && !cerrdefs.IsNotFound(err) && !cerrdefs.IsConflict(err) { // it goes already
			failed = append(failed, err)
		}
	}
	apps, err := e.listed(ctx, part{role: roleApp})
	failed = append(failed, err)
	for _, c := range apps {
		p := application(c.Labels[labelProject], c.Labels[labelDeployment])
		if c.State != container.StatePaused || !e.owned(c.Labels, c.ImageID, p) {
			continue
		}
		t, err := e.hold(ctx, p) // a copy of this process has it until it resumes it
		if err != nil {
			failed = append(failed, err)
			continue
		}
		failed = append(failed, e.resume(ctx, c.ID))
		t.release()
	}
	return errors.Join(failed...)
}

func (e *Engine) listed(ctx context.Context, p part) (found []container.Summary, err error) {
	err = call(ctx, e.limits.call, "look for containers of the role "+p.role, func(ctx context.Context) (err error) {
		found, err = e.api.ContainerList(ctx, container.ListOptions{All: true, Filters: e.filter(p)})
		return err
	})
	return found, err
}

// copyVolumes runs `kontiki volume-data` with the volumes.
func (e *Engine) copyVolumes(ctx context.Context, project, what string, mounts []mount.Mount, in io.Reader, out io.Writer) error {
	return e.withCopier(ctx, project, what, mounts, func(id string) error { return e.stream(ctx, id, in, out) })
}

// withCopier creates a container for `kontiki volume-data`, calls run with its ID, and removes it.
func (e *Engine) withCopier(ctx context.Context, project, what string, mounts []mount.Mount, run func(id string) error) error {
	img, err := e.ensureImage(ctx, unsaid)
	if err != nil {
		return err
	}
	id, err := e.createCopier(ctx, project, img, what, mounts)
	if err != nil {
		return err
	}
	defer func() { // also one that never ran, or does not end
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.limits.call)
		defer cancel()
		if err := e.api.ContainerRemove(ctx, id, container.RemoveOptions{Force: true}); err != nil && !cerrdefs.IsNotFound(err) && !cerrdefs.IsConflict(err) {
			e.cfg.Logger.Warn("a container that copied volumes cannot be removed", "container", id, "node", e.cfg.NodeID, "error", err)
		}
		e.dropServerImage(ctx, img)
	}()
	return run(id)
}

// createCopier makes a container that copies volumes. The engine removes it when it ends, also when this process is gone by then.
func (e *Engine) createCopier(ctx context.Context, project, img, what string, mounts []mount.Mount) (id string, err error) {
	labels := e.labels(part{role: roleCopy, project: project})
	labels[labelProcess] = e.process()
	line := []string{"volume-data", what, volumesMount}
	if what == "pack" {
		line = append(line, "--confirmed")
	}
	err = call(ctx, e.limits.call, "create a container that copies volumes", func(ctx context.Context) error {
		made, err := e.api.ContainerCreate(ctx, &container.Config{Image: img, Labels: labels, Entrypoint: []string{binaryPath}, Cmd: line, User: "0:0",
			AttachStdin: true, OpenStdin: true, StdinOnce: true, AttachStdout: true, AttachStderr: true, NetworkDisabled: true, Env: []string{softMemory}},
			&container.HostConfig{Mounts: mounts, NetworkMode: "none", CapDrop: []string{"ALL"}, CapAdd: copyCapabilities, SecurityOpt: []string{"no-new-privileges:true"},
				ReadonlyRootfs: true, LogConfig: container.LogConfig{Type: "none"}, Resources: container.Resources{Memory: memoryLimit}, AutoRemove: true}, nil, nil, "")
		id = made.ID
		return err
	})
	return id, err
}

// stream runs a container with its input or output, and fails when it does.
func (e *Engine) stream(ctx context.Context, id string, in io.Reader, out io.Writer) error {
	at, err := e.api.ContainerAttach(ctx, id, container.AttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
	if err != nil {
		return engineFailed("attach to a container that copies volumes", err)
	}
	defer at.Close()
	stop := context.AfterFunc(ctx, at.Close) // nothing else ends a connection that was taken over
	defer stop()
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	exit := e.exitOf(waiting, id) // before it starts: nobody can look at it after its end
	if err := e.start(ctx, id); err != nil {
		return err
	}
	sent := make(chan error, 1)
	to := &receipt{out: out}
	if in == nil {
		to.confirm = at.CloseWrite
		sent <- nil
	} else {
		go func() {
			_, err := io.Copy(at.Conn, in)
			if err == nil {
				err = at.CloseWrite()
			} else {
				at.Close() // an end would look like the archive's
			}
			sent <- err
		}()
	}
	if _, err = stdcopy.StdCopy(to, (*said)(to), at.Reader); err != nil {
		at.Close()
	} else if err = e.ended(ctx, exit, to); ctx.Err() != nil {
		err = nil // that it was cut off is said below
	}
	return errors.Join(err, <-sent, ctx.Err()) // its end counts first, for it says why the input broke
}

// receipt takes what a container writes. One that packs waits with its end until it is confirmed that all has come: it says how much that is.
type receipt struct {
	out     io.Writer
	got     int64
	said    bytes.Buffer // on standard error
	confirm func() error // nil when nothing is to be confirmed, or that was done
}

func (r *receipt) Write(b []byte) (int, error) {
	n, err := r.out.Write(b)
	r.got += int64(n)
	return n, errors.Join(err, r.check())
}

func (r *receipt) check() error {
	if r.confirm == nil || r.said.String() != strconv.FormatInt(r.got, 10)+"\n" {
		return nil
	}
	confirm := r.confirm
	r.confirm = nil
	return confirm()
}

// said is the receipt's side for standard error.
type said receipt

func (s *said) Write(b []byte) (int, error) {
	s.said.Write(b) // never fails
	return len(b), (*receipt)(s).check()
}

// exit is how a container has ended.
type exit struct {
	code int64
	err  error // it is not known
}

// exitOf waits for the end of a container that is then removed.
func (e *Engine) exitOf(ctx context.Context, id string) <-chan exit {
	out := make(chan exit, 1)
	ended, failed := e.api.ContainerWait(ctx, id, container.WaitConditionRemoved)
	go func() {
		select {
		case r := <-ended:
			out <- exit{code: r.StatusCode}
		case err := <-failed:
			out <- exit{err: engineFailed("wait for a container that copies volumes", err)}
		}
	}()
	return out
}

// ended waits for the end of a container that has closed its output, and says why it failed.
func (e *Engine) ended(ctx context.Context, end <-chan exit, r *receipt) error {
	limit := time.NewTimer(e.limits.call)
	defer limit.Stop()
	select {
	case x := <-end:
		switch {
		case x.err != nil:
			return x.err
		case x.code != 0:
			return errs.New(errs.DockerError, "copy volumes: %s", errs.Clip(strings.TrimSpace(r.said.String()))).WithHint("see that the engine's disk has room")
		case r.confirm != nil:
			return errs.New(errs.DockerError, "copy volumes: only %d bytes have come from the engine", r.got).WithHint("try again")
		}
		return nil
	case <-limit.C:
		return errs.New(errs.DockerTimeout, "a container that copies volumes does not end")
	case <-ctx.Done():
		return ctx.Err()
	}
}
