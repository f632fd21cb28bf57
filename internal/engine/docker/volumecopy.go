package docker

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/pkg/stdcopy"

	"kontiki/errs"
	"kontiki/fsm"
)

// Volume data is read and written by a helper container of Kontiki's own image, which mounts only the volumes. This
// works with remote engines and without local privileges, and preserves file owners. The container exits when its input
// or output closes, so it ends with this process.
const volumesMount = "/volumes"

// Helper containers have their own role, and a label with the process that created them.
const (
	roleCopy     = "copy"
	labelProcess = "kontiki.process"
)

func (e *Engine) process() string { return strconv.FormatInt(e.opened.UnixNano(), 36) }

// copyCapabilities are the capabilities needed to read and write other users' files.
var copyCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "SETFCAP"}

// VolumeNames implements engine.Engine.
func (e *Engine) VolumeNames(ctx context.Context, project string) (names []string, err error) {
	all, err := e.volumesOf(ctx, project)
	for _, v := range all {
		if name := v.Labels[labelVolume]; name != "" && v.Name == e.volumeName(project, name) && !(fsm.Volume{Name: name}).OfPreview() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, err
}

const helperPack = "pack"

// PackVolumes implements engine.Engine.
func (e *Engine) PackVolumes(ctx context.Context, project string, names []string, w io.Writer) error {
	mounts, err := e.requiredMounts(ctx, project, names)
	if err != nil {
		return err
	}
	return e.withCopier(ctx, project, helperPack, mounts, func(copier string) error {
		release, err := e.lockVolumes(ctx, project)
		if err != nil {
			return err
		}
		defer release()
		unlock, err := e.lockUsers(ctx, project, mounts)
		defer unlock()
		if err != nil {
			return err
		}
		users, err := e.volumeUsers(ctx, project, mounts)
		if err != nil {
			return err
		}
		_, err = e.whilePaused(ctx, users, e.limits.packLease, func(ctx context.Context, renew func()) error {
			return e.stream(ctx, copier, nil, writerFunc(func(b []byte) (int, error) { renew(); return w.Write(b) }))
		})
		return err
	})
}

// SweepCopies implements engine.Engine.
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
		if err != nil && !cerrdefs.IsNotFound(err) && !cerrdefs.IsConflict(err) { // a conflict means that it is already being removed
			failed = append(failed, err)
		}
	}
	apps, err := e.projectContainers(ctx)
	failed = append(failed, err)
	for _, c := range apps {
		p := application(c.Labels[labelProject], c.Labels[labelDeployment])
		if c.State != container.StatePaused {
			continue
		}
		t, err := e.hold(ctx, p) // a copy in this process holds the lock until it resumes the container
		if err != nil {
			failed = append(failed, err)
			continue
		}
		failed = append(failed, e.resume(ctx, c.ID))
		t.release()
	}
	e.dropOldImages(ctx)
	return errors.Join(failed...)
}

func (e *Engine) listed(ctx context.Context, p part) (found []container.Summary, err error) {
	err = call(ctx, e.limits.call, "list containers with the role "+p.role, func(ctx context.Context) (err error) {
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
	return e.withHelper(ctx, func(img string) (string, error) { return e.createCopier(ctx, project, img, what, mounts) }, run)
}

// withHelper creates a container from this binary's image, calls run with its ID, and removes it. It keeps the image, because
// importing it takes longer than most snapshots. dropOldImages removes it after an upgrade.
func (e *Engine) withHelper(ctx context.Context, create func(img string) (id string, err error), run func(id string) error) (err error) {
	var img, id string
	for range 3 { // the image may be removed with a site's server just before it is used here
		if img, err = e.ensureImage(ctx, discardProgress); err == nil {
			id, err = create(img)
		}
		if !cerrdefs.IsNotFound(err) {
			break
		}
	}
	if err != nil {
		return err
	}
	defer func() { // remove it even if it never started or does not exit
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.limits.call)
		defer cancel()
		err := e.api.ContainerRemove(ctx, id, container.RemoveOptions{Force: true})
		if cerrdefs.IsConflict(err) { // the engine is already removing it, and its volumes are in use until then
			err = e.waitRemoved(ctx, id, err)
		}
		if err != nil && !cerrdefs.IsNotFound(err) {
			e.cfg.Logger.Warn("cannot remove a helper container", "container", id, "error", err)
		}
	}()
	return run(id)
}

// createCopier creates a helper container. The engine removes it when it exits, even if this process is gone by then.
func (e *Engine) createCopier(ctx context.Context, project, img, what string, mounts []mount.Mount) (id string, err error) {
	labels := e.labels(part{role: roleCopy, project: project})
	labels[labelProcess] = e.process()
	line := []string{"volume-data", what, volumesMount}
	if what == helperPack {
		line = append(line, "--confirmed")
	}
	host := &container.HostConfig{Mounts: mounts, NetworkMode: "none", CapDrop: []string{"ALL"}, CapAdd: copyCapabilities, SecurityOpt: []string{"no-new-privileges:true"},
		ReadonlyRootfs: true, LogConfig: container.LogConfig{Type: "none"}, Resources: container.Resources{Memory: memoryLimit}, AutoRemove: true}
	env := []string{softMemory}
	switch what {
	case helperScan:
		host.Memory, env = scanMemory, nil
	case helperWrite:
		host.Memory = writeMemory
	}
	if len(mounts) == 1 && mounts[0].Type == mount.TypeBind { // userns-remap and SELinux would deny renames in the engine's directory
		host.UsernsMode, host.SecurityOpt = "host", append(host.SecurityOpt, "label=disable")
	}
	// A canceled request could still create the container, which would then keep its volumes from being removed.
	err = call(context.WithoutCancel(ctx), e.limits.call, "create a volume copy container", func(ctx context.Context) error {
		made, err := e.api.ContainerCreate(ctx, &container.Config{Image: img, Labels: labels, Entrypoint: []string{binaryPath}, Cmd: line, User: "0:0",
			AttachStdin: true, OpenStdin: true, StdinOnce: true, AttachStdout: true, AttachStderr: true, NetworkDisabled: true, Env: env},
			host, nil, nil, "")
		id = made.ID
		return err
	})
	return id, err
}

// stream runs a container with the given input and output, and returns an error if it fails. in is nil for helperPack.
func (e *Engine) stream(ctx context.Context, id string, in io.Reader, out io.Writer) error {
	at, err := e.api.ContainerAttach(ctx, id, container.AttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
	if err != nil {
		return engineFailed("attach to a volume copy container", err)
	}
	defer at.Close()
	stop := context.AfterFunc(ctx, at.Close) // a hijacked connection ignores the context
	defer stop()
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	exit := e.exitOf(waiting, id) // start waiting before the container starts, because it is removed as soon as it exits
	if err := e.start(ctx, id); err != nil {
		return err
	}
	sent := make(chan error, 1)
	to := &copyOutput{out: out}
	if in == nil {
		to.confirm = at.CloseWrite
		sent <- nil
	} else {
		go func() {
			_, err := io.Copy(at.Conn, in)
			if err == nil {
				err = at.CloseWrite()
			} else {
				at.Close() // abort, because a clean EOF would look like the end of the archive
			}
			sent <- err
		}()
	}
	_, err = stdcopy.StdCopy(to, (*stderrWriter)(to), at.Reader)
	if pipe, ok := out.(*io.PipeWriter); ok && in != nil {
		// Signal the end of the output now. The goroutine that writes the input may be blocked reading it.
		pipe.Close()
	}
	if err != nil {
		at.Close()
	} else if err = e.ended(ctx, exit, to); ctx.Err() != nil {
		err = nil // the cancellation is reported below
	}
	return errors.Join(err, <-sent, ctx.Err()) // the container's error comes first, because it is the cause of any error in sending the input
}

// copyOutput receives a container's output. A container that packs volumes reports the number of bytes on stderr, and
// exits only after the node confirms that it has received that many bytes.
type copyOutput struct {
	out      io.Writer
	received int64
	stderr   bytes.Buffer // the container's standard error
	confirm  func() error // nil if no confirmation is needed or it has been sent
}

func (r *copyOutput) Write(b []byte) (int, error) {
	n, err := r.out.Write(b)
	r.received += int64(n)
	return n, errors.Join(err, r.check())
}

func (r *copyOutput) check() error {
	if r.confirm == nil || r.stderr.String() != strconv.FormatInt(r.received, 10)+"\n" {
		return nil
	}
	confirm := r.confirm
	r.confirm = nil
	return confirm()
}

// stderrWriter is the copyOutput's writer for standard error.
type stderrWriter copyOutput

func (s *stderrWriter) Write(b []byte) (int, error) {
	s.stderr.Write(b) // never fails
	return len(b), (*copyOutput)(s).check()
}

// exit is a container's exit status.
type exit struct {
	code int64
	err  error // set if the status is unknown
}

// exitOf returns a channel that receives the exit status of an auto-removed container.
func (e *Engine) exitOf(ctx context.Context, id string) <-chan exit {
	out := make(chan exit, 1)
	ended, failed := e.api.ContainerWait(ctx, id, container.WaitConditionRemoved)
	go func() {
		select {
		case r := <-ended:
			out <- exit{code: r.StatusCode}
		case err := <-failed:
			out <- exit{err: engineFailed("wait for container "+id, err)}
		}
	}()
	return out
}

// ended waits for the exit of a container that has closed its output, and returns its failure, if any.
func (e *Engine) ended(ctx context.Context, end <-chan exit, out *copyOutput) error {
	limit := time.NewTimer(e.limits.call)
	defer limit.Stop()
	select {
	case x := <-end:
		switch {
		case x.err != nil:
			return x.err
		case x.code != 0:
			return errs.New(errs.DockerError, "failed to copy volumes: %s", errs.Line(out.stderr.String())).WithHint("check that Docker has enough free disk space")
		case out.confirm != nil:
			return errs.New(errs.DockerError, "failed to copy volumes: received only %d bytes from the Docker engine", out.received).WithHint("try again")
		}
		return nil
	case <-limit.C:
		return errs.New(errs.DockerTimeout, "timed out waiting for a volume copy container to exit")
	case <-ctx.Done():
		return ctx.Err()
	}
}
