package volumes

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

// maxAccounts is how many bytes of an image's /etc/passwd and /etc/group are read.
const maxAccounts = 1 << 20

// owner is a user and a group. The zero value is root.
type owner struct{ uid, gid int }

// ownerOf returns the IDs of the blueprint's Owner. Names are looked up in the image.
func (vm *Manager) ownerOf(ctx context.Context, want daemon.Blueprint) (owner, error) {
	if o, complete := parseOwner(want.Owner, "", ""); complete {
		return o, nil
	}
	var tables [2][]byte
	err := vm.toolbox.WithHelper(ctx, toolbox.Helper{Purpose: "look up a user", Project: want.Part.Project, Image: want.Config.Image}, func(id string) error {
		for i, name := range []string{"/etc/passwd", "/etc/group"} {
			if stat, err := vm.API.ContainerStatPath(ctx, id, name); err == nil { // readPath reports an error
				name = cmp.Or(stat.LinkTarget, name)
			}
			err := vm.readPath(ctx, id, name, func(_ *tar.Header, r *tar.Reader) (err error) {
				tables[i], err = io.ReadAll(io.LimitReader(r, maxAccounts))
				return err
			})
			if err != nil && !cerrdefs.IsNotFound(err) {
				return err
			}
		}
		return nil
	})
	o, _ := parseOwner(want.Owner, string(tables[0]), string(tables[1])) // the engine refuses to start a container with an unknown user
	return o, err
}

// parseOwner resolves "user" or "user:group" as the engine does, given the content of /etc/passwd and /etc/group. complete is
// false if something was not found.
func parseOwner(spec, passwd, groups string) (o owner, complete bool) {
	if spec == "" || spec == "root" || spec == "0" {
		return o, true
	}
	find := func(table, name string) []string {
		for line := range strings.Lines(table) {
			if fields := strings.Split(strings.TrimSpace(line), ":"); len(fields) >= 4 && (fields[0] == name || fields[2] == name) {
				return fields
			}
		}
		return nil
	}
	user, group, _ := strings.Cut(spec, ":")
	if fields := find(groups, group); group != "" && fields != nil {
		group = fields[2]
	}
	if fields := find(passwd, user); fields != nil {
		user, group = fields[2], cmp.Or(group, fields[3])
	}
	id := func(text string) (int, bool) {
		n, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return 0, false
		}
		return int(n), true
	}
	uid, knownUser := id(user)
	gid, knownGroup := id(group)
	return owner{uid, gid}, knownUser && knownGroup
}

// readPath calls use with the first entry of the archive of a path in a container.
func (vm *Manager) readPath(ctx context.Context, id, name string, use func(*tar.Header, *tar.Reader) error) error {
	return vm.Call(ctx, "read "+name+" in container "+id, func(ctx context.Context) error {
		body, _, err := vm.API.CopyFromContainer(ctx, id, name)
		if err != nil {
			return err
		}
		defer body.Close()
		archive := tar.NewReader(body)
		h, err := archive.Next()
		if err != nil {
			return err
		}
		return use(h, archive)
	})
}

// prepareFolderVolumes lets the service's user write to the volumes that replace folders of the source. It changes only volumes
// that are empty and belong to root.
func (vm *Manager) prepareFolderVolumes(ctx context.Context, d *fsm.Deployment, want daemon.Blueprint) error {
	modes := d.Spec.Container.Options().FolderModes
	if len(modes) == 0 {
		return nil
	}
	o, err := vm.ownerOf(ctx, want)
	if err != nil {
		return err
	}
	for i := range want.Host.Mounts {
		m := &want.Host.Mounts[i]
		mode, isFolder := modes[m.Target]
		if !isFolder || m.Type != mount.TypeVolume || o.uid == 0 && mode&0o002 == 0 {
			continue
		}
		if err := fault.Point("docker.folder.before"); err != nil {
			return err
		}
		empty, err := vm.claimIfEmpty(ctx, want, m.Source, o, mode)
		if err != nil {
			return err
		}
		if empty { // the engine would replace the owner and the mode with those of the image's directory
			m.VolumeOptions = &mount.VolumeOptions{NoCopy: true}
		}
		if err := fault.Point("docker.folder.after"); err != nil {
			return err
		}
	}
	return nil
}

// claimIfEmpty sets the owner and the mode of a volume if it is empty and belongs to root.
func (vm *Manager) claimIfEmpty(ctx context.Context, want daemon.Blueprint, volume string, o owner, mode uint32) (empty bool, err error) {
	ids, err := vm.IDMap(ctx)
	if err != nil {
		return false, err
	}
	h := toolbox.Helper{Purpose: "prepare a volume", Project: want.Part.Project, Image: want.Config.Image, Host: container.HostConfig{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: volume, Target: filesMount, VolumeOptions: &mount.VolumeOptions{NoCopy: true}}}}}
	err = vm.toolbox.WithHelper(ctx, h, func(id string) error {
		claimed := false
		err := vm.readPath(ctx, id, filesMount, func(root *tar.Header, r *tar.Reader) error {
			uid, _ := ids.Owner(root)
			_, err := r.Next()
			if empty, claimed = errors.Is(err, io.EOF), uid != 0; empty {
				return nil
			}
			return err
		})
		if err != nil || !empty || claimed {
			return err
		}
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		err = w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: path.Base(filesMount) + "/", Mode: int64(mode & 0o3777), Uid: o.uid, Gid: o.gid, ModTime: time.Now()})
		if err := errors.Join(err, w.Close()); err != nil {
			return err
		}
		return vm.Call(ctx, "set the owner of volume "+volume, func(ctx context.Context) error {
			return vm.API.CopyToContainer(ctx, id, "/", &b, container.CopyToContainerOptions{})
		})
	})
	return empty, err
}
