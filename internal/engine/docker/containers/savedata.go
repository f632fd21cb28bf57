package containers

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/volume"
)

// saveAttempts is how often a copy is tried before the container is removed without one.
const saveAttempts = 3

// saveData adds the databases and uploads that a stopped container has outside its volumes to the trash. If they cannot be
// copied, it reports the loss and succeeds, because a full disk or a damaged container must not keep a service from being replaced.
func (sv *Supervisor) saveData(ctx context.Context, p daemon.Part, id string) error {
	if sv.Config.Trash == nil || p.Role != daemon.RoleApp {
		return nil
	}
	d, accepted := sv.Config.Trash.Accepts(p.Project, p.Deployment)
	if !accepted {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, 2*sv.Limits.Save)
	defer cancel()
	saved, err := sv.copyData(limited, d, id)
	for try := 1; err != nil && try < saveAttempts && backoff.For(limited, startRetryDelay) == nil; try++ {
		found := saved.Paths
		if saved, err = sv.copyData(limited, d, id); err != nil && len(saved.Paths) == 0 {
			saved.Paths = found // this attempt failed before it found them
		}
	}
	if err != nil {
		// The data is discarded only if the engine works.
		c, failed := sv.InspectContainer(ctx, id)
		if failed != nil {
			return failed
		}
		sv.Config.Logger.Error("cannot save the data that a container has outside its volumes; removing the container",
			p.Attrs("container", id, "paths", saved.Paths, "error", err)...)
		// If the search failed, the container may have data, unless it never ran or its removal has already begun.
		if len(saved.Paths) > 0 || c.State.Status == container.StateExited {
			sv.Config.Trash.Lost(d, saved.Paths, err)
		}
		return nil
	}
	if len(saved.Paths) == 0 {
		return nil
	}
	if err := fault.Point("docker.rescue.before"); err != nil {
		return err
	}
	if err := sv.Config.Trash.Add(ctx, d, saved); err != nil {
		return errs.New(errs.Unavailable, "%s was not removed: %w", p, err)
	}
	return fault.Point("docker.rescue.after")
}

// reportMovedWrites reports a loss if a running container can write to folders in an earlier data root of the engine.
func (sv *Supervisor) reportMovedWrites(p daemon.Part, c container.InspectResponse) {
	var paths []string
	for _, m := range daemon.MovedBinds(c) {
		linked := slices.ContainsFunc(c.Mounts, func(v container.MountPoint) bool {
			return v.Destination == daemon.FilesMount && os.SameFile(dataRoot(v), dataRoot(m))
		})
		if m.RW && c.State.Running && !linked {
			paths = append(paths, m.Destination)
		}
	}
	if sv.Config.Trash == nil || len(paths) == 0 {
		return
	}
	if d, accepted := sv.Config.Trash.Accepts(p.Project, p.Deployment); accepted {
		slices.Sort(paths)
		sv.Config.Trash.Lost(d, paths, errors.New("changes since Docker's data root was moved are in the previous data root"))
	}
}

// dataRoot returns the engine's data root that a mount is in, or nil. The node may have no access to its content.
func dataRoot(m container.MountPoint) os.FileInfo {
	info, _ := os.Stat(m.Source[:max(0, strings.LastIndex(m.Source, "/volumes/"))])
	return info
}

// StopAndFindData stops a container permanently, and returns the paths of the databases and uploads that it has outside its volumes.
func (sv *Supervisor) StopAndFindData(ctx context.Context, id string, grace time.Duration) ([]string, error) {
	if err := sv.SetAutoRestart(ctx, id, false); err != nil { // otherwise the engine starts it at boot
		return nil, err
	}
	if err := sv.stop(ctx, id, grace); err != nil {
		return nil, daemon.IgnoreNotFound(err)
	}
	data, err := sv.findData(ctx, id, time.Now().Add(sv.Limits.Save))
	return data.paths(), daemon.IgnoreNotFound(err)
}

// copyData copies a container's data to a project volume, at its paths in the container. It creates none if there is no data.
func (sv *Supervisor) copyData(ctx context.Context, d *fsm.Deployment, id string) (saved engine.SavedData, err error) {
	deadline := time.Now().Add(sv.Limits.Save)
	data, err := sv.findData(ctx, id, deadline.Add(-sv.Limits.Save/2))
	if saved.Paths = data.paths(); err != nil || len(saved.Paths) == 0 {
		return saved, daemon.IgnoreNotFound(err)
	}
	ids, err := sv.IDMap(ctx)
	if err != nil {
		return saved, err
	}
	saved.Volume = fsm.ContainerDataVolume(d.Service, id)
	r, w := io.Pipe()
	a := dataArchive{out: volume.NewWriter(w), volume: saved.Volume, ids: ids, room: sv.Limits.SaveBytes, deadline: deadline, added: map[string]bool{}}
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(sv.packData(ctx, id, data, &a))
	}()
	err = sv.volumes.FillVolumes(ctx, d, []string{saved.Volume}, r)
	r.Close()
	<-done
	saved.Incomplete = a.incomplete || len(data.skipped) > 0
	return saved, err
}

// packData writes a container's databases, and then its uploads, to an archive.
func (sv *Supervisor) packData(ctx context.Context, id string, data writtenData, a *dataArchive) error {
	if err := a.addParents("/", nil); err != nil {
		return err
	}
	for _, name := range data.databases {
		for i, root := range databaseParts(name) {
			if i > 0 && !data.wrote(root) { // reading a missing file may require an export
				continue
			}
			if err := sv.packPath(ctx, id, root, a, func(name string) bool { return !data.mounted(name) }); err != nil {
				return err
			}
		}
	}
	for _, dir := range data.uploads {
		for _, root := range data.around(dir) {
			if err := sv.packPath(ctx, id, root, a, data.wrote); err != nil {
				return err
			}
		}
	}
	return a.out.Close()
}

// databaseParts returns the files or the directory that make up the database that findData has named.
func databaseParts(name string) []string {
	if dir, ok := dataDirectory(name); ok && dir != "/" {
		return []string{dir}
	}
	return []string{name, name + "-wal", name + "-journal", name + "-shm"}
}

// packPath adds the wanted entries at and below root to an archive. A missing path is not an error.
func (sv *Supervisor) packPath(ctx context.Context, id, root string, a *dataArchive, wanted func(name string) bool) error {
	if a.expired() {
		return nil
	}
	r, err := sv.readPath(ctx, id, root)
	if cerrdefs.IsNotFound(err) {
		a.incomplete = a.incomplete || strings.ContainsRune(root, utf8.RuneError) // its real name is unknown; see wrote
		return nil
	}
	if err != nil {
		return daemon.WrapError("read "+root+" in container "+id, err)
	}
	defer r.Close()
	for in := tar.NewReader(r); !a.expired(); {
		// Next reads past an omitted file, which may be too large to finish in time.
		abort := time.AfterFunc(time.Until(a.deadline), func() { r.Close() })
		h, err := in.Next()
		if !abort.Stop() {
			a.incomplete = true
			break
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return daemon.WrapError("read "+root+" in container "+id, err)
		}
		if h.Name = path.Join(path.Dir(root), h.Name); !within(h.Name, root) || !wanted(h.Name) {
			continue
		}
		if h.Typeflag == tar.TypeLink {
			h.Linkname = path.Join(path.Dir(root), h.Linkname)
		}
		if err := a.add(h, in); err != nil {
			return err
		}
		if h.Name == root && h.Typeflag != tar.TypeDir {
			break // so that a file that is too large is not read
		}
	}
	return nil
}

// dataArchive writes a container's files as one volume for volume.Unpack, within a size and a time limit.
type dataArchive struct {
	out        *volume.Writer
	volume     string
	ids        daemon.IDMap
	room       int64 // bytes
	deadline   time.Time
	added      map[string]bool // by path in the container
	incomplete bool
}

// entryCost is what an entry counts toward the size limit in addition to its content, so that their number is limited too.
const entryCost = 4 << 10

func (a *dataArchive) expired() bool {
	late := time.Now().After(a.deadline)
	a.incomplete = a.incomplete || late
	return late
}

// add writes a directory, a regular file or a hard link, whose names are paths in the container. It omits other entries.
func (a *dataArchive) add(h *tar.Header, content io.Reader) error {
	switch {
	case a.added[h.Name] || !slices.Contains([]byte{tar.TypeDir, tar.TypeReg, tar.TypeLink}, h.Typeflag):
		return nil
	case h.Size+entryCost > a.room || h.Typeflag == tar.TypeLink && !a.added[h.Linkname]:
		a.incomplete = true
		return nil
	}
	h.Uid, h.Gid = a.ids.Owner(h)
	if err := a.addParents(path.Dir(h.Name), h); err != nil {
		return err
	}
	a.room -= h.Size + entryCost
	return a.write(h, content)
}

// addParents adds a directory and those above it, unless the archive has them. They get the owner of the entry in them, because an
// import makes one the root of a volume, in which the service must be able to create files.
func (a *dataArchive) addParents(dir string, of *tar.Header) error {
	if a.added[dir] {
		return nil
	}
	h := &tar.Header{Name: dir, Typeflag: tar.TypeDir, Mode: 0o755, ModTime: time.Now()}
	if dir != "/" {
		if err := a.addParents(path.Dir(dir), of); err != nil {
			return err
		}
		h.Uid, h.Gid = of.Uid, of.Gid
	}
	return a.write(h, nil)
}

func (a *dataArchive) write(h *tar.Header, content io.Reader) error {
	a.added[h.Name] = true
	out := &tar.Header{Name: path.Join(a.volume, h.Name), Typeflag: h.Typeflag, Size: h.Size, Mode: h.Mode & 0o777, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime,
		Format: tar.FormatPAX, PAXRecords: map[string]string{}}
	if h.Typeflag == tar.TypeLink {
		out.Linkname = path.Join(a.volume, h.Linkname)
	}
	var ranges []volume.Range
	if h.Size > 0 {
		ranges = []volume.Range{{Length: h.Size}}
	}
	return a.out.Add(out, ranges, func(w io.Writer, r volume.Range) error {
		_, err := io.CopyN(w, content, r.Length)
		return err
	})
}

// within reports whether name is dir or is below it.
func within(name, dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }
