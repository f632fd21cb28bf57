package local

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/static"
)

// serving is an ingress.Local that responds with its value, or fails if that is empty.
type serving string

func (s serving) ServeRelease(w http.ResponseWriter, _ *http.Request, _, _ string) error {
	if s == "" {
		return errors.New("the server does not run")
	}
	fmt.Fprint(w, string(s))
	return nil
}

// Until the agent has started the site servers, the node itself serves sites whose server is not running.
func TestSitesAreServedBeforeTheirServersRun(t *testing.T) {
	for _, row := range []struct {
		engine, own serving
		started     bool
		want        string
	}{
		{engine: "engine", own: "node", want: "engine"},
		{own: "node", want: "node"},
		{own: "node", started: true},
		{},
	} {
		l := New(Config{States: fsm.New(), Containers: row.engine, Files: row.own, AgentStarted: func() bool { return row.started }})
		w := httptest.NewRecorder()
		err := l.ServeRelease(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), "site", "d")
		if (err == nil) != (row.want != "") || w.Body.String() != row.want {
			t.Errorf("%+v: %q, %v", row, w.Body, err)
		}
	}
}

func (s serving) ServeApp(w http.ResponseWriter, r *http.Request, d *fsm.Deployment) error {
	return s.ServeRelease(w, r, d.Project, d.ID)
}

// The ingress may send one request to several replicas, so the request must not be modified.
func TestFallbackHeaders(t *testing.T) {
	for _, row := range []struct {
		edge     fsm.Edge
		spa      string
		notFound string
	}{
		{},
		{fsm.Edge{SPA: true}, "true", ""},
		{fsm.Edge{NotFound: "/errors/404.html"}, "", "/errors/404.html"},
		{fsm.Edge{SPA: true, NotFound: "/lost"}, "true", "/lost"},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/x", nil)
		r.Header.Set("Accept", "text/html")
		got := withFallbackHeaders(r, &fsm.Deployment{Spec: fsm.Spec{Edge: row.edge}})
		if got.Header.Get(static.SPAHeader) != row.spa || got.Header.Get(static.NotFoundHeader) != row.notFound || got.Header.Get("Accept") != "text/html" {
			t.Errorf("%+v: %v", row.edge, got.Header)
		}
		if len(r.Header) != 1 {
			t.Errorf("%+v: the original request was modified: %v", row.edge, r.Header)
		}
	}
}
