package ingress

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

func (n *node) prober() *Prober { return n.Prober(n.users.Listener.Addr().String()) }

func TestProbeQueriesOnlyThisNode(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	id := w.deploy("shop", fsm.PhaseHealthCheck, "n1", "n2")
	n := w.nodes("n1", "n2")
	n["n2"].site.add(id)
	d := w.fsm.State().Deployment(id)
	p := n["n1"].prober()
	t.Cleanup(p.client.CloseIdleConnections)
	err := p.Probe(t.Context(), d)
	if errs.CodeOf(err) != errs.Unhealthy || errs.Plain(err) != "GET /: returned 503 Service Unavailable: no response from the application" {
		t.Errorf("a release that is only elsewhere: %v", err)
	}
	if n["n2"].site.count() != 0 {
		t.Error("another node was asked")
	}
	n["n1"].site.add(id)
	if err := p.Probe(t.Context(), d); err != nil {
		t.Error(err)
	}
	if r := n["n1"].site.last(); r.Host != "shop.kontiki.localhost" || r.Header.Get(headerProbe) != "" {
		t.Errorf("the instance was asked %q with %v", r.Host, r.Header)
	}
}

// Many applications respond only to hosts that they know.
func TestProbeUsesAKnownHost(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseHealthCheck, "n1")
	n := w.nodes("n1")["n1"]
	n.site.add(id)
	p := n.prober()
	t.Cleanup(p.client.CloseIdleConnections)
	for want, change := range map[string]func(*fsm.Spec){
		"shop.kontiki.localhost": func(*fsm.Spec) {}, "shop.example.org": func(s *fsm.Spec) { s.Domains = []string{"shop.example.org", "b.example.org"} },
		"inner.example.org": func(s *fsm.Spec) { s.Domains, s.Health.Host = []string{"shop.example.org"}, "inner.example.org" },
	} {
		d := *w.fsm.State().Deployment(id)
		change(&d.Spec)
		if err := p.Probe(t.Context(), &d); err != nil || n.site.last().Host != want {
			t.Errorf("it is asked for %q, want %q: %v", n.site.last().Host, want, err)
		}
	}
}

func TestProbeReportsTheResponse(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseHealthCheck, "n1")
	n := w.nodes("n1")["n1"]
	n.site.add(id)
	p := n.prober()
	t.Cleanup(p.client.CloseIdleConnections)
	hang := func(_ http.ResponseWriter, r *http.Request, _ string) { <-r.Context().Done() }
	for want, handle := range map[string]func(http.ResponseWriter, *http.Request, string){
		"no database": func(w http.ResponseWriter, _ *http.Request, _ string) {
			http.Error(w, "no database", http.StatusInternalServerError)
		},
		`from deployment "other"`: func(w http.ResponseWriter, _ *http.Request, _ string) { w.Header().Set(HeaderRelease, "other") },
		`from node "n7"`:          func(w http.ResponseWriter, _ *http.Request, _ string) { w.Header().Set(HeaderNode, "n7") },
		"timed out after":         hang,
		"/health?deep=1":          hang,
	} {
		n.site.mu.Lock()
		n.site.handle = handle
		n.site.mu.Unlock()
		d := *w.fsm.State().Deployment(id)
		d.Spec.Health.Path, d.Spec.Health.Timeout = "/health?deep=1", 60_000
		if want == "timed out after" || want == "/health?deep=1" { // these handlers never respond
			d.Spec.Health.Timeout = 100
		}
		err := p.Probe(t.Context(), &d)
		if errs.CodeOf(err) != errs.Unhealthy || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, have: %v", want, err)
		}
	}
	if got := n.site.last().RequestURI; got != "/health?deep=1" {
		t.Errorf("asked for %q", got)
	}
}

func TestProbeAcceptsARedirect(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseHealthCheck, "n1")
	n := w.nodes("n1")["n1"]
	n.site.add(id)
	n.site.handle = func(w http.ResponseWriter, r *http.Request, _ string) {
		http.Redirect(w, r, "http://127.0.0.1:1/", http.StatusFound)
	}
	p := n.prober()
	t.Cleanup(p.client.CloseIdleConnections)
	if err := p.Probe(t.Context(), w.fsm.State().Deployment(id)); err != nil {
		t.Error(err)
	}
}

// A replacement replica is probed directly, bypassing the routes, with the same rule.
func TestProbeAtTheInstanceItself(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseActive, "n1")
	d := *w.fsm.State().Deployment(id)
	d.Spec.Health.Path, d.Spec.Health.Timeout = "/health?deep=1", 10_000
	answer := http.StatusOK
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.Host != "shop.kontiki.localhost" || r.RequestURI != d.Spec.Health.Path {
			t.Errorf("asked for %s %s of %s", r.Method, r.RequestURI, r.Host)
		}
		w.Header().Set("Location", "http://127.0.0.1:1/")
		w.WriteHeader(answer)
	}))
	defer app.Close()
	n := w.nodes("n1")["n1"]
	for status, want := range map[int]errs.Code{http.StatusOK: "", http.StatusFound: "", http.StatusNotFound: errs.Unhealthy, http.StatusInternalServerError: errs.Unhealthy} {
		answer = status
		if err := n.ProbeAt(t.Context(), &d, app.Listener.Addr().String()); err == nil != (want == "") || err != nil && errs.CodeOf(err) != want {
			t.Errorf("%d: %v", status, err)
		}
	}
}

func TestProbeOfARouteThatIsNotAppliedYet(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseCreatingSymlinks, "n1")
	n := w.nodes("n1")["n1"]
	n.site.add(id)
	p := n.prober()
	t.Cleanup(p.client.CloseIdleConnections)
	d := w.fsm.State().Deployment(id)
	if err := p.Probe(t.Context(), d); errs.CodeOf(err) != errs.Unhealthy || !strings.Contains(err.Error(), "404") {
		t.Errorf("probe: %v", err)
	}
	if err := p.Routed(t.Context(), d); errs.CodeOf(err) != errs.Unhealthy {
		t.Errorf("routed: %v", err)
	}
	routed := w.deploy("blog", fsm.PhaseUpdatingRoutes, "n1")
	if err := p.Routed(t.Context(), w.fsm.State().Deployment(routed)); err != nil {
		t.Error(err)
	}
}

func TestProbeEndsWithItsContext(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseHealthCheck, "n1")
	d := w.fsm.State().Deployment(id)
	p := w.nodes("n1")["n1"].prober()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.Probe(ctx, d); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestProbeFaultPoints(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseHealthCheck, "n1")
	n := w.nodes("n1")["n1"]
	n.site.add(id)
	p := n.prober()
	t.Cleanup(p.client.CloseIdleConnections)
	for _, point := range []string{"ingress.probe.before", "ingress.probe.after"} {
		dir := t.TempDir()
		if err := fault.Arm(point+"=error", dir); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = fault.Arm("", "") })
		if err := p.Probe(t.Context(), w.fsm.State().Deployment(id)); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s: %v", point, err)
		}
		if fired, _ := filepath.Glob(dir + "/*.fired"); len(fired) != 1 {
			t.Errorf("%s fired %v", point, fired)
		}
	}
}

func TestReachable(t *testing.T) {
	for in, want := range map[string]string{
		":7480": "127.0.0.1:7480", "0.0.0.0:1": "127.0.0.1:1", "[::]:1": "127.0.0.1:1", "[::1]:1": "[::1]:1", "10.0.0.1:1": "10.0.0.1:1", "x": "x",
	} {
		if got := reachable(in); got != want {
			t.Errorf("reachable(%q) = %q, want %q", in, got, want)
		}
	}
}

// A release that is being placed is probed before the state lists the node as serving it.
func TestProbeBeforeTheInstanceIsRecorded(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	id := w.deploy("shop", fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2")
	n["n1"].site.add(id)
	p := n["n1"].prober()
	t.Cleanup(p.client.CloseIdleConnections)
	d := w.fsm.State().Deployment(id)
	if err := errors.Join(p.Routed(t.Context(), d), p.Probe(t.Context(), d)); err != nil || n["n2"].site.count() != 0 {
		t.Errorf("%v; the other node was asked %d times", err, n["n2"].site.count())
	}
}

func TestProbeErrorsAreShort(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseActive, "n1")
	d, n := *w.fsm.State().Deployment(id), w.nodes("n1")["n1"]
	for want, handle := range map[string]http.HandlerFunc{
		"timed out after 100ms":                             func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		`returned 500 Internal Server Error: "no database"`: func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no database", 500) },
		"returned 404 Not Found":                            func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(404) },
		`returned 500 Internal Server Error: "{"a": "b\"c", "key": "…"`: func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"a": "b\"c", "key": "`+strings.Repeat("s", 200), 500)
		},
		"connection refused": nil,
	} {
		app := httptest.NewServer(handle)
		if handle == nil {
			app.Close()
		}
		d.Spec.Health.Path, d.Spec.Health.Timeout = "/healthz", 60_000
		if strings.HasPrefix(want, "timed out") {
			d.Spec.Health.Timeout = 100
		}
		if err := n.ProbeAt(t.Context(), &d, app.Listener.Addr().String()); err == nil || errs.Plain(err) != "GET /healthz: "+want {
			t.Errorf("got %q, want %q", err, "GET /healthz: "+want)
		}
		app.Close()
	}
}
