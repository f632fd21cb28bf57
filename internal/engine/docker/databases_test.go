package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
)

const sqliteFile = "SQLite format 3\x00 and pages"

func (e *Engine) writeFiles(t *testing.T, d *fsm.Deployment, files map[string]string) {
	t.Helper()
	var packed bytes.Buffer
	archive := tar.NewWriter(&packed)
	for name, content := range files {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := archive.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(archive.Close(), e.ExtractArchive(t.Context(), d, "/", &packed)); err != nil {
		t.Fatal(err)
	}
}

// recordingTrash implements engine.ContainerTrash for one deployment.
type recordingTrash struct {
	d     *fsm.Deployment
	err   error
	saved []engine.SavedData
	lost  []string

	losses int
	absent []string // owners of copies of source files
}

func (r *recordingTrash) FilesAbsent(_ *fsm.Deployment, owner string) {
	r.absent = append(r.absent, owner)
}

func (r *recordingTrash) Lost(_ *fsm.Deployment, paths []string, _ error) {
	r.lost, r.losses = append(r.lost, paths...), r.losses+1
}

func (r *recordingTrash) Accepts(string, string) (*fsm.Deployment, bool) { return r.d, true }

func (r *recordingTrash) Add(_ context.Context, _ *fsm.Deployment, saved engine.SavedData) error {
	if r.err == nil {
		r.saved = append(r.saved, saved)
	}
	return r.err
}

func TestAnImportedMemberIsReleasedBeforeItStarts(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e := open(t, func(c *engine.Config) { c.Binary = bin })
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}}, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	release := func(want ...string) {
		t.Helper()
		if err := e.ReleasePostgres(t.Context(), d, map[string]string{"PGDATA": "/data/pg"}); err != nil {
			t.Fatal(err)
		}
		id := e.ensureApp(t, d, nil).Container
		got := slices.DeleteFunc([]string{"pg_replslot/kontiki_member_m1", "standby.signal", "recovery.signal"}, func(name string) bool {
			_, err := e.API.ContainerStatPath(t.Context(), id, "/data/pg/"+name)
			return err != nil
		})
		if !slices.Equal(got, want) {
			t.Errorf("the data directory has %q, want %q", got, want)
		}
	}
	release() // there is no volume yet
	e.writeFiles(t, d, map[string]string{"data/pg/pg_replslot/kontiki_member_m1/state": "", "data/pg/standby.signal": ""})
	release("pg_replslot/kontiki_member_m1", "standby.signal") // the server is running
	if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil {
		t.Fatal(err)
	}
	release("recovery.signal")
}

func TestAMissingLayerDoesNotMeanThatAContainerHasNoData(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/changes") {
			http.Error(w, "snapshot does not exist", http.StatusNotFound)
			return
		}
		real.ServeHTTP(w, r)
	})
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	instance := e.ensureApp(t, e.deploy(t, serving), nil)
	if _, err := e.StopAndFindData(t.Context(), instance.Container, 0); err == nil || !strings.Contains(err.Error(), "snapshot does not exist") {
		t.Errorf("got %v, want the engine's error", err)
	}
}

func TestDataOutsideVolumesIsReportedAndSaved(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e := open(t, func(c *engine.Config) { c.Binary = bin })
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}}, func(s *fsm.Spec) {
		s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "videos", Path: "/srv/uploads/videos"}}
	})
	trash := &recordingTrash{d: d, err: errors.New("no leader")}
	e.Config.Trash, e.Limits.SaveBytes, e.Limits.Save = trash, 1<<20, 10*time.Minute
	e.Config.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	instance := e.ensureApp(t, d, nil)
	want := map[string]string{"srv/shop.db": sqliteFile, "srv/state": sqliteFile, "srv/state-wal": "log", "srv/state-shm": "", "srv/pg/global/pg_control": "", "srv/pg/base/1": "rows",
		"srv/uploads/2026/cat.JPG": "cat", "srv/uploads/notes.txt": "notes", "srv/uploads/2026/caf\xe9.jpg": "Latin-1", "srv/storage/ab/cd/abcdefghijklmnopqrstuvwxyz12": "blob"}
	e.writeFiles(t, d, want)
	e.writeFiles(t, d, map[string]string{"srv/gone-journal": "", "srv/Thumbs.db": "other", "srv/.cache/index.db": sqliteFile, "data/kept.db": sqliteFile,
		"srv/uploads/videos/kept.mp4": "", "srv/uploads/cache/thumb.png": "", "srv/uploads/large.zip": strings.Repeat("x", 1<<20), "srv/logo.png": "",
		"srv/build/static/media/logo.png": "", "srv/media/app.log": ""})
	paths := []string{"/srv/pg/", "/srv/shop.db", "/srv/state", "/srv/storage/", "/srv/uploads/"}
	if got, err := e.DatabaseFiles(t.Context(), instance.Container); err != nil || !slices.Equal(got, paths) {
		t.Errorf("got %q, %v; want %q", got, err, paths)
	}

	tenants := map[string]string{}
	for i := range 20 { // more than a scan examines
		name := fmt.Sprintf("srv/tenant%02d.db", i)
		tenants[name], paths = sqliteFile, slices.Insert(paths, 3+i, "/"+name)
	}
	maps.Copy(want, tenants)
	e.writeFiles(t, d, tenants)
	if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); !errors.Is(err, trash.err) {
		t.Fatalf("the removal of a container whose data is not recorded returned %v", err)
	}
	trash.err = nil
	if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil {
		t.Fatal(err)
	}
	if len(trash.saved) != 1 || !slices.Equal(trash.saved[0].Paths, paths) || !trash.saved[0].Incomplete {
		t.Fatalf("the trash has %+v", trash.saved)
	}
	if got := e.filesOf(t, d.Project, trash.saved[0].Volume); !maps.Equal(got, want) {
		t.Errorf("the saved files are %q, want %q", got, want)
	}

	e.ensureApp(t, d, nil)
	if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil || len(trash.saved) != 1 {
		t.Errorf("after removing a container without data, the trash has %+v: %v", trash.saved, err)
	}

	instance = e.ensureApp(t, d, nil)
	for name := range tenants {
		tenants[name] = "other"
	}
	e.writeFiles(t, d, tenants)
	e.Limits.Save = 0
	if got, err := e.StopAndFindData(t.Context(), instance.Container, 0); err != nil || !slices.Contains(got, "/srv/tenant19.db") {
		t.Errorf("a search that has run out of time returned %q, %v", got, err)
	}
	e.Limits.Save = time.Minute
}

// Docker then reports every file of the container as missing.
func TestDataIsSavedIfTheSourceOfAMountIsMissing(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e, host := open(t, func(c *engine.Config) { c.Binary = bin }), t.TempDir()
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}}, func(s *fsm.Spec) {
		s.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: host, Target: "/host"}}}
	})
	trash := &recordingTrash{d: d}
	e.Config.Trash = trash
	id := e.ensureApp(t, d, nil).Container
	want := map[string]string{"shop.db": sqliteFile, "srv/uploads/2026/cat.jpg": "cat"}
	e.writeFiles(t, d, want)
	e.writeFiles(t, d, map[string]string{"srv/gone-journal": ""})
	dockertest.Stop(t, "", id)
	if err := errors.Join(os.Remove(host), e.StopContainer(t.Context(), d.Project, d.ID, 0)); err != nil || len(trash.saved) != 1 {
		t.Fatalf("got %v, and the trash has %+v", err, trash.saved)
	}
	if got := e.filesOf(t, d.Project, trash.saved[0].Volume); !maps.Equal(got, want) {
		t.Errorf("the saved files are %q, want %q", got, want)
	}
}

// filesOf returns the content of a volume's regular files, by path.
func (e *Engine) filesOf(t *testing.T, project, volume string) map[string]string {
	t.Helper()
	var exported bytes.Buffer
	if err := e.ExportVolume(t.Context(), engine.VolumeRef{Project: project, Name: volume}, &exported); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for r := tar.NewReader(&exported); ; {
		h, err := r.Next()
		if err != nil {
			return files
		}
		if content, _ := io.ReadAll(r); h.Typeflag == tar.TypeReg {
			files[path.Clean(h.Name)] = string(content)
		}
	}
}

// The test's own binary has no helper for volumes, so every copy fails.
func TestContainerIsRemovedIfItsDataCannotBeSaved(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	e := open(t, func(c *engine.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}})
	trash := &recordingTrash{d: d}
	e.Config.Trash = trash
	e.ensureApp(t, d, nil)
	e.writeFiles(t, d, map[string]string{"shop.db": sqliteFile})
	if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil || len(trash.saved) > 0 || !slices.Equal(trash.lost, []string{"/shop.db"}) {
		t.Fatalf("got %v, and the trash has %+v and has lost %v", err, trash.saved, trash.lost)
	}
	if !strings.Contains(log.String(), "paths=[/shop.db]") || !strings.Contains(log.String(), "container removed") {
		t.Errorf("the log is:\n%s", &log)
	}
}

func TestAFailedSearchForDataIsReported(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}})
	trash := &recordingTrash{d: d}
	e.Config.Trash = trash
	id, limit := e.ensureApp(t, d, nil).Container, e.Limits.Image
	e.Limits.Image = time.Nanosecond // listing the changed files times out
	defer func() { e.Limits.Image = limit }()
	for range 2 { // the second time, the container is gone
		if err := e.RemoveContainer(t.Context(), daemon.App(d.Project, d.ID), id, 0); err != nil || trash.losses != 1 || len(trash.lost) > 0 {
			t.Fatalf("got %v, and %d losses of %v", err, trash.losses, trash.lost)
		}
	}
}

// A new domain must not replace a running container.
func TestContainerGetsItsURL(t *testing.T) {
	t.Parallel()
	e, address := open(t), "http://shop.localhost:7480"
	e.Config.PublicURL = func(*fsm.Deployment) string { return address }
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}})
	first := e.ensureApp(t, d, nil)
	c, err := e.InspectContainer(t.Context(), first.Container)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(c.Config.Env, "KONTIKI_PUBLIC_URL="+address) || !slices.Contains(c.Config.Env, "KONTIKI_PUBLIC_HOST=shop.localhost") {
		t.Errorf("the variables are %q", c.Config.Env)
	}
	address = "https://example.org"
	if again := e.ensureApp(t, d, nil); again.Container != first.Container {
		t.Error("the container was replaced")
	}
}

func TestComposeServiceGetsItsURLWithoutARestart(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}}, func(s *fsm.Spec) { s.Container.Compose = &fsm.Compose{Worker: true} })
	first := e.ensureApp(t, d, nil)
	e.Config.PublicURL = func(*fsm.Deployment) string { return "https://example.org" }
	if again := e.ensureApp(t, d, nil); again.Container != first.Container {
		t.Error("the container was replaced")
	}
	if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil {
		t.Fatal(err)
	}
	c, err := e.InspectContainer(t.Context(), e.ensureApp(t, d, nil).Container)
	if err != nil || !slices.Contains(c.Config.Env, "KONTIKI_PUBLIC_URL=https://example.org") {
		t.Errorf("got %+v, %v", c.Config, err)
	}
}
