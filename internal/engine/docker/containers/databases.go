package containers

import (
	"archive/tar"
	"context"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"

	"kontiki/internal/engine/docker/daemon"
)

// maxHeaderReads limits the files that DatabaseFiles reads. Each read mounts the container's file system.
const maxHeaderReads = 16

const sqliteHeader = "SQLite format 3\x00"

// DatabaseFiles implements engine.Engine.
func (sv *Supervisor) DatabaseFiles(ctx context.Context, id string) (found []string, err error) {
	c, err := sv.InspectContainer(ctx, id)
	if err != nil {
		return nil, err
	}
	var changes []container.FilesystemChange
	err = daemon.CallWithin(ctx, sv.Limits.Image, "list the changed files of container "+id, func(ctx context.Context) (err error) {
		changes, err = sv.API.ContainerDiff(ctx, id)
		return err
	})
	if err != nil {
		return nil, err
	}
	var written []string
	for _, change := range changes {
		// The engine lists the mount point of a mounted file as added.
		mounted := slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Destination == change.Path })
		if change.Kind != container.ChangeDelete && !mounted {
			written = append(written, change.Path)
		}
	}
	found, suspects := databaseCandidates(written)
	for _, name := range suspects[:min(len(suspects), maxHeaderReads)] {
		is, err := sv.isSQLite(ctx, id, name)
		if err != nil {
			return nil, err
		}
		if is {
			found = append(found, name)
		}
	}
	slices.Sort(found)
	return found, nil
}

// databaseCandidates returns the data files of database servers, and the files that may be SQLite databases. It skips temporary
// directories, caches and the databases of package managers.
func databaseCandidates(written []string) (servers, suspects []string) {
	for _, name := range written {
		dirs := strings.Split(strings.ToLower(path.Dir(name)), "/")
		if slices.ContainsFunc(dirs, func(dir string) bool {
			return slices.Contains([]string{"tmp", "temp", "run", "cache", ".cache", "rpm", "dnf", "nssdb", "node_modules", "site-packages"}, dir)
		}) {
			continue
		}
		base, ext := path.Base(name), strings.ToLower(path.Ext(name))
		switch {
		case base == "pg_control", base == "ibdata1", base == "WiredTiger.wt", strings.HasSuffix(base, ".mv.db"):
			servers = append(servers, name)
		case strings.HasSuffix(name, "-wal"), strings.HasSuffix(name, "-journal"): // a database of any name, which may be unchanged itself
			suspects = append(suspects, name[:strings.LastIndex(name, "-")])
		case slices.Contains([]string{".sqlite", ".sqlite3", ".db", ".db3", ".s3db", ".sl3", ".data", ".dat"}, ext):
			suspects = append(suspects, name)
		}
	}
	// Files with a generic extension come last, because there may be many.
	generic := func(name string) int { return strings.Count(path.Ext(name), ".dat") }
	slices.SortFunc(suspects, func(a, b string) int {
		if order := generic(a) - generic(b); order != 0 {
			return order
		}
		return strings.Compare(a, b)
	})
	return servers, slices.Compact(suspects)
}

// isSQLite reports whether a file in a container starts with SQLite's header. A missing file does not.
func (sv *Supervisor) isSQLite(ctx context.Context, id, name string) (is bool, err error) {
	err = sv.Call(ctx, "read a file in container "+id, func(ctx context.Context) error {
		r, _, err := sv.API.CopyFromContainer(ctx, id, name)
		if err != nil {
			return err
		}
		defer r.Close()
		archive := tar.NewReader(r)
		if _, err := archive.Next(); err != nil {
			return err
		}
		header, err := io.ReadAll(io.LimitReader(archive, int64(len(sqliteHeader))))
		is = string(header) == sqliteHeader
		return err
	})
	return is, daemon.IgnoreNotFound(err)
}
