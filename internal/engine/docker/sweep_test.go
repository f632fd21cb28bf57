package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/api"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

func TestSweepRemovesOnlyAbandonedHelpers(t *testing.T) {
	for _, failing := range []string{http.MethodPost, http.MethodDelete} {
		t.Run(failing, func(t *testing.T) {
			var e *Engine
			var helper atomic.Pointer[container.Summary]
			var failed atomic.Bool
			sweep := func(when string, removes bool) {
				if err := e.SweepHelpers(t.Context(), func() {}); err != nil || (helper.Load() == nil) != removes {
					t.Errorf("%s: the helper is %v after a sweep: %v", when, helper.Load(), err)
				}
			}
			dockerd := newEngine(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost {
					c := container.Summary{ID: "helper"}
					_ = json.NewDecoder(r.Body).Decode(&struct{ Labels *map[string]string }{&c.Labels})
					helper.Store(&c)
					sweep("during its creation", false)
				}
				switch {
				case r.Method == failing && !failed.Swap(true):
					http.Error(w, "the engine is busy", http.StatusInternalServerError)
				case r.Method == http.MethodDelete:
					helper.Store(nil)
				case strings.HasSuffix(r.URL.Path, "/containers/json"):
					_ = json.NewEncoder(w).Encode([]*container.Summary{helper.Load()})
				default:
					fmt.Fprint(w, `{"Id": "helper"}`)
				}
			})
			e, err := Open(t.Context(), engine.Config{Host: dockerd.host(), ClusterID: "c", NodeID: "n1", Leave: true})
			if err != nil {
				t.Fatal(err)
			}
			defer e.Close()
			_ = e.WithHelper(t.Context(), toolbox.Helper{Image: "image", Args: []string{"copy"}}, func(string) error { sweep("in use", false); return nil })
			if helper.Load() == nil {
				t.Fatal("no helper was left behind")
			}
			sweep("abandoned", true)
		})
	}
}

func TestSystemSweepsSkipOnlyContainersInUse(t *testing.T) {
	testtier.Slow(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	bin, err := wholeBinary()
	check(err)
	e := open(t, func(c *engine.Config) { c.Binary = bin })
	d := e.deploy(t, serving)
	runs := func() []container.Summary {
		check(e.SweepRuns(t.Context()))
		found, err := e.ContainersOf(t.Context(), daemon.Part{Role: daemon.RoleRun})
		check(err)
		return found
	}
	p, err := e.StartRun(t.Context(), d, nil, api.ExecCommand{Entrypoint: "/app", Args: []string{"sleep"}})
	check(err)
	found := runs()
	if len(found) != 1 {
		t.Fatal("a one-off container was removed while it was in use")
	}

	_, err = e.WhilePaused(t.Context(), []string{found[0].ID}, time.Minute, func(ctx context.Context, _ func()) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = e.SweepCopies(ctx) // it waits for the end of the pause
		return nil
	})
	check(err)

	limit := e.Limits.Image
	e.Limits.Image = 0
	if p.Close() == nil {
		t.Fatal("the removal did not time out")
	}
	e.Limits.Image = limit
	if len(runs()) != 0 {
		t.Error("an abandoned one-off container was not removed")
	}
}
