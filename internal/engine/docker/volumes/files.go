package volumes

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/source/treemount"
)

// Each container has its own volume for its mounted source files, configs and secrets. Every top-level entry of that
// volume is bind-mounted into the container. The engine writes and removes the files, so the node needs no privileges
// to set their owners or to delete what the container has written. A path that several services share has a volume of its own.
//
// The container also mounts the volume itself, so that the engine counts the volume as in use. That mount must be
// read-only. Otherwise a container could replace an entry with a symbolic link, and at its next start the engine would
// mount the link's target from the host.
const (
	roleFiles  = "files"
	filesMount = daemon.FilesMount
)

func isFile(m fsm.Mount) bool { return m.Type == fsm.MountTree || m.Type == fsm.MountVariable }

// HasFiles reports whether the deployment mounts source files, configs or secrets.
func HasFiles(d *fsm.Deployment) bool {
	c := d.Spec.Container.Compose
	return c != nil && slices.ContainsFunc(c.Mounts, isFile)
}

// variableEntry returns the name of the entry for the nth mount, if its content is a variable.
func variableEntry(n int) string { return "variable-" + strconv.Itoa(n) }

// EnsureFiles adds the mounts of the deployment's files to the blueprint, and creates their volume unless an earlier
// container has left one. These mounts are not part of the configuration digest. The caller holds the part's lock,
// and calls RemoveFiles before it releases the lock.
func (vm *Manager) EnsureFiles(ctx context.Context, d *fsm.Deployment, env map[string]string, want daemon.Blueprint, keep bool) error {
	if !HasFiles(d) {
		return nil
	}
	if err := fault.Point("docker.files.before"); err != nil {
		return err
	}
	c, share := d.Spec.Container.Compose, want.Part.Role == daemon.RoleApp
	own := filesCopy{owner: d.FilesOwner(), keep: keep, env: env, entries: map[string]treemount.Target{}}
	entryOf := func(m fsm.Mount) string { return treemount.Entry(slices.Index(c.TreePaths(), m.Source)) }
	for _, m := range c.Mounts {
		if entry := entryOf(m); m.Type == fsm.MountTree && (m.Shared == "" || !share) {
			own.entries[entry] = treemount.Target{Name: entry, Writable: !m.ReadOnly || own.entries[entry].Writable}
		}
	}
	v, _, err := vm.ensureCopy(ctx, d, want, own)
	if err != nil {
		return err
	}
	want.Host.Mounts = append(want.Host.Mounts, wholeFiles(v))
	for n, m := range c.Mounts {
		source := path.Join(v.Mountpoint, variableEntry(n))
		switch {
		case !isFile(m):
			continue
		case m.Shared != "" && share:
			if source, err = vm.ensureShared(ctx, d, want, m, entryOf(m)); err != nil {
				return err
			}
		case m.Type == fsm.MountTree:
			source = path.Join(v.Mountpoint, entryOf(m))
		}
		want.Host.Mounts = append(want.Host.Mounts, mount.Mount{Type: mount.TypeBind, Source: source, Target: m.Target, ReadOnly: m.ReadOnly})
	}
	return fault.Point("docker.files.after")
}

// filesCopy describes a files volume.
type filesCopy struct {
	owner   string // see fsm.Deployment.UsesFiles
	keep    bool   // whether the volume outlives its container
	shared  bool   // whether other services mount it; it then holds no variables
	env     map[string]string
	entries map[string]treemount.Target // by their names in the deployment's archive
}

// ensureShared returns the path of the copy that m shares with other services, and adds its volume to the blueprint.
func (vm *Manager) ensureShared(ctx context.Context, d *fsm.Deployment, want daemon.Blueprint, m fsm.Mount, entry string) (string, error) {
	unlock, err := vm.Lock(ctx, daemon.Part{Role: roleFiles, Project: d.Project, Deployment: m.Shared})
	if err != nil {
		return "", err
	}
	defer unlock()
	name := treemount.Entry(0)
	v, created, err := vm.ensureCopy(ctx, d, want, filesCopy{owner: m.Shared, keep: true, shared: true,
		entries: map[string]treemount.Target{entry: {Name: name, Writable: !m.ReadOnly}}})
	if err == nil && !created && !m.ReadOnly {
		err = vm.claimShared(ctx, want, v, name)
	}
	if err != nil {
		return "", err
	}
	whole := wholeFiles(v)
	whole.Target += "-" + m.Shared
	if !slices.ContainsFunc(want.Host.Mounts, func(o mount.Mount) bool { return o.Target == whole.Target }) {
		want.Host.Mounts = append(want.Host.Mounts, whole)
	}
	return path.Join(v.Mountpoint, name), nil
}

// claimShared makes the blueprint's user the owner of a shared entry that root still owns, because a service that only reads it, or
// runs as root, created it.
func (vm *Manager) claimShared(ctx context.Context, want daemon.Blueprint, v *volume.Volume, entry string) error {
	o, err := vm.ownerOf(ctx, want)
	if err != nil || o.uid == 0 {
		return err
	}
	h := filesWriter(want.Part.Project, helperClaim, v.Name, entry, "--uid="+strconv.Itoa(o.uid), "--gid="+strconv.Itoa(o.gid))
	return vm.toolbox.RunHelper(ctx, h, strings.NewReader(""), io.Discard)
}

// ensureCopy returns the files volume that an earlier container has left, or creates and fills one.
func (vm *Manager) ensureCopy(ctx context.Context, d *fsm.Deployment, want daemon.Blueprint, c filesCopy) (_ *volume.Volume, created bool, err error) {
	labels := vm.Labels(daemon.Part{Role: roleFiles, Project: d.Project, Deployment: d.ID})
	if c.keep {
		if v, err := vm.keptFiles(ctx, d.Project, c.owner); v != nil || err != nil {
			return v, false, err
		}
		if vm.Config.Trash != nil {
			vm.Config.Trash.FilesAbsent(d, c.owner)
		}
		folders, err := json.Marshal(d.SavedFoldersOf(c.owner))
		if err != nil {
			return nil, false, err
		}
		labels[daemon.LabelDeployment], labels[daemon.LabelIndex] = c.owner, strconv.FormatUint(d.CreateIndex, 10)
		labels[labelFolders], labels[labelModified] = string(folders), strconv.FormatInt(filesModified(d).Unix(), 10)
	} else {
		labels[labelTemporary] = "true"
	}
	if len(c.entries) > 0 {
		o, err := vm.ownerOf(ctx, want)
		if err != nil {
			return nil, false, err
		}
		for name, to := range c.entries {
			to.UID, to.GID = o.uid, o.gid
			c.entries[name] = to
		}
	}
	v, err := vm.createDockerVolume(ctx, want.Name+"-files-"+daemon.Suffix(fsm.NewID(), 8), labels)
	if err != nil {
		return nil, false, err
	}
	return &v, true, vm.fillFiles(ctx, d, c, want, v.Name)
}

// filesModified returns the modification time of the deployment's files, which is its creation time: that is the same on every
// replica, and later than the time of the previous deployment's files.
func filesModified(d *fsm.Deployment) time.Time {
	return time.UnixMilli(int64(d.CreatedAt)).Round(time.Second)
}

// filesWriter describes a helper container that runs a command on a whole files volume.
func filesWriter(project, command, name string, args ...string) toolbox.Helper {
	h := Copier(project, command, mount.Mount{Type: mount.TypeVolume, Source: name, Target: volumesMount, VolumeOptions: &mount.VolumeOptions{NoCopy: true}})
	h.Args = append(h.Args, args...)
	return h
}

// fillFiles copies the deployment's files to a volume and makes them durable. The engine does not sync them, but it would restart
// their container after a power failure.
func (vm *Manager) fillFiles(ctx context.Context, d *fsm.Deployment, files filesCopy, want daemon.Blueprint, name string) error {
	h := filesWriter(d.Project, helperMark, name, "--complete")
	if !files.keep && want.Part.Role != daemon.RoleApp { // a one-off container is never restarted, so the helper need not run
		h.Image, h.Args = want.Config.Image, nil
	}
	return vm.toolbox.WithHelper(ctx, h, func(id string) error {
		r, w := io.Pipe()
		written := make(chan error, 1)
		go func() {
			err := vm.writeFiles(w, d, files)
			w.CloseWithError(err)
			written <- err
		}()
		err := vm.API.CopyToContainer(ctx, id, volumesMount, r, container.CopyToContainerOptions{})
		r.Close()
		if failed := <-written; failed != nil && !errors.Is(failed, io.ErrClosedPipe) {
			return failed
		}
		if err != nil || h.Args == nil {
			return daemon.WrapError("copy the mounted files", err)
		}
		return vm.toolbox.Stream(ctx, id, strings.NewReader(""), io.Discard)
	})
}

// writeFiles writes the content of a files volume as a tar.
func (vm *Manager) writeFiles(w io.Writer, d *fsm.Deployment, files filesCopy) error {
	c, archive := d.Spec.Container.Compose, tar.NewWriter(w)
	modified, env := filesModified(d), files.env
	if len(files.entries) > 0 {
		blob, err := vm.Config.OpenBlob(c.Files)
		if err != nil {
			return fmt.Errorf("failed to open the mounted files: %w", err)
		}
		defer blob.Close()
		if err := treemount.Copy(archive, blob, modified, files.entries); err != nil {
			return err
		}
	}
	for n, m := range c.Mounts {
		if m.Type != fsm.MountVariable || files.shared {
			continue
		}
		err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: variableEntry(n), Size: int64(len(env[m.Source])),
			Mode: int64(cmp.Or(m.Mode, 0o444)), Uid: m.UID, Gid: m.GID, ModTime: modified})
		if err == nil {
			_, err = io.WriteString(archive, env[m.Source])
		}
		if err != nil {
			return err
		}
	}
	return archive.Close()
}

// RemoveFiles removes the temporary files volumes of an application that no container uses. The caller holds the part's lock.
func (vm *Manager) RemoveFiles(ctx context.Context, p daemon.Part) error {
	if p.Role != daemon.RoleApp {
		return nil
	}
	found, err := vm.filesVolumes(ctx, p.Project, p.Deployment, true, true)
	if err != nil {
		return err
	}
	return vm.Call(ctx, "remove the mounted files of "+p.String(), func(ctx context.Context) error {
		for _, v := range found {
			if err := vm.API.VolumeRemove(ctx, v.Name, false); err != nil && !cerrdefs.IsNotFound(err) {
				return err
			}
		}
		return nil
	})
}
