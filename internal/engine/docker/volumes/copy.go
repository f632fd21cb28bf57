package volumes

import (
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/internal/base/cgroup"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/volume"
)

// Volume data is read and written by a helper container of Kontiki's own image, which mounts only the volumes. This
// works with remote engines and without local privileges, and preserves file owners. The container exits when its input
// or output closes, so it ends with this process.
const volumesMount = "/volumes"

// copyCapabilities are the capabilities needed to read and write other users' files.
var copyCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "SETFCAP"}

// The commands of `kontiki volume-data` that run in a helper container.
const (
	helperClaim = "claim"
	helperMark  = "mark"
	helperPack  = "pack"
	helperScan  = "scan"
	helperWrite = "write" // runs volume.Serve
)

// Copier describes a helper container that runs a command of `kontiki volume-data` on the mounts.
func Copier(project, command string, mounts ...mount.Mount) toolbox.Helper {
	h := toolbox.Helper{Purpose: "copy volumes", Project: project, Args: []string{"volume-data", command, volumesMount}, Env: []string{toolbox.SoftMemory},
		Host: container.HostConfig{Mounts: mounts, CapAdd: copyCapabilities, Resources: container.Resources{Memory: toolbox.MemoryLimit}}}
	switch command {
	case helperPack:
		h.Args = append(h.Args, "--confirmed")
	case helperScan, helperWrite:
		h.Host.Memory, h.Host.OomScoreAdj, h.Env = dataMemory, toolbox.KilledFirst, nil
	}
	if len(mounts) == 1 && mounts[0].Type == mount.TypeBind { // userns-remap and SELinux would deny renames in the engine's directory
		h.Host.UsernsMode, h.Host.SecurityOpt = "host", []string{"label=disable"}
	}
	return h
}

// PackVolumes implements engine.Engine.
func (vm *Manager) PackVolumes(ctx context.Context, project string, names []string, w io.Writer) error {
	mounts, err := vm.requiredMounts(ctx, project, names)
	if err != nil {
		return err
	}
	return vm.toolbox.WithHelper(ctx, Copier(project, helperPack, mounts...), func(id string) error {
		return vm.withUsers(ctx, project, mounts, id, func(users []string) error {
			_, err := vm.WhilePaused(ctx, users, vm.Limits.PackLease, func(ctx context.Context, renew func()) error {
				return vm.toolbox.Stream(ctx, id, nil, iofunc.Writer(func(b []byte) (int, error) { renew(); return w.Write(b) }))
			})
			return err
		})
	})
}

// SweepCopies implements engine.Engine.
func (vm *Manager) SweepCopies(ctx context.Context) error {
	var swept error
	if vm.watchdogs.TryLock() {
		swept = vm.toolbox.SweepHelpers(ctx, vm.watchdogs.Unlock)
	}
	apps, err := vm.ProjectContainers(ctx)
	failed := []error{swept, err}
	for _, c := range apps {
		p := daemon.App(c.Labels[daemon.LabelProject], c.Labels[daemon.LabelDeployment])
		if c.State != container.StatePaused {
			continue
		}
		unlock, err := vm.Lock(ctx, p) // a copy in this process holds the lock until it resumes the container
		if err != nil {
			failed = append(failed, err)
			continue
		}
		release, err := vm.DelayPause(ctx, c.ID) // a copy also pauses a container that started after it took its locks
		if err == nil {
			err = vm.resume(ctx, c.ID)
			release()
		}
		failed = append(failed, err)
		unlock()
	}
	if err == nil {
		vm.oldImages.Do(func() { vm.toolbox.DropOldImages(ctx) })
	}
	return errors.Join(failed...)
}

// dataMemory limits the scanner, whose memory grows with the number of blocks and files, and the writer, which must be able to restore
// whatever the scanner has read. It includes the page cache, so a low limit would also make them wait for the kernel to reclaim pages.
const dataMemory = 4 << 30

// ScanVolumes implements engine.Engine.
func (vm *Manager) ScanVolumes(ctx context.Context, project string, names, pausing []string, maxPause time.Duration, session engine.ScanSession) error {
	mounts, err := vm.requiredMounts(ctx, project, names)
	if err != nil {
		return err
	}
	pausedMounts := slices.DeleteFunc(slices.Clone(mounts), func(m mount.Mount) bool { return !slices.Contains(pausing, path.Base(m.Target)) })
	return vm.scan(ctx, Copier(project, helperScan, mounts...), pausedMounts, maxPause, session)
}

// ScanStage implements engine.StageReader.
func (vm *Manager) ScanStage(ctx context.Context, s engine.Stage, session engine.ScanSession) error {
	m, root := vm.StageMount(s)
	m.ReadOnly = true
	h := Copier(s.Project, helperScan, m)
	h.Args[len(h.Args)-1] = root
	return vm.scan(ctx, h, nil, time.Minute, session)
}

func (vm *Manager) scan(ctx context.Context, h toolbox.Helper, pausedMounts []mount.Mount, maxPause time.Duration, session engine.ScanSession) error {
	return vm.toolbox.WithHelper(ctx, h, func(id string) error {
		stdin, in := io.Pipe()
		out, stdout := io.Pipe()
		ended := make(chan error, 1)
		go func() {
			err := vm.toolbox.Stream(ctx, id, stdin, stdout)
			stdin.Close()
			stdout.Close()
			ended <- err
		}()
		err := session(in, out, func(during func() error) (time.Duration, error) {
			return vm.pauseWriters(ctx, h.Project, pausedMounts, maxPause, func(ctx context.Context) error {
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
func (vm *Manager) requiredMounts(ctx context.Context, project string, names []string) ([]mount.Mount, error) {
	mounts, err := vm.existingMounts(ctx, project, names)
	if err == nil && len(mounts) < len(names) {
		err = errs.New(errs.NotFound, "a volume of project %q is missing", project).WithHint("list its volumes: kontiki volume list %s", project)
	}
	return mounts, err
}

// existingMounts returns read-only mounts of the named volumes that exist; see engine.VolumeAt. It omits a volume whose adopted
// anonymous volume is gone, because the engine would create that empty for the mount.
func (vm *Manager) existingMounts(ctx context.Context, project string, names []string) (mounts []mount.Mount, err error) {
	all, err := vm.volumesOf(ctx, project)
	for _, v := range all {
		name := v.Labels[labelVolume]
		if !slices.ContainsFunc(names, func(wanted string) bool {
			wanted, generation, explicit := engine.ParseVolumeAt(wanted)
			if !explicit {
				generation = vm.volumeGeneration(project, wanted)
			}
			return wanted == name && v.Name == vm.volumeNameAt(project, name, generation)
		}) {
			continue
		}
		data, err := vm.dataVolume(ctx, v)
		if err != nil {
			return nil, err
		}
		if data != nil {
			mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Source: data.Name, Target: volumesMount + "/" + name, ReadOnly: true})
		}
	}
	return mounts, err
}

// pauseWriters calls during while all containers that use the volumes are paused, and returns how long that took. The
// watchdog resumes the containers after limit, whatever happens to this process.
func (vm *Manager) pauseWriters(ctx context.Context, project string, mounts []mount.Mount, limit time.Duration, during func(context.Context) error) (paused time.Duration, err error) {
	err = vm.withUsers(ctx, project, mounts, "", func(users []string) (err error) {
		paused, err = vm.WhilePaused(ctx, users, limit, func(ctx context.Context, _ func()) error { return during(ctx) })
		return err
	})
	if errors.Is(err, volume.ErrPauseLimit) {
		return 0, errs.New(errs.Timeout, "%w (%s)", engine.ErrPauseExceeded, limit).
			WithHint("raise snapshots.max_pause, or create a snapshot with kontiki volume snapshot --max-pause; volume export --snapshot can then use it")
	}
	return paused, err
}

// withUsers locks the containers that use the volumes, and calls read with their IDs. It fails if any container other than those
// and the helper has used the volumes meanwhile.
func (vm *Manager) withUsers(ctx context.Context, project string, mounts []mount.Mount, helper string, read func(users []string) error) error {
	unlock, err := vm.lockUsers(ctx, project, mounts)
	defer unlock()
	if err != nil {
		return err
	}
	since, err := vm.EngineTime(ctx)
	if err != nil {
		return err
	}
	users, err := vm.volumeUsers(ctx, project, mounts)
	if err != nil {
		return err
	}
	if err := read(users); err != nil {
		return err
	}
	after, err := vm.volumeUsers(ctx, project, mounts)
	if err != nil {
		return err
	}
	exited, err := vm.unmountedSince(ctx, since, mounts) // a job may have started and finished meanwhile
	if err == nil && slices.ContainsFunc(append(after, exited...), func(id string) bool { return id != helper && !slices.Contains(users, id) }) {
		err = errs.New(errs.Conflict, "another container used the volumes while they were being copied").WithHint("try again")
	}
	return err
}

// unmountedSince returns the containers that have unmounted one of the volumes since the given EngineTime.
func (vm *Manager) unmountedSince(ctx context.Context, since string, of []mount.Mount) (ids []string, err error) {
	until, err := vm.EngineTime(ctx)
	if err != nil {
		return nil, err
	}
	args := filters.NewArgs(filters.Arg("type", string(events.VolumeEventType)), filters.Arg("event", string(events.ActionUnmount)))
	err = vm.PastEvents(ctx, vm.Limits.Call, events.ListOptions{Since: since, Until: until, Filters: args}, func(m events.Message) {
		if slices.ContainsFunc(of, func(o mount.Mount) bool { return o.Source == m.Actor.ID }) {
			ids = append(ids, m.Actor.Attributes["container"])
		}
	})
	return ids, err
}

// volumeUsers returns the project's running containers, including tasks, that mount one of the volumes.
func (vm *Manager) volumeUsers(ctx context.Context, project string, of []mount.Mount) ([]string, error) {
	return vm.mountedBy(ctx, project, of, container.ListOptions{})
}

// mountedBy returns the project's containers that opts selects and that mount one of the volumes.
func (vm *Manager) mountedBy(ctx context.Context, project string, of []mount.Mount, opts container.ListOptions) (ids []string, err error) {
	opts.Filters = daemon.Labelled(vm.volumeLabels(project))
	found, err := vm.ListContainers(ctx, "the containers of project "+project, opts)
	for _, c := range found {
		uses := func(m container.MountPoint) bool {
			return slices.ContainsFunc(of, func(o mount.Mount) bool {
				return o.Source == m.Name && (m.RW || c.Labels[daemon.LabelRole] != daemon.RoleCopy)
			})
		}
		if slices.ContainsFunc(c.Mounts, uses) && !daemon.Copied(c.Labels, c.ImageID) {
			ids = append(ids, c.ID)
		}
	}
	return ids, err
}

// VolumesBusy implements engine.Engine.
func (vm *Manager) VolumesBusy(ctx context.Context, project string, names []string) (bool, error) {
	release, err := vm.LockVolumes(ctx, project)
	if err != nil {
		return false, err
	}
	defer release()
	mounts, err := vm.existingMounts(ctx, project, names)
	if err != nil {
		return false, err
	}
	if users, err := vm.volumeUsers(ctx, project, mounts); err != nil || len(users) > 0 {
		return len(users) > 0, err
	}
	stopped, err := vm.mountedBy(ctx, project, mounts, container.ListOptions{All: true})
	if err != nil {
		return false, err
	}
	orphaned, err := cgroup.Processes(stopped...) // the engine can be wrong after an interrupted start
	return len(orphaned) > 0, err
}
