package docker

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
)

func TestContainerUsage(t *testing.T) {
	t.Parallel()
	e, other := open(t), open(t)
	limits := func(s *fsm.Spec) { s.Container.Resources.Memory, s.Container.Resources.MilliCPU = 200<<20, 500 }
	busy := e.deploy(t, dockertest.Image{Cmd: []string{"burn"}}, limits)
	full := e.deploy(t, dockertest.Image{Cmd: []string{"hold", "64"}})
	e.ensureApp(t, busy, nil)
	e.ensureApp(t, full, nil)
	other.ensureApp(t, other.deploy(t, dockertest.Image{Cmd: []string{"sleep"}}), nil)
	look := func() (burns, holds engine.ContainerUsage) {
		told, err := e.Usage(t.Context())
		if err != nil || len(told.Containers) != 2 || !strings.HasPrefix(told.Engine, "docker ") {
			t.Fatalf("%+v, %v", told, err)
		}
		for _, u := range told.Containers {
			switch u.Deployment {
			case busy.ID:
				burns = u
			case full.ID:
				holds = u
			}
		}
		return burns, holds
	}
	first, _ := look()
	eventually(t, "one container has used a core, and the other one memory", func() bool {
		burns, holds := look()
		return burns.CPU > first.CPU+200*time.Millisecond && burns.Read.After(first.Read) && holds.Memory > 64<<20 && burns.CPU > holds.CPU+200*time.Millisecond
	})
	burns, holds := look()
	if burns.Cores != 0.5 || burns.MemoryLimit != 200<<20 || burns.Memory <= 0 || burns.Memory > 40<<20 || burns.Project != "shop" || burns.Started.IsZero() {
		t.Errorf("what burns is told as %+v", burns)
	}
	if holds.MemoryLimit != appMemory || holds.Memory > 100<<20 || holds.CPU >= burns.CPU {
		t.Errorf("what holds is told as %+v, and what burns as %+v", holds, burns)
	}
	if err := e.StopContainer(t.Context(), busy.Project, busy.ID, 0); err != nil {
		t.Fatal(err)
	}
	if told, err := e.Usage(t.Context()); err != nil || len(told.Containers) != 1 || told.Containers[0].Deployment != full.ID {
		t.Errorf("after one has stopped there are %+v, %v", told, err)
	}
}

// If the engine returns no statistics for one container, the others are still reported.
func TestSystemOneContainerIsNotTold(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	var hangs atomic.Pointer[string]
	free := make(chan struct{})
	t.Cleanup(func() { close(free) })
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if id := hangs.Load(); id != nil && strings.HasSuffix(r.URL.Path, *id+"/stats") {
			select {
			case <-r.Context().Done():
			case <-free:
			}
			return
		}
		real.ServeHTTP(w, r)
	})
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	e.Machine = fstest.MapFS{} // as with a remote engine
	one, two := e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}}), e.deploy(t, dockertest.Image{Cmd: []string{"sleep"}})
	hangs.Store(new(e.ensureApp(t, one, nil).Container))
	e.ensureApp(t, two, nil)
	e.Limits.Stats = 10 * time.Second // it must not expire for the other container
	told, err := e.Usage(t.Context())
	if err != nil || len(told.Containers) != 2 {
		t.Fatalf("%+v, %v", told, err)
	}
	for _, u := range told.Containers {
		if u.Read.IsZero() != (u.Deployment == one.ID) {
			t.Errorf("%+v is told, and %s hangs", u, one.ID)
		}
	}
}

// Measuring a hundred containers takes a limited number of requests, with limited concurrency.
func TestManyContainersAreMeasuredWithFewRequests(t *testing.T) {
	t.Parallel()
	const many = 100
	labels := map[string]string{daemon.LabelCluster: "c", daemon.LabelNode: "n1", daemon.LabelRole: daemon.RoleApp, daemon.LabelManaged: "true", daemon.LabelProject: "shop"}
	var now, most, asked atomic.Int64
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		at := now.Add(1)
		defer now.Add(-1)
		for seen := most.Load(); at > seen && !most.CompareAndSwap(seen, at); seen = most.Load() {
		}
		var out any
		switch path := r.URL.Path; {
		case strings.HasSuffix(path, "/version"):
			out = map[string]string{"Version": "28.5.1"}
		case strings.HasSuffix(path, "/containers/json"):
			var all []container.Summary
			for i := range many {
				all = append(all, container.Summary{ID: fmt.Sprint("id", i), Labels: labels, State: container.StateRunning})
			}
			out = all
		case strings.HasSuffix(path, "/stats"):
			out = map[string]any{"read": time.Now(), "memory_stats": map[string]any{"usage": 1 << 20}}
		default:
			out = map[string]any{"Id": "id", "State": map[string]any{"Running": true, "StartedAt": "2025-01-02T03:04:05Z"}, "Config": map[string]any{"Labels": labels}, "NetworkSettings": map[string]any{}}
		}
		if err := json.NewEncoder(w).Encode(out); err != nil {
			t.Error(err)
		}
	})
	told, err := openAt(t, f).Usage(t.Context())
	if err != nil || len(told.Containers) != many || told.Containers[many-1].Memory != 1<<20 || told.Engine != "docker 28.5.1" {
		t.Fatalf("%+v, %v", told, err)
	}
	if asked.Load() > 2*many+3 || most.Load() > statsConcurrency {
		t.Errorf("%d questions, %d at a time", asked.Load(), most.Load())
	}
}
