package docker

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
)

// heard collects the changes that a watch reports.
type heard struct {
	mu  sync.Mutex
	all []engine.Change
}

func (h *heard) notify(c engine.Change) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all = append(h.all, c)
}

// has reports whether a matching change arrived since the last call, and forgets it.
func (h *heard) has(match func(engine.Change) bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	found := slices.ContainsFunc(h.all, match)
	if found {
		h.all = nil
	}
	return found
}

// watchAll watches the engine until the test ends.
func (e *Engine) watchAll(t *testing.T) *heard {
	t.Helper()
	e.Limits.Ping = time.Minute // a slow ping would end the event stream, and events would be missed
	ctx, cancel := context.WithCancel(context.Background())
	done, h := make(chan struct{}), &heard{}
	go func() { defer close(done); e.Watch(ctx, h.notify) }()
	t.Cleanup(func() { cancel(); <-done })
	eventually(t, "the event stream is connected", func() bool { return e.MissedEvent("2000-01-01T00:00:00Z") })
	return h
}

// Events of our containers are reported with their owner, and those of other containers are not. While events are being
// received, a container is inspected again only if it has changed.
func TestWatchReportsContainerEvents(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	inst := e.ensureApp(t, d, nil)
	h := e.watchAll(t)
	other := dockertest.Create(t, "", "other-"+strings.ToLower(d.ID), d.Artifact.Image.ID, map[string]string{daemon.LabelProject: "shop", daemon.LabelCluster: e.Config.ClusterID})
	dockertest.Kill(t, "", other)
	for what, harm := range map[string]func(){
		"die":        func() { dockertest.Kill(t, "", inst.Container) },
		"rename":     func() { dockertest.Rename(t, "", inst.Container, "by-hand-"+strings.ToLower(d.ID)) },
		"disconnect": func() { dockertest.Disconnect(t, "", inst.Container) },
		"pause":      func() { dockertest.Pause(t, "", inst.Container) },
		"destroy":    func() { dockertest.Remove(t, "", inst.Container) },
	} {
		inst = e.ensureApp(t, d, nil)
		if _, err := e.Containers(t.Context()); err != nil {
			t.Fatal(err)
		}
		h.has(func(engine.Change) bool { return true })
		harm()
		eventually(t, what+" is told", func() bool {
			return h.has(func(c engine.Change) bool {
				return c.Project == "shop" && c.Deployment == d.ID && c.Description == what
			})
		})
		if what == "die" {
			if states, err := e.Containers(t.Context()); err != nil || len(states) != 1 || states[0].Running {
				t.Errorf("after it was killed it is %+v, %v", states, err)
			}
		}
	}
	if h.has(func(c engine.Change) bool { return c.All || c.Deployment != d.ID }) {
		t.Error("more was told than what happened to ours")
	}
}

// ensureSoon is like ensureApp, but retries because a private test engine may pick ports that the host's engine already
// uses.
func (e *Engine) ensureSoon(t *testing.T, d *fsm.Deployment) {
	t.Helper()
	eventually(t, "the container is started", func() bool {
		_, err := e.EnsureContainer(t.Context(), d, nil)
		return err == nil
	})
	e.ensureApp(t, d, nil)
}

// The watch reports when the engine stops and when it returns. Cached container addresses are dropped.
func TestSystemWatchSurvivesEngineRestart(t *testing.T) {
	dockerd := dockertest.Start(t)
	e := open(t, func(c *engine.Config) { c.Host = dockerd.Host })
	d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.StopGrace = 30_000 }) // a killed container would be restarted
	e.ensureSoon(t, d)
	h := e.watchAll(t)
	dockerd.Stop()
	eventually(t, "the engine's end is told", func() bool {
		return h.has(func(c engine.Change) bool {
			return c.All && !c.Recovered && strings.Contains(c.Description, "is unreachable")
		})
	})
	if cached, err := e.Endpoint(t.Context(), d.Project, d.ID, ""); err == nil {
		t.Errorf("the endpoint %s is still cached", cached)
	}
	if found, err := e.Containers(t.Context()); err == nil {
		t.Errorf("an engine that is gone has %v", found)
	}
	if err := e.Ping(t.Context()); err == nil {
		t.Error("an engine that is gone is healthy")
	}
	dockerd.Restart(t)
	eventually(t, "its return is told", func() bool {
		return h.has(func(c engine.Change) bool {
			return c.All && c.Recovered && strings.Contains(c.Description, "has recovered")
		})
	})
	_, err := e.CheckContainer(t.Context(), d) // it stopped with the engine, without an error
	if stopped := new(interruptedError); !errors.As(err, stopped) || !errs.Transient(err) {
		t.Errorf("when the engine is back the check says %v", err)
	}
	e.ensureSoon(t, d)
	if rec, err := e.get(d, "/"); err != nil || rec.Code != http.StatusOK {
		t.Errorf("it answers %d, %v", rec.Code, err)
	}
	if c := e.onlyApp(t); c.State.Status != container.StateRunning {
		t.Errorf("it is %s", c.State.Status)
	}
	dockertest.Stop(t, dockerd.Host, e.onlyApp(t).ID)
	if _, err := e.CheckContainer(t.Context(), d); !errors.As(err, new(endedError)) {
		t.Errorf("when it ends beside its engine the check says %v", err)
	}
}
