package exec

import (
	"archive/tar"
	"context"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// ReadPath implements engine.Exec.
func (gw *Gateway) ReadPath(ctx context.Context, d *fsm.Deployment, name string) (io.ReadCloser, error) {
	c, err := gw.running(ctx, d)
	if err != nil {
		return nil, err
	}
	info, err := gw.statPath(ctx, c, name)
	if err != nil {
		return nil, err
	}
	if !info.Exists {
		return nil, errs.New(errs.NotFound, "%s does not exist in the container", name)
	}
	r, _, err := gw.API.CopyFromContainer(ctx, c.ID, info.Path)
	return r, daemon.WrapError("read "+name, err)
}

// StatPath implements engine.Exec.
func (gw *Gateway) StatPath(ctx context.Context, d *fsm.Deployment, name string) (info engine.PathInfo, err error) {
	c, err := gw.running(ctx, d)
	if err != nil {
		return info, err
	}
	if info, err = gw.statPath(ctx, c, name); err != nil {
		return info, err
	}
	info.UID, info.GID, err = gw.userOf(ctx, c)
	return info, err
}

func (gw *Gateway) statPath(ctx context.Context, c container.InspectResponse, name string) (info engine.PathInfo, err error) {
	var stat container.PathStat
	var resolved string
	err = gw.Call(ctx, "look up "+name, func(ctx context.Context) (err error) {
		// If the path is a symbolic link, use its target, which the engine has resolved inside the container.
		if stat, err = gw.API.ContainerStatPath(ctx, c.ID, name); stat.LinkTarget != "" {
			name = stat.LinkTarget
			stat, err = gw.API.ContainerStatPath(ctx, c.ID, name)
		}
		resolved = name
		for dir := path.Dir(name); len(c.HostConfig.Tmpfs) > 0 && len(dir) > 1; dir = path.Dir(dir) { // /var/run is often a link to /run
			if parent, _ := gw.API.ContainerStatPath(ctx, c.ID, dir); parent.LinkTarget != "" { // the directory may not exist
				resolved = path.Join(parent.LinkTarget, name[len(dir):])
				break
			}
		}
		return err
	})
	if err != nil && !cerrdefs.IsNotFound(err) {
		return info, err
	}
	// Reject paths on in-memory file systems. The engine would silently copy to or from the directory underneath the
	// mount instead.
	for _, dir := range append(slices.Collect(maps.Keys(c.HostConfig.Tmpfs)), "/dev", "/proc", "/sys") {
		if prefix := path.Clean(dir) + "/"; strings.HasPrefix(name+"/", prefix) || strings.HasPrefix(resolved+"/", prefix) {
			return info, errs.New(errs.Invalid, "cannot copy files in %s, because it is an in-memory file system", dir).WithHint("pipe the files through kontiki exec -i instead")
		}
	}
	return engine.PathInfo{Path: name, Exists: err == nil, IsDir: stat.Mode.IsDir()}, nil
}

// userOf returns the user and group IDs that a container's process runs with. It reads the container's /etc/passwd and
// /etc/group, because some engine versions look up the names on the host when asked to set the owner of copied files.
func (gw *Gateway) userOf(ctx context.Context, c container.InspectResponse) (uid, gid int, err error) {
	if c.Config.User == "" {
		return 0, 0, nil
	}
	user, group, hasGroup := strings.Cut(c.Config.User, ":")
	uid, gid, err = gw.lookUpID(ctx, c.ID, "/etc/passwd", user)
	if err == nil && hasGroup {
		gid, _, err = gw.lookUpID(ctx, c.ID, "/etc/group", group)
	}
	return uid, gid, err
}

// lookUpID returns the third and fourth field of the entry for a name or ID in a container's /etc/passwd or /etc/group. A
// numeric ID needs no entry.
func (gw *Gateway) lookUpID(ctx context.Context, containerID, file, name string) (id, group int, err error) {
	var content []byte
	err = gw.Call(ctx, "read "+file, func(ctx context.Context) error {
		r, _, err := gw.API.CopyFromContainer(ctx, containerID, file)
		if err != nil {
			return err
		}
		defer r.Close()
		archive := tar.NewReader(r)
		if _, err = archive.Next(); err == nil {
			content, err = io.ReadAll(io.LimitReader(archive, 1<<20))
		}
		return err
	})
	if err != nil && !cerrdefs.IsNotFound(err) {
		return 0, 0, err
	}
	number := func(text string) int { n, _ := strconv.Atoi(text); return max(n, 0) }
	for line := range strings.Lines(string(content)) {
		if f := strings.Split(line, ":"); len(f) >= 4 && (f[0] == name || f[2] == name) {
			return number(f[2]), number(f[3]), nil
		}
	}
	return number(name), 0, nil
}

// ExtractArchive implements engine.Exec.
func (gw *Gateway) ExtractArchive(ctx context.Context, d *fsm.Deployment, dir string, archive io.Reader) error {
	c, err := gw.running(ctx, d)
	if err != nil {
		return err
	}
	if err := fault.Point("docker.extract.before"); err != nil {
		return err
	}
	release, err := gw.volumes.DelayPause(ctx, c.ID) // the engine also extracts into a container that is paused for a snapshot
	if err != nil {
		return err
	}
	err = gw.API.CopyToContainer(ctx, c.ID, dir, archive, container.CopyToContainerOptions{})
	release()
	if cerrdefs.IsNotFound(err) {
		return errs.New(errs.NotFound, "the directory %s does not exist in the container", dir)
	}
	if err != nil {
		return daemon.WrapError("write to "+dir, err)
	}
	gw.FlushData(ctx)
	return fault.Point("docker.extract.after")
}
