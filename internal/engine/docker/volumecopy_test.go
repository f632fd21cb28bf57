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

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
)

// wholeBinary builds the full kontiki binary, which runs in containers to copy volume data.
var wholeBinary = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "kontiki-docker-test")
	if err != nil {
		return "", err
	}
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
	t.Cleanup(func() { _ = os.RemoveAll(filepath.Dir(bin)) })
	from := open(t, func(c *engine.Config) { c.Binary = bin })
	volumes := func(s *fsm.Spec) {
		s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "cache", Path: "/cache"}}
	}
	d := from.deploy(t, serving, volumes)
	from.ensureApp(t, d, nil)
	from.write(t, d, "/data/x", "one")
	from.write(t, d, "/cache/x", "two")
	if names, err := from.ReadVolumes(t.Context(), "blog", io.Discard); err != nil || names != nil {
		t.Errorf("a project without volumes has %v: %v", names, err)
	}
	t.Cleanup(func() { _ = fault.Arm("", "") })
	if err := fault.Arm("docker.volumes.read"+"=error,"+"docker.volumes.filled"+"=error", t.TempDir()); err != nil {
		t.Fatal(err)
	}
	if _, err := from.ReadVolumes(t.Context(), "shop", io.Discard); !errors.Is(err, fault.ErrInjected) {
		t.Errorf("the fault did not fire: %v", err)
	}
	from.reads(t, d, "/data/x", "one") // the container has resumed
	var archive bytes.Buffer
	paused := false
	names, err := from.ReadVolumes(t.Context(), "shop", writer(func(b []byte) (int, error) {
		if all, err := from.Containers(t.Context()); err != nil || len(all) != 1 || !all[0].Copied {
			t.Errorf("while it is copied its container is %+v: %v", all, err)
		}
		paused = paused || from.onlyApp(t).State.Paused
		return archive.Write(b)
	}))
	if err != nil || !slices.Equal(names, []string{"cache", "data"}) || !paused {
		t.Fatalf("%v, paused: %t: %v", names, paused, err)
	}
	if all, err := from.Containers(t.Context()); err != nil || len(all) != 1 || all[0].Copied {
		t.Errorf("after the copy its container is %+v: %v", all, err)
	}
	from.reads(t, d, "/cache/x", "two")
	if _, err := from.ReadVolumes(t.Context(), "shop", writer(func([]byte) (int, error) { return 0, errors.New("gone") })); err == nil {
		t.Error("what nobody takes is read")
	}
	// The engine discards unread output two seconds after a container exits, so the container waits until the last
	// bytes are read.
	taken := 0
	if _, err := from.ReadVolumes(t.Context(), "shop", writer(func(b []byte) (int, error) {
		if taken += len(b); taken == archive.Len() {
			if c := from.copiers(t); len(c) != 1 || c[0].State != container.StateRunning {
				t.Errorf("before the end is taken there is %+v", c)
			}
		}
		return len(b), nil
	})); err != nil || taken != archive.Len() {
		t.Errorf("%d of %d bytes were read: %v", taken, archive.Len(), err)
	}
	if c := from.copiers(t); len(c) > 0 {
		t.Errorf("after the copy there is %+v", c)
	}
	from.reads(t, d, "/data/x", "one")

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
	from.cfg.CheckVolumes = func(id string) error { return map[string]error{d.ID: restoring}[id] }
	if err := from.StartJob(t.Context(), jobs[1]); !errors.Is(err, restoring) {
		t.Errorf("starting a job during a restore: %v", err)
	}
	if _, err := from.StartRun(t.Context(), d, nil, api.ExecCommand{}); !errors.Is(err, restoring) {
		t.Errorf("starting a one-off command during a restore: %v", err)
	}
	from.cfg.CheckVolumes = nil
	checkJobs := sync.OnceFunc(func() {
		if c, err := from.inspectJob(t.Context(), jobs[0]); err != nil || !c.State.Paused {
			t.Errorf("the running job is not paused: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if err := from.StartJob(ctx, jobs[1]); err == nil {
			t.Error("a job started during the copy")
		}
	})
	_, err = from.ReadVolumes(t.Context(), "shop", writer(func(b []byte) (int, error) { checkJobs(); return len(b), nil }))
	if err := errors.Join(err, from.StartJob(t.Context(), jobs[1]), from.RemoveJob(t.Context(), jobs[0]), from.RemoveJob(t.Context(), jobs[1])); err != nil {
		t.Fatal(err)
	}

	// A copy is discarded if its container was resumed: by hand, or because the lease expired.
	once := sync.OnceValue(func() error { return from.api.ContainerUnpause(t.Context(), from.onlyApp(t).ID) })
	if _, err := from.ReadVolumes(t.Context(), "shop", writer(func(b []byte) (int, error) { return len(b), once() })); !errors.Is(err, errPauseEnded) {
		t.Errorf("a copy of a container that was resumed by hand: %v", err)
	}
	usual := pauseLease
	pauseLease = time.Second
	_, err = from.ReadVolumes(t.Context(), "shop", writer(func(b []byte) (int, error) {
		eventually(t, "the container is resumed while the copy is stalled", func() bool { return !from.onlyApp(t).State.Paused })
		return len(b), nil
	}))
	if pauseLease = usual; !errors.Is(err, errPauseEnded) || !strings.Contains(err.Error(), "no progress for 1s") {
		t.Errorf("a copy whose lease expired: %v", err)
	}
	from.reads(t, d, "/data/x", "one")

	from.checkScanPause(t, d)

	// A copy container is removed when the process that started it exits, whatever it is doing. Containers that were
	// never started and paused applications are kept.
	image, err := from.ensureImage(t.Context(), discardProgress)
	if err != nil {
		t.Fatal(err)
	}
	for _, what := range []string{"pack", "unpack"} {
		id, err := from.createCopier(t.Context(), "shop", image, what, nil)
		if err != nil {
			t.Fatal(err)
		}
		at, err := from.api.ContainerAttach(t.Context(), id, container.AttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
		if err != nil {
			t.Fatal(err)
		}
		gone := from.exitOf(t.Context(), id)
		if err := from.start(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		at.Close()
		if end := <-gone; end.err != nil {
			t.Errorf("%s: %v", what, end.err)
		}
	}
	if c := from.copiers(t); len(c) > 0 {
		t.Errorf("of processes that are gone there is %+v", c)
	}
	labels := from.labels(part{role: roleCopy, project: "shop"})
	labels[labelProcess] = "another"
	left, err := from.api.ContainerCreate(t.Context(), &container.Config{Image: image, Labels: labels, Entrypoint: []string{binaryPath}}, &container.HostConfig{}, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := from.api.ContainerPause(t.Context(), from.onlyApp(t).ID); err != nil {
		t.Fatal(err)
	}
	if err := from.SweepCopies(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := from.api.ContainerInspect(t.Context(), left.ID); !cerrdefs.IsNotFound(err) {
		t.Errorf("the container that copied: %v", err)
	}
	from.reads(t, d, "/data/x", "one")

	to := open(t, func(c *engine.Config) { c.Binary, c.NodeID = bin, "n2" })
	d = to.deploy(t, serving, volumes)
	if err := to.FillVolumes(t.Context(), d, names, bytes.NewReader(archive.Bytes()[:archive.Len()/2])); errs.CodeOf(err) != errs.DockerError {
		t.Errorf("data that are cut off: %v", err)
	}
	if err := to.FillVolumes(t.Context(), d, names, bytes.NewReader(archive.Bytes())); !errors.Is(err, fault.ErrInjected) {
		t.Errorf("the fault did not fire: %v", err)
	}
	if err := to.FillVolumes(t.Context(), d, names, &archive); err != nil {
		t.Fatal(err)
	}
	to.ensureApp(t, d, nil)
	to.reads(t, d, "/data/x", "one")
	to.reads(t, d, "/cache/x", "two")
	if err := to.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Error(err)
	}
}

// checkScanPause checks that a scan fails if the pause does not hold, and that the deployment's container resumes.
func (e *Engine) checkScanPause(t *testing.T, d *fsm.Deployment) {
	t.Helper()
	scan := func(limit time.Duration, during func(out io.Reader) error) error {
		_, err := e.ScanVolumes(t.Context(), "shop", []string{"data"}, limit, func(_ io.Writer, out io.Reader, pause func(func() error) error) error {
			return pause(func() error { return during(out) })
		})
		e.reads(t, d, "/data/x", "one")
		return err
	}
	err := scan(200*time.Millisecond, func(out io.Reader) error {
		_, err := io.Copy(io.Discard, out) // the helper has received no request, and never responds
		return err
	})
	if errs.CodeOf(err) != errs.Timeout {
		t.Errorf("a scan that exceeds its maximum pause: %v", err)
	}
	err = scan(time.Minute, func(io.Reader) error {
		mounts, err := e.existingMounts(t.Context(), "shop", []string{"data"})
		return errors.Join(err, e.copyVolumes(t.Context(), "shop", "pack", mounts, nil, io.Discard))
	})
	if errs.CodeOf(err) != errs.Conflict {
		t.Errorf("a scan during which a container started and exited: %v", err)
	}
}

// copiers lists the containers that copy volumes.
func (e *Engine) copiers(t *testing.T) []container.Summary {
	t.Helper()
	found, err := e.listed(t.Context(), part{role: roleCopy})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

type writer func([]byte) (int, error)

func (w writer) Write(b []byte) (int, error) { return w(b) }
