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
// to set their owners or to delete what the container has written.
//
// The container also mounts the volume itself, so that the engine counts the volume as in use. That mount must be
// read-only. Otherwise a container could replace an entry with a symbolic link, and at its next start the engine would
// mount the link's target from the host.
const (
	roleFiles  = "files"
	filesMount = "/.kontiki-files"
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
func (vm *Manager) EnsureFiles(ctx context.Context, d *fsm.Deployment, env map[string]string, want daemon.Blueprint, keep bool) (err error) {
	if !HasFiles(d) {
		return nil
	}
	if err := fault.Point("docker.files.before"); err != nil {
		return err
	}
	var v *volume.Volume
	if keep {
		v, err = vm.keptFiles(ctx, d)
	}
	if err == nil && v == nil {
		v, err = vm.createFiles(ctx, d, env, want, keep)
	}
	if err != nil {
		return err
	}
	want.Host.Mounts = append(want.Host.Mounts, wholeFiles(v))
	c := d.Spec.Container.Compose
	for n, m := range c.Mounts {
		entry := variableEntry(n)
		if m.Type == fsm.MountTree {
			entry = treemount.Entry(slices.Index(c.TreePaths(), m.Source))
		}
		if isFile(m) {
			want.Host.Mounts = append(want.Host.Mounts, mount.Mount{Type: mount.TypeBind, Source: path.Join(v.Mountpoint, entry), Target: m.Target, ReadOnly: m.ReadOnly})
		}
	}
	return fault.Point("docker.files.after")
}

// createFiles creates and fills a files volume. If keep is set, the volume outlives its container.
func (vm *Manager) createFiles(ctx context.Context, d *fsm.Deployment, env map[string]string, want daemon.Blueprint, keep bool) (*volume.Volume, error) {
	labels := vm.Labels(daemon.Part{Role: roleFiles, Project: d.Project, Deployment: d.ID})
	if keep {
		folders, err := json.Marshal(d.SavedFolders())
		if err != nil {
			return nil, err
		}
		labels[daemon.LabelDeployment], labels[daemon.LabelIndex] = d.FilesOwner(), strconv.FormatUint(d.CreateIndex, 10)
		labels[labelFolders], labels[labelModified] = string(folders), strconv.FormatInt(filesModified(d).Unix(), 10)
	} else {
		labels[labelTemporary] = "true"
	}
	v, err := vm.createDockerVolume(ctx, want.Name+"-files-"+daemon.Suffix(fsm.NewID(), 8), labels)
	if err != nil {
		return nil, err
	}
	writable := wholeFiles(&v)
	writable.ReadOnly = false
	return &v, vm.fillFiles(ctx, d, env, want.Config.Image, writable)
}

// filesModified returns the modification time of the deployment's files, which is its creation time: that is the same on every
// replica, and later than the time of the previous deployment's files.
func filesModified(d *fsm.Deployment) time.Time {
	return time.UnixMilli(int64(d.CreatedAt)).Round(time.Second)
}

// fillFiles copies the deployment's files to a volume, through a helper container that is never started.
func (vm *Manager) fillFiles(ctx context.Context, d *fsm.Deployment, env map[string]string, image string, to mount.Mount) error {
	h := toolbox.Helper{Purpose: "copy files", Project: d.Project, Image: image, Host: container.HostConfig{Mounts: []mount.Mount{to}}}
	return vm.toolbox.WithHelper(ctx, h, func(id string) error {
		r, w := io.Pipe()
		written := make(chan error, 1)
		go func() {
			err := vm.writeFiles(w, d, env)
			w.CloseWithError(err)
			written <- err
		}()
		err := vm.API.CopyToContainer(ctx, id, filesMount, r, container.CopyToContainerOptions{})
		r.Close()
		if failed := <-written; failed != nil && !errors.Is(failed, io.ErrClosedPipe) {
			return failed
		}
		return daemon.WrapError("copy the mounted files", err)
	})
}

// writeFiles writes the content of a files volume as a tar.
func (vm *Manager) writeFiles(w io.Writer, d *fsm.Deployment, env map[string]string) error {
	c, archive := d.Spec.Container.Compose, tar.NewWriter(w)
	modified := filesModified(d)
	if c.Files != "" {
		blob, err := vm.Config.OpenBlob(c.Files)
		if err != nil {
			return fmt.Errorf("failed to open the mounted files: %w", err)
		}
		defer blob.Close()
		if err := treemount.Copy(archive, blob, modified); err != nil {
			return err
		}
	}
	for n, m := range c.Mounts {
		if m.Type != fsm.MountVariable {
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
	return errors.Join(archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: completeEntry, Mode: 0o444, ModTime: modified}), archive.Close())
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
