package containers

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// openListing returns an Engine whose fake daemon lists the container of deployment D on the port that list returns.
// Port 0 makes the request fail.
func openListing(t *testing.T, list func() uint16) *Supervisor {
	t.Helper()
	var e *Supervisor
	stub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/_ping") {
			w.Header().Set("Api-Version", "1.41")
			return
		}
		port := list()
		if port == 0 {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode([]container.Summary{{Labels: e.Labels(daemon.App("shop", "D")), State: container.StateRunning,
			Ports: []container.Port{{IP: "127.0.0.1", PublicPort: port}}}})
	}))
	t.Cleanup(stub.Close)
	e = openSupervisor(t, "tcp://"+stub.Listener.Addr().String())
	e.Limits.Again = time.Hour
	return e
}

// A restarted engine reassigns ports, so a container's old port may now belong to a container of any project.
func TestEndpointIsCachedUntilTheContainerChanges(t *testing.T) {
	var lookups atomic.Int32
	e := openListing(t, func() uint16 { return uint16(8000 + lookups.Add(1)) })
	expect := func(when, stale, want string) {
		t.Helper()
		if got, err := e.Endpoint(t.Context(), "shop", "D", stale); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", when, got, err, want)
		}
	}
	die := func(deployment string) {
		e.changed(t.Context(), events.Message{Type: events.ContainerEventType, Action: events.ActionDie,
			Actor: events.Actor{ID: deployment, Attributes: e.Labels(daemon.App("shop", deployment))}})
	}
	expect("first request", "", "http://127.0.0.1:8001")
	expect("second request", "", "http://127.0.0.1:8001")
	expect("stale, within the rate limit", "http://127.0.0.1:8001", "http://127.0.0.1:8001")
	die("E")
	expect("after another container died", "", "http://127.0.0.1:8001")
	die("D")
	expect("after the container died", "", "http://127.0.0.1:8002")
	e.invalidateEndpoints()
	expect("after the engine was unreachable", "", "http://127.0.0.1:8003")
	e.Limits.Again = 0
	expect("stale", "http://127.0.0.1:8003", "http://127.0.0.1:8004")
	expect("stale, but already replaced", "http://127.0.0.1:8003", "http://127.0.0.1:8004")
}

// A canceled request does not wait for a hanging engine, and the next request does not query it again.
func TestHangingEngineIsQueriedOnce(t *testing.T) {
	queries, respond := make(chan struct{}, 2), make(chan struct{})
	e := openListing(t, func() uint16 {
		queries <- struct{}{}
		<-respond
		return 0
	})
	lookUp := func(ctx context.Context) chan error {
		done := make(chan error, 1)
		go func() {
			_, err := e.Endpoint(ctx, "shop", "D", "")
			done <- err
		}()
		return done
	}
	first := lookUp(t.Context())
	<-queries
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := <-lookUp(canceled); err == nil {
		t.Error("a canceled lookup succeeded")
	}
	second := lookUp(t.Context())
	close(respond)
	for _, done := range []chan error{first, second} {
		if err := <-done; errs.CodeOf(err) != errs.DockerError {
			t.Errorf("got %v, want the engine's error", err)
		}
	}
	if len(queries) > 0 {
		t.Error("the engine was queried twice")
	}
}

func TestCacheOfAMissingContainerExpires(t *testing.T) {
	e, missing, other := openListing(t, func() uint16 { return 8000 }), daemon.App("shop", "missing"), daemon.App("shop", "D")
	if _, err := e.Endpoint(t.Context(), "shop", "missing", ""); errs.CodeOf(err) != errs.Unavailable {
		t.Fatalf("got %v, want unavailable", err)
	}
	e.endpoints[missing].lookedUpAt = time.Now().Add(-2 * absentFor)
	if _, err := e.cacheOf(other); err != nil || len(e.endpoints) != 1 || e.endpoints[other] == nil {
		t.Errorf("the caches are %v: %v", e.endpoints, err)
	}
}

func openSupervisor(t *testing.T, host string) *Supervisor {
	t.Helper()
	cli, err := daemon.Open(t.Context(), engine.Config{Host: host, ClusterID: fsm.NewID(), NodeID: "n1", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cli.API.Close() })
	return New(cli, nil, nil)
}
