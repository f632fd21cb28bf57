package proxy

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// watched is a project with the services web and db, and the Failures of its node.
type watched struct {
	*Failures
	log   *fsmtest.Log
	web   *fsm.Deployment
	now   time.Time
	hints int
}

func newWatched(t *testing.T) *watched {
	w := &watched{log: fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}), now: time.Now()}
	w.log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	w.deploy(t, "1")
	w.web, w.Failures = w.service("web"), NewFailures(w.log.State, func(string, string) { w.hints++ })
	return w
}

func (w *watched) deploy(t *testing.T, db string) {
	w.log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("db", db), fsmtest.Service("web", "1"))
}

func (w *watched) service(name string) *fsm.Deployment {
	s := w.log.State()
	return s.Workload(s.ActiveOf(s.Project("shop")), name)
}

// respond observes n responses, ten seconds apart.
func (w *watched) respond(n int, path string, status int) {
	for range n {
		w.now = w.now.Add(10 * time.Second)
		w.observeResponse(w.web, httptest.NewRequest(http.MethodGet, path, nil), status, w.now)
	}
}

// abandon observes five requests whose clients disconnect after waiting.
func (w *watched) abandon(waited time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	for range minFailures {
		w.now = w.now.Add(10 * time.Second)
		w.observeError(w.web, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil), ctx.Err(), w.now.Add(-waited), w.now)
	}
}

func TestFailingRequests(t *testing.T) {
	for _, c := range []struct {
		name, want string
		run        func(*testing.T, *watched)
	}{
		{"all requests fail", "status 500", func(_ *testing.T, w *watched) { w.respond(5, "/a", 500) }},
		{"a few requests fail", "", func(_ *testing.T, w *watched) { w.respond(4, "/", 500) }},
		{"a short burst fails", "", func(_ *testing.T, w *watched) {
			for range 100 {
				w.observeResponse(w.web, httptest.NewRequest(http.MethodGet, "/", nil), 500, w.now)
			}
		}},
		{"one URL fails", "", func(_ *testing.T, w *watched) { w.respond(1, "/", 200); w.respond(20, "/broken", 500) }},
		{"a working URL starts to fail", "status 503", func(_ *testing.T, w *watched) { w.respond(1, "/a", 200); w.respond(5, "/a", 503) }},
		{"several URLs fail", "status 500", func(_ *testing.T, w *watched) {
			w.respond(1, "/", 200)
			w.respond(3, "/a", 500)
			w.respond(1, "/missing", 404)
			w.respond(2, "/b", 500)
		}},
		{"a few failures among client errors", "", func(_ *testing.T, w *watched) {
			for range 10 {
				w.respond(2, "/missing", 404)
				w.respond(1, "/", 500)
			}
		}},
		{"a browser requests a missing icon after each failure", "status 500", func(_ *testing.T, w *watched) {
			for range minFailures {
				w.respond(1, "/", 500)
				w.respond(1, "/favicon.ico", 404)
			}
		}},
		{"client errors end the outage", "", func(_ *testing.T, w *watched) {
			w.respond(100, "/", 500)
			for range maxLead {
				w.observeResponse(w.web, httptest.NewRequest(http.MethodGet, "/", nil), 401, w.now)
			}
		}},
		{"clients give up", "does not respond", func(_ *testing.T, w *watched) { w.abandon(8 * time.Second) }},
		{"clients disconnect at once", "", func(_ *testing.T, w *watched) { w.abandon(time.Second) }},
		{"a success ends the outage", "", func(t *testing.T, w *watched) {
			w.respond(9, "/", 500)
			if w.respond(1, "/", 302); w.hints != 2 {
				t.Errorf("the leader was notified %d times, want 2", w.hints)
			}
		}},
		{"the outage expires", "", func(_ *testing.T, w *watched) { w.respond(5, "/", 500); w.now = w.now.Add(failureMemory + time.Second) }},
		{"health checks do not count", "status 500", func(_ *testing.T, w *watched) {
			w.respond(5, "/", 500)
			r := httptest.NewRequest(http.MethodGet, "/up", nil)
			r.Header.Set("User-Agent", HealthCheckAgent)
			w.observeResponse(w.web, r, 200, w.now)
		}},
		{"another deployment goes live", "", func(t *testing.T, w *watched) { w.respond(5, "/", 500); w.deploy(t, "2"); w.respond(1, "/", 500) }},
		{"another service was down", "", func(t *testing.T, w *watched) {
			for _, status := range []fsm.HealthStatus{fsm.HealthUnknown, fsm.HealthHealthy} {
				w.respond(9, "/", 500)
				w.log.Must(t, fsm.HealthNote{Deployment: w.service("db").ID, Status: status, Instances: []fsm.InstanceNote{{Node: "n1", Status: status}}})
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWatched(t)
			c.run(t, w)
			if got := w.Cause("shop", w.web.ID, w.now); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("the cause is %q, want %q", got, c.want)
			}
		})
	}
}

func TestProxyObservesFailures(t *testing.T) {
	w := newWatched(t)
	app := startApp(t, "", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/abort" {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusBadGateway)
	})
	p, _ := newClient(t, &movable{cached: app.URL, current: app.URL}, "")
	p.Failures = w.Failures
	for path, want := range map[string]string{"/": "status 502", "/abort": "does not respond"} {
		err := p.ServeApp(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil), w.web)
		if got := w.of(w.web.ID).cause; !strings.Contains(got, want) {
			t.Errorf("%s: the cause is %q, want %q: %v", path, got, want, err)
		}
	}
}
