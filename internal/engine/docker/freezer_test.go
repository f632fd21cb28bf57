package docker

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/engine/docker/volumes"
)

// awaitResumed waits until a container can run a command. A busy engine may record a pause only after it has been undone,
// and the unpause a moment later. It handles a container's events in order, so it has recorded both when the command ends.
func (e *Engine) awaitResumed(t *testing.T, id string) {
	t.Helper()
	eventually(t, "the container runs a command", func() bool {
		x, err := e.API.ContainerExecCreate(t.Context(), id, container.ExecOptions{Cmd: []string{"/app", "say", "resumed"}, AttachStdout: true})
		if err != nil {
			return false
		}
		output, err := e.RunExec(t.Context(), x.ID, time.Minute)
		return err == nil && output == "resumed"
	})
}

// checkPauseDuringExec checks that a deployment's container resumes although execs start while it is being paused, and
// although its cgroup has been thawed without the engine.
func (e *Engine) checkPauseDuringExec(t *testing.T, d *fsm.Deployment) {
	t.Helper()
	id := e.onlyApp(t).ID
	image, err := e.EnsureImage(t.Context(), toolbox.DiscardProgress)
	if err != nil {
		t.Fatal(err)
	}
	unprivileged := volumes.Freezer{Manager: e.Manager, Image: image, Cgroups: t.TempDir()}
	if err := errors.Join(e.API.ContainerPause(t.Context(), id), unprivileged.Set(t.Context(), id, false)); err != nil {
		t.Fatal(err)
	}
	e.reads(t, d, "/data/x", "one")
	if _, err := unprivileged.Resume(t.Context(), id); err != nil {
		t.Fatalf("a thawed container is still paused: %v", err)
	}
	e.awaitResumed(t, id)

	ctx, stop := context.WithCancel(t.Context())
	var execs sync.WaitGroup
	for range 2 {
		execs.Go(func() {
			for ctx.Err() == nil { // the requests fail while the container is paused
				if x, err := e.API.ContainerExecCreate(t.Context(), id, container.ExecOptions{Cmd: []string{"/app", "pipe"}}); err == nil {
					_ = e.API.ContainerExecStart(t.Context(), x.ID, container.ExecStartOptions{Detach: true})
				}
				time.Sleep(10 * time.Millisecond) // limits the rate
			}
		})
	}
	for range 4 {
		// The snapshotter retries if runc cannot freeze a container.
		paused, err := e.WhilePaused(t.Context(), []string{id}, time.Minute, func(context.Context, func()) error { return nil })
		t.Logf("paused for %s: %v", paused, err)
		e.awaitResumed(t, id)
		if state := e.onlyApp(t).State.Status; state != container.StateRunning {
			t.Errorf("after a pause, the container is %s", state)
		}
		e.reads(t, d, "/data/x", "one")
	}
	stop()
	execs.Wait()

	// The node's own commands never start during a pause. ctx has ended, so DelayPause does not wait.
	_, err = e.WhilePaused(t.Context(), []string{id}, time.Minute, func(context.Context, func()) error {
		if _, err := e.DelayPause(ctx, id); err == nil {
			t.Fatal("a command may start during a pause")
		}
		return nil
	})
	t.Logf("the pause returned %v", err)
	e.awaitResumed(t, id)
	release, err := e.DelayPause(ctx, id)
	if err != nil {
		t.Fatalf("a command may not start after a pause: %v", err)
	}
	release()
}

func TestSystemStoppingAPausedContainerFailsTheCopy(t *testing.T) {
	testtier.Slow(t)
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e := open(t, func(c *engine.Config) { c.Binary = bin })
	id := e.ensureApp(t, e.deploy(t, serving), nil).Container
	_, err = e.WhilePaused(t.Context(), []string{id}, time.Minute, func(ctx context.Context, _ func()) error {
		return e.API.ContainerStop(ctx, id, container.StopOptions{})
	})
	if err == nil || !strings.Contains(err.Error(), "resumed or stopped") {
		t.Errorf("got %v, want an error about the stopped container", err)
	}
}
