package docker

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/engine/docker/volumes"
	"kontiki/internal/volume"
	"kontiki/internal/volume/snapshot"
	"kontiki/internal/volume/snapshotter"
)

// wholeBinaryDir is the directory of wholeBinary, or "" if no test has used it.
var wholeBinaryDir string

// wholeBinary builds the full kontiki binary, which runs in containers to copy volume data.
var wholeBinary = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "kontiki-docker-test")
	if err != nil {
		return "", err
	}
	wholeBinaryDir = dir
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(dir, "kontiki"), "kontiki/cmd/kontiki")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", errors.Join(err, errors.New(string(out)))
	}
	return filepath.Join(dir, "kontiki"), nil
})

func TestSystemVolumeDataIsReadAndRestored(t *testing.T) {
	testtier.Slow(t)
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	from := open(t, func(c *engine.Config) { c.Binary = bin })
	withVolumes := func(s *fsm.Spec) {
		s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "cache", Path: "/cache"}}
	}
	d := from.deploy(t, serving, withVolumes, func(s *fsm.Spec) {
		s.Health.Type, s.Health.Command, s.Health.Interval = fsm.HealthCommand, []string{"/app", "check"}, 3_600_000 // no check follows the pause
	})
	from.ensureApp(t, d, nil)
	from.write(t, d, "/data/x", "one")
	from.write(t, d, "/cache/x", "two")
	if names, err := from.VolumeNames(t.Context(), "blog"); err != nil || names != nil {
		t.Errorf("a project without volumes has %v: %v", names, err)
	}
	names, err := from.VolumeNames(t.Context(), "shop")
	if err != nil || !slices.Equal(names, []string{"cache", "data"}) {
		t.Fatalf("the volumes are %v: %v", names, err)
	}
	t.Cleanup(func() { _ = fault.Arm("", "") })
	if err := fault.Arm("docker.volumes.filled"+"=error", t.TempDir()); err != nil {
		t.Fatal(err)
	}
	failed := errors.New("failed")
	if _, err := from.archive(t, names, func() error { return failed }); !errors.Is(err, failed) {
		t.Errorf("a scan that fails during the pause: %v", err)
	}
	from.reads(t, d, "/data/x", "one") // the container has resumed
	archive, err := from.archive(t, names, func() error {
		if all, err := from.Containers(t.Context()); err != nil || len(all) != 1 || !all[0].Copied || !from.onlyApp(t).State.Paused {
			t.Errorf("during the pause, the container is %+v: %v", all, err)
		}
		from.InvalidateEndpoint(daemon.App(d.Project, d.ID))
		if _, err := from.Endpoint(t.Context(), d.Project, d.ID, ""); err != nil {
			t.Errorf("during the pause, requests fail: %v", err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if all, err := from.Containers(t.Context()); err != nil || len(all) != 1 || all[0].Copied || all[0].Unhealthy {
		t.Errorf("after the copy its container is %+v: %v", all, err)
	}
	if c := from.copiers(t); len(c) > 0 {
		t.Errorf("after the copy there is %+v", c)
	}
	from.reads(t, d, "/cache/x", "two")

	// A running job is paused too, and a job that has not started waits for the copy.
	var jobs [2]string
	for i := range jobs {
		if jobs[i], err = from.CreateJob(t.Context(), d, fsm.NewID(), 1, nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := from.StartJob(t.Context(), jobs[0]); err != nil {
		t.Fatal(err)
	}
	restoring := errors.New("restoring")
	from.Config.CheckVolumes = func(id string) error { return map[string]error{d.ID: restoring}[id] }
	if err := from.StartJob(t.Context(), jobs[1]); !errors.Is(err, restoring) {
		t.Errorf("starting a job during a restore: %v", err)
	}
	if _, err := from.StartRun(t.Context(), d, nil, api.ExecCommand{}); !errors.Is(err, restoring) {
		t.Errorf("starting a one-off command during a restore: %v", err)
	}
	from.Config.CheckVolumes = nil
	checkJobs := sync.OnceFunc(func() {
		if c, err := from.InspectContainer(t.Context(), jobs[0]); err != nil || !c.State.Paused {
			t.Errorf("the running job is not paused: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if err := from.StartJob(ctx, jobs[1]); err == nil {
			t.Error("a job started during the copy")
		}
	})
	_, err = from.archive(t, names, func() error { checkJobs(); return nil })
	if err := errors.Join(err, from.StartJob(t.Context(), jobs[1]), from.RemoveJob(t.Context(), jobs[0]), from.RemoveJob(t.Context(), jobs[1])); err != nil {
		t.Fatal(err)
	}

	_, err = from.archive(t, names, func() error {
		id := from.onlyApp(t).ID
		defer from.awaitResumed(t, id)
		return from.API.ContainerUnpause(t.Context(), id)
	})
	if errs.CodeOf(err) != errs.DockerError || !strings.Contains(err.Error(), "the containers resumed before it finished") {
		t.Errorf("a copy of a container that was resumed by hand: %v", err)
	}

	from.checkBackupWithoutSpace(t)
	from.checkScanPause(t, d)
	from.checkPauseDuringExec(t, d)

	// A copy container is removed when the process that started it exits, whatever it is doing. Containers that were
	// never started and paused applications are kept.
	for _, what := range []string{"scan", "write"} {
		err := from.WithHelper(t.Context(), volumes.Copier("shop", what), func(id string) error {
			at, err := from.StartAttached(t.Context(), id, true)
			defer at.Detach()
			if err != nil {
				return err
			}
			at.Conn.Close()
			return (<-at.Exited).Err // sent once the engine has removed the container
		})
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	if c := from.copiers(t); len(c) > 0 {
		t.Errorf("of processes that are gone there is %+v", c)
	}
	image, err := from.EnsureImage(t.Context(), toolbox.DiscardProgress)
	if err != nil {
		t.Fatal(err)
	}
	labels := from.Labels(daemon.Part{Role: daemon.RoleCopy, Project: "shop"})
	labels[daemon.LabelProcess] = "another"
	left, err := from.API.ContainerCreate(t.Context(), &container.Config{Image: image, Labels: labels, Entrypoint: []string{toolbox.BinaryPath}}, &container.HostConfig{}, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := from.API.ContainerPause(t.Context(), from.onlyApp(t).ID); err != nil {
		t.Fatal(err)
	}
	if err := from.SweepCopies(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := from.API.ContainerInspect(t.Context(), left.ID); !cerrdefs.IsNotFound(err) {
		t.Errorf("the container that copied: %v", err)
	}
	from.reads(t, d, "/data/x", "one")

	to := open(t, func(c *engine.Config) { c.Binary, c.NodeID = bin, "n2" })
	d = to.deploy(t, serving, withVolumes)
	if err := to.FillVolumes(t.Context(), d, names, bytes.NewReader(archive.Bytes()[:archive.Len()/2])); errs.CodeOf(err) != errs.DockerError {
		t.Errorf("data that are cut off: %v", err)
	}
	if err := to.FillVolumes(t.Context(), d, names, bytes.NewReader(archive.Bytes())); !errors.Is(err, fault.ErrInjected) {
		t.Errorf("the fault did not fire: %v", err)
	}
	to.fillAfterHelpersDie(t, d, names, archive)
	to.ensureApp(t, d, nil)
	to.reads(t, d, "/data/x", "one")
	to.reads(t, d, "/cache/x", "two")
	if err := to.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Error(err)
	}
}

// checkBackupWithoutSpace checks that the project "shop" is backed up during a pause if no snapshot fits on the disk.
func (e *Engine) checkBackupWithoutSpace(t *testing.T) {
	t.Helper()
	store, err := snapshot.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	store.Space = func() (int64, int64, error) { return 0, 1 << 40, nil }
	e.Limits.PackLease = time.Hour // so that an expired lease is not what resumes the container
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"})
	m := &snapshotter.Snapshotter{Replica: log.FSM, Store: store, Engine: e, Logger: e.Config.Logger, CatchUp: func(context.Context) error { return nil }}
	var archive bytes.Buffer
	_, err = m.ReadVolumes(t.Context(), "shop", writer(func(b []byte) (int, error) {
		if archive.Len() == 0 && !e.onlyApp(t).State.Paused {
			t.Error("the container is not paused during the copy")
		}
		return archive.Write(b)
	}), func() {})
	dir := t.TempDir()
	if err := errors.Join(err, volume.Unpack(dir, &archive)); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "cache", "x")); string(b) != "two" {
		t.Errorf("the backup contains %q: %v", b, err)
	}
	failed := errors.New("failed")
	if _, err := m.ReadVolumes(t.Context(), "shop", writer(func([]byte) (int, error) { return 0, failed }), func() {}); !errors.Is(err, failed) {
		t.Errorf("a backup whose writer fails: %v", err)
	}
	e.awaitResumed(t, e.onlyApp(t).ID)
	intrude := sync.OnceValue(func() error {
		data := mount.Mount{Type: mount.TypeVolume, Source: e.VolumeName("shop", "data"), Target: "/volumes/data", ReadOnly: true}
		return e.RunHelper(t.Context(), volumes.Copier("shop", "pack", data), strings.NewReader(""), io.Discard)
	})
	if _, err := m.ReadVolumes(t.Context(), "shop", writer(func(b []byte) (int, error) { return len(b), intrude() }), func() {}); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("a backup during which a container started and exited: %v", err)
	}
	e.awaitResumed(t, e.onlyApp(t).ID)
}

// archive snapshots the named volumes of the project "shop", and exports them. paused is called during the pause.
func (e *Engine) archive(t *testing.T, names []string, paused func() error) (*bytes.Buffer, error) {
	t.Helper()
	store, err := snapshot.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	store.Space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	var result snapshot.Result
	err = e.ScanVolumes(t.Context(), "shop", names, names, time.Minute, func(in io.Writer, out io.Reader, pause engine.Pause) (err error) {
		result, err = store.NewBuilder(snapshot.Key{}, "").Create(t.Context(), in, out, func(during func() error) (time.Duration, error) {
			return pause(func() error { return errors.Join(paused(), during()) })
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	return &archive, store.Export(t.Context(), snapshot.Key{}, result.Root, names, &archive)
}

// checkScanPause checks that a scan fails if the pause does not hold, and that the deployment's container resumes.
func (e *Engine) checkScanPause(t *testing.T, d *fsm.Deployment) {
	t.Helper()
	scan := func(limit time.Duration, during func(out io.Reader) error) error {
		err := e.ScanVolumes(t.Context(), "shop", []string{"data"}, []string{"data"}, limit, func(_ io.Writer, out io.Reader, pause engine.Pause) error {
			_, err := pause(func() error { return during(out) })
			return err
		})
		e.awaitResumed(t, e.onlyApp(t).ID)
		e.reads(t, d, "/data/x", "one")
		return err
	}
	err := scan(200*time.Millisecond, func(out io.Reader) error {
		_, err := io.Copy(io.Discard, out) // the helper has received no request, and never responds
		return err
	})
	if errs.CodeOf(err) != errs.Timeout || !errors.Is(err, engine.ErrPauseExceeded) {
		t.Errorf("a scan that exceeds its maximum pause: %v", err)
	}
	err = scan(time.Hour, func(io.Reader) error {
		data := mount.Mount{Type: mount.TypeVolume, Source: e.VolumeName("shop", "data"), Target: "/volumes/data", ReadOnly: true}
		return e.RunHelper(t.Context(), volumes.Copier("shop", "pack", data), strings.NewReader(""), io.Discard)
	})
	if errs.CodeOf(err) != errs.Conflict {
		t.Errorf("a scan during which a container started and exited: %v", err)
	}
}

// copiers lists the containers that copy volumes.
func (e *Engine) copiers(t *testing.T) []container.Summary {
	t.Helper()
	found, err := e.ListContainers(t.Context(), "helpers", container.ListOptions{All: true, Filters: daemon.Labelled(e.Labels(daemon.Part{Role: daemon.RoleCopy}))})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

type writer func([]byte) (int, error)

func (w writer) Write(b []byte) (int, error) { return w(b) }
