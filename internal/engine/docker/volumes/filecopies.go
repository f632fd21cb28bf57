package volumes

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/source/treemount"
	data "kontiki/internal/volume"
)

// A files volume with writable source folders outlives its container: the next container of the same fsm.Deployment.FilesOwner
// mounts it again, and only RemoveFilesCopy removes it. Files volumes of earlier versions have none of these labels, and are
// treated in the same way.
const (
	labelTemporary = "kontiki.temporary" // set if the volume is removed with its container
	labelModified  = "kontiki.modified"  // modification time of all entries as they were written, in Unix seconds
	labelFolders   = "kontiki.folders"   // engine.FilesCopy.Folders as JSON
)

// filesVolumes lists the files volumes of a project or deployment, oldest first.
func (vm *Manager) filesVolumes(ctx context.Context, project, deployment string, temporary, onlyUnused bool) ([]*volume.Volume, error) {
	args := daemon.Labelled(vm.Labels(daemon.Part{Role: roleFiles, Project: project, Deployment: deployment}))
	if onlyUnused {
		if err := vm.toolbox.RetryHelperRemovals(ctx, project); err != nil {
			return nil, err
		}
		args.Add("dangling", "true")
	}
	listed, err := vm.ListVolumes(ctx, "the mounted files of project "+project, args)
	found := slices.DeleteFunc(listed, func(v *volume.Volume) bool {
		return !vm.HasNodeLabels(v.Labels) || v.Labels[daemon.LabelRole] != roleFiles || (v.Labels[labelTemporary] != "") != temporary
	})
	slices.SortFunc(found, func(a, b *volume.Volume) int { return strings.Compare(a.CreatedAt, b.CreatedAt) })
	return found, err
}

// keptFiles returns the files volume that an earlier container left for the owner, or nil. It removes one that was not filled completely.
func (vm *Manager) keptFiles(ctx context.Context, project, owner string) (*volume.Volume, error) {
	found, err := vm.filesVolumes(ctx, project, owner, false, false)
	if err != nil {
		return nil, err
	}
	for _, v := range found {
		if complete, err := vm.filesComplete(ctx, v); complete || err != nil {
			return v, err
		}
		if err := vm.dropVolume(ctx, project, v.Name); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func wholeFiles(v *volume.Volume) mount.Mount {
	return mount.Mount{Type: mount.TypeVolume, Source: v.Name, Target: filesMount, ReadOnly: true, VolumeOptions: &mount.VolumeOptions{NoCopy: true}}
}

// filesComplete reports whether all files were written to a files volume. No container has used an incomplete one.
func (vm *Manager) filesComplete(ctx context.Context, v *volume.Volume) (complete bool, err error) {
	if v.Labels[labelModified] == "" {
		return true, nil
	}
	entry, err := vm.statFiles(ctx, v, data.CompleteMarker)
	return entry != nil, err
}

// statFiles describes a top-level entry of a files volume, or returns nil if there is none.
func (vm *Manager) statFiles(ctx context.Context, v *volume.Volume, entry string) (found *container.PathStat, err error) {
	err = vm.toolbox.WithHelper(ctx, Copier(v.Labels[daemon.LabelProject], helperPack, wholeFiles(v)), func(id string) error {
		return vm.Call(ctx, "inspect the files in volume "+v.Name, func(ctx context.Context) error {
			stat, err := vm.API.ContainerStatPath(ctx, id, path.Join(filesMount, entry))
			if err == nil {
				found = &stat
			} else if cerrdefs.IsNotFound(err) {
				_, err = vm.API.ContainerStatPath(ctx, id, filesMount) // fails if it was the container that was not found
			}
			return err
		})
	})
	return found, err
}

// UnusedFilesCopies implements engine.Containers.
func (vm *Manager) UnusedFilesCopies(ctx context.Context, project string) (copies []engine.FilesCopy, err error) {
	found, err := vm.filesVolumes(ctx, project, "", false, true)
	for _, v := range found {
		c := engine.FilesCopy{ID: v.Name, Project: project, Owner: v.Labels[daemon.LabelDeployment]}
		if folders := v.Labels[labelFolders]; folders != "" {
			var invalid error
			c.Index, invalid = strconv.ParseUint(v.Labels[daemon.LabelIndex], 10, 64)
			err = errors.Join(err, invalid, json.Unmarshal([]byte(folders), &c.Folders))
		}
		copies = append(copies, c)
	}
	return copies, err
}

// SaveFolder implements engine.Containers.
func (vm *Manager) SaveFolder(ctx context.Context, c engine.FilesCopy, n int, to fsm.SavedFolder) (saved, exists bool, err error) {
	v, err := vm.lookUpVolume(ctx, c.ID)
	if err != nil || v == nil {
		return false, false, err
	}
	if complete, err := vm.filesComplete(ctx, v); err != nil || !complete {
		return false, false, err
	}
	entry, err := vm.statFiles(ctx, v, treemount.Entry(n))
	if err != nil || entry == nil {
		return false, false, err
	}
	name := to.Volume
	if !entry.Mode.IsDir() {
		name = path.Join(name, to.File)
	}
	mounts := []mount.Mount{wholeFiles(v), {Type: mount.TypeBind, Source: path.Join(v.Mountpoint, treemount.Entry(n)), Target: path.Join(volumesMount, name), ReadOnly: true}}
	read := func(use func(io.Reader) error) error {
		r, w := io.Pipe()
		done := make(chan struct{})
		go func() {
			defer close(done)
			w.CloseWithError(vm.toolbox.RunHelper(ctx, Copier(c.Project, helperPack, mounts...), nil, w))
		}()
		defer func() { r.Close(); <-done }()
		return use(r)
	}
	changed := true // a volume of an earlier version has no time to compare with
	if written, invalid := strconv.ParseInt(v.Labels[labelModified], 10, 64); invalid == nil {
		err = read(func(r io.Reader) (err error) {
			changed, err = modifiedSince(r, name, written)
			return err
		})
	}
	if err != nil || !changed {
		return false, true, err
	}
	d := &fsm.Deployment{ID: c.Owner, Project: c.Project}
	d.CreateIndex = c.Index
	return true, true, read(func(r io.Reader) error { return vm.FillVolumes(ctx, d, []string{to.Volume}, r) })
}

// modifiedSince reports whether a file, or an entry of a folder, in an archive no longer has the modification time that it was written with.
// Creating, removing or renaming an entry changes the time of its directory.
func modifiedSince(r io.Reader, folder string, written int64) (bool, error) {
	archive := tar.NewReader(r)
	for {
		h, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			_, err = io.Copy(io.Discard, r) // returns the helper's error
			return false, err
		case err != nil:
			return false, err
		case strings.HasPrefix(h.Name+"/", folder+"/") && (h.ModTime.Unix() != written || h.ModTime.Nanosecond() != 0):
			return true, nil
		}
	}
}

// RemoveFilesCopy implements engine.Containers. It removes the marker first, so that what an interrupted removal leaves is neither
// mounted again nor saved over the complete copy in the trash.
func (vm *Manager) RemoveFilesCopy(ctx context.Context, c engine.FilesCopy) error {
	v, err := vm.lookUpVolume(ctx, c.ID) // mounting a missing volume would create it
	if err != nil || v == nil {
		return err
	}
	if err := vm.toolbox.RunHelper(ctx, filesWriter(c.Project, helperMark, c.ID), strings.NewReader(""), io.Discard); err != nil { // a full disk must not prevent the removal
		vm.Config.Logger.Warn("cannot mark mounted files as incomplete before their removal", "project", c.Project, "volume", c.ID, "error", err)
	}
	return vm.dropVolume(ctx, c.Project, c.ID)
}
