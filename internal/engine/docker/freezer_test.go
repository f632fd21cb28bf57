package docker

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/fsm"
)

func TestSetFrozenFindsTheCgroup(t *testing.T) {
	for _, c := range []struct{ marker, file, other, frozen, thawed string }{
		{"tasks", "freezer/docker/abc/freezer.state", "freezer/docker/ab/freezer.state", "FROZEN", "THAWED"},
		{"tasks", "freezer/system.slice/docker-abc.scope/freezer.state", "cpu/docker/abc/freezer.state", "FROZEN", "THAWED"},
		{"cgroup.controllers", "system.slice/docker-abc.scope/cgroup.freeze", "system.slice/docker-0abc.scope/cgroup.freeze", "1", "0"},
		{"cgroup.controllers", "docker/abc/cgroup.freeze", "docker/cgroup.freeze", "1", "0"},
	} {
		root := t.TempDir()
		for _, name := range []string{c.marker, c.file, c.other} {
			path := filepath.Join(root, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		for frozen, want := range map[bool]string{true: c.frozen, false: c.thawed} {
			err := SetFrozen(root, "abc", frozen)
			got, _ := os.ReadFile(filepath.Join(root, c.file))
			other, _ := os.ReadFile(filepath.Join(root, c.other))
			if err != nil || string(got) != want || len(other) > 0 {
				t.Errorf("%s contains %q, want %q; %s contains %q: %v", c.file, got, want, c.other, other, err)
			}
		}
		if SetFrozen(root, "missing", false) == nil {
			t.Error("a missing container was thawed")
		}
	}
}

// A lease can expire before a slow engine has paused the container. Callers tell from the error that the limit was the cause.
func TestSlowPauseReportsTheExpiredLease(t *testing.T) {
	ctx, expire := context.WithCancelCause(t.Context())
	defer expire(nil)
	cgroups := t.TempDir()
	state := filepath.Join(cgroups, "freezer", "abc", "freezer.state")
	if err := os.MkdirAll(filepath.Dir(state), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(state, 0o600); err != nil {
		t.Fatal(err)
	}
	thaws, err := os.OpenFile(state, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer thaws.Close()
	expired := errors.New(leaseExpired)
	stub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/pause") {
			expire(expired)
			_, _ = thaws.Read(make([]byte, 1)) // respond only after the container has been thawed
		}
		_, _ = io.WriteString(w, "{}")
	}))
	defer stub.Close()
	e := stubbed(t, stub)
	err = freezer{e, "", cgroups}.pause(ctx, []string{"abc"})
	if !errors.Is(err, expired) || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v, want one line that names the expired lease", err)
	}
}

// awaitResumed waits until a container can run a command. A busy engine may record a pause only after it has been undone,
// and the unpause a moment later. It handles a container's events in order, so it has recorded both when the command ends.
func (e *Engine) awaitResumed(t *testing.T, id string) {
	t.Helper()
	eventually(t, "the container runs a command", func() bool {
		x, err := e.api.ContainerExecCreate(t.Context(), id, container.ExecOptions{Cmd: []string{"/app", "say", "resumed"}, AttachStdout: true})
		if err != nil {
			return false
		}
		output, err := e.attach(t.Context(), x.ID, time.Minute)
		return err == nil && output == "resumed"
	})
}

// checkPauseDuringExec checks that a deployment's container resumes although execs start while it is being paused, and
// although its cgroup has been thawed without the engine.
func (e *Engine) checkPauseDuringExec(t *testing.T, d *fsm.Deployment) {
	t.Helper()
	id := e.onlyApp(t).ID
	image, err := e.ensureImage(t.Context(), discardProgress)
	if err != nil {
		t.Fatal(err)
	}
	unprivileged := freezer{Engine: e /*Manager*/, image: image, cgroups: t.TempDir()}
	if err := errors.Join(e.api.ContainerPause(t.Context(), id), unprivileged.set(t.Context(), id, false)); err != nil {
		t.Fatal(err)
	}
	e.reads(t, d, "/data/x", "one")
	if _, err := unprivileged.resume(t.Context(), id); err != nil {
		t.Fatalf("a thawed container is still paused: %v", err)
	}
	e.awaitResumed(t, id)

	ctx, stop := context.WithCancel(t.Context())
	var execs sync.WaitGroup
	for range 2 {
		execs.Go(func() {
			for ctx.Err() == nil { // the requests fail while the container is paused
				if x, err := e.api.ContainerExecCreate(t.Context(), id, container.ExecOptions{Cmd: []string{"/app", "pipe"}}); err == nil {
					_ = e.api.ContainerExecStart(t.Context(), x.ID, container.ExecStartOptions{Detach: true})
				}
				time.Sleep(10 * time.Millisecond) // limits the rate
			}
		})
	}
	for range 4 {
		// The snapshotter retries if runc cannot freeze a container.
		paused, err := e.whilePaused(t.Context(), []string{id}, time.Minute, func(context.Context, func()) error { return nil })
		t.Logf("paused for %s: %v", paused, err)
		e.awaitResumed(t, id)
		if state := e.onlyApp(t).State.Status; state != container.StateRunning {
			t.Errorf("after a pause, the container is %s", state)
		}
		e.reads(t, d, "/data/x", "one")
	}
	stop()
	execs.Wait()
}

func stubbed(t *testing.T, stub *httptest.Server) *Engine { return nil }
