package containers

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/internal/engine/docker/daemon"
)

// maxHeaderReads limits the files that findData reads after its deadline, or if their extension is generic. Each read mounts
// the container's file system.
const maxHeaderReads = 16

const sqliteHeader = "SQLite format 3\x00"

// DatabaseFiles implements engine.Engine.
func (sv *Supervisor) DatabaseFiles(ctx context.Context, id string) ([]string, error) {
	data, err := sv.findData(ctx, id, time.Time{})
	if cerrdefs.IsNotFound(err) {
		return nil, errs.New(errs.NotFound, "container %s does not exist", id)
	}
	return data.paths(), err
}

// writtenData describes what a container has written outside its mounts. All lists but mounts are sorted.
type writtenData struct {
	written   []string // files and directories, except those in temporary directories and caches
	mounts    []string
	databases []string // one file of each
	uploads   []string // directories
	skipped   []string // the files with a database's extension that were not examined
}

// paths returns the databases, and then the upload directories. Directories have a trailing slash.
func (w writtenData) paths() []string {
	var paths []string
	for _, name := range w.databases {
		if dir, ok := dataDirectory(name); ok && dir != "/" {
			name = dir + "/"
		}
		paths = append(paths, name)
	}
	for _, dir := range w.uploads {
		paths = append(paths, dir+"/")
	}
	return paths
}

func (w writtenData) wrote(name string) bool {
	_, found := slices.BinarySearch(w.written, string([]rune(name))) // the engine's JSON has replaced invalid UTF-8
	return found
}

func (w writtenData) mounted(name string) bool {
	return slices.ContainsFunc(w.mounts, func(m string) bool { return within(name, m) })
}

// around returns the fewest paths that cover what was written below dir and contain no mount, which could be large.
func (w writtenData) around(dir string) (roots []string) {
	if !slices.ContainsFunc(w.mounts, func(m string) bool { return within(m, dir) }) {
		return []string{dir}
	}
	for _, name := range w.written {
		if path.Dir(name) == dir {
			roots = append(roots, w.around(name)...)
		}
	}
	return roots
}

// findData looks for databases and uploads among the files that a running or stopped container has written.
func (sv *Supervisor) findData(ctx context.Context, id string, deadline time.Time) (data writtenData, err error) {
	c, err := sv.InspectContainer(ctx, id)
	if err != nil {
		return data, err
	}
	var changes []container.FilesystemChange
	err = daemon.CallWithin(ctx, sv.Limits.Image, "list the changed files of container "+id, func(ctx context.Context) (err error) {
		changes, err = sv.API.ContainerDiff(ctx, id)
		return err
	})
	if cerrdefs.IsNotFound(err) { // the engine also responds so if a layer is missing
		if _, failed := sv.InspectContainer(ctx, id); !cerrdefs.IsNotFound(failed) {
			err = errs.New(errs.Unavailable, "%s", err)
		}
	}
	if err != nil {
		return data, err
	}
	for _, m := range c.Mounts {
		data.mounts = append(data.mounts, path.Clean(m.Destination))
	}
	for _, change := range changes {
		// The engine lists a mount point as added.
		if change.Kind != container.ChangeDelete && !data.mounted(change.Path) && (!inDirectory(change.Path, temporaryDirs) || inTemporaryStore(change.Path)) {
			data.written = append(data.written, change.Path)
		}
	}
	slices.Sort(data.written)
	found, suspects := databaseCandidates(data.written)
	for i, name := range suspects {
		if i >= maxHeaderReads && (genericExtension(name) > 0 || time.Now().After(deadline)) {
			data.skipped = slices.DeleteFunc(suspects[i:], func(name string) bool { return genericExtension(name) > 0 })
			break
		}
		is, err := sv.isSQLite(ctx, id, name)
		if errs.CodeOf(err) == errs.DockerTimeout && !c.State.Running && ctx.Err() == nil { // the export of a large image; see readPath
			is, err = true, nil
		}
		if err != nil {
			return data, err
		}
		if is && !data.mounted(name) {
			found = append(found, name)
		}
	}
	slices.Sort(found)
	data.databases, data.uploads = found, uploadDirectories(data.written)
	if len(data.paths()) == 0 && !deadline.IsZero() { // an unfinished search does not show that there is no data
		data.databases, data.skipped = data.skipped, nil
	}
	return data, nil
}

var (
	// temporaryDirs hold temporary files, caches and the databases of package managers.
	temporaryDirs = strings.Fields("tmp temp run cache .cache .parcel-cache rpm dnf nssdb node_modules site-packages")
	uploadDirs    = strings.Fields("upload uploads uploaded media storage attachments avatars photos documents")
	// generatedDirs hold what an application builds or logs when it starts.
	generatedDirs    = strings.Fields(".next .nuxt build dist staticfiles vendor framework sessions logs")
	uploadExtensions = strings.Fields(".jpg .jpeg .png .gif .webp .avif .heic .tif .tiff .bmp .svg .pdf .doc .docx .odt .xls .xlsx .ods .ppt .pptx .csv .epub .zip " +
		".mp3 .m4a .wav .ogg .flac .mp4 .mov .webm .mkv")
	// storageKey matches the random names that multer and Active Storage assign to uploads.
	storageKey = regexp.MustCompile(`^[a-z0-9]{24,}$`)
)

// inDirectory reports whether a directory above name has one of the names.
func inDirectory(name string, names []string) bool {
	return slices.ContainsFunc(strings.Split(strings.ToLower(path.Dir(name)), "/"), func(dir string) bool { return slices.Contains(names, dir) })
}

// uploadDirectories returns the outermost directories that are named for uploads and have a file that looks like one.
func uploadDirectories(written []string) (found []string) {
	for _, name := range written {
		if !slices.Contains(uploadExtensions, strings.ToLower(path.Ext(name))) && !storageKey.MatchString(path.Base(name)) || inDirectory(name, generatedDirs) {
			continue
		}
		dirs := strings.Split(path.Dir(name), "/")
		if i := slices.IndexFunc(dirs, func(dir string) bool { return slices.Contains(uploadDirs, strings.ToLower(dir)) }); i >= 0 {
			found = append(found, strings.Join(dirs[:i+1], "/"))
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// databaseCandidates returns the data files of database servers, and the files that may be SQLite databases.
func databaseCandidates(written []string) (servers, suspects []string) {
	dirs := map[string]bool{}
	for _, name := range written {
		base, ext := path.Base(name), strings.ToLower(path.Ext(name))
		switch dir, marks := dataDirectory(name); {
		case marks:
			if !dirs[dir] {
				dirs[dir], servers = true, append(servers, name)
			}
		case base == "dump.rdb", base == "appendonly.aof", base == "data.mdb", strings.HasSuffix(base, ".mv.db"):
			servers = append(servers, name)
		case strings.HasSuffix(name, "-wal"), strings.HasSuffix(name, "-journal"): // a database of any name, which may be unchanged itself
			suspects = append(suspects, name[:strings.LastIndex(name, "-")])
		case slices.Contains([]string{".sqlite", ".sqlite3", ".db", ".db3", ".s3db", ".sl3", ".data", ".dat"}, ext):
			suspects = append(suspects, name)
		}
	}
	// Files with a generic extension come last, because there may be many.
	slices.SortFunc(suspects, func(a, b string) int {
		if order := genericExtension(a) - genericExtension(b); order != 0 {
			return order
		}
		return strings.Compare(a, b)
	})
	return servers, slices.Compact(suspects)
}

// genericExtension returns 1 for .dat and .data files, and otherwise 0.
func genericExtension(name string) int { return strings.Count(path.Ext(name), ".dat") }

// isSQLite reports whether a file in a container starts with SQLite's header. A missing file does not.
func (sv *Supervisor) isSQLite(ctx context.Context, id, name string) (is bool, err error) {
	err = sv.Call(ctx, "read a file in container "+id, func(ctx context.Context) error {
		r, err := sv.readPath(ctx, id, name)
		if err != nil {
			return err
		}
		defer r.Close()
		archive := tar.NewReader(r)
		if _, err := archive.Next(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		header, err := io.ReadAll(io.LimitReader(archive, int64(len(sqliteHeader))))
		is = string(header) == sqliteHeader
		return err
	})
	return is, daemon.IgnoreNotFound(err)
}
