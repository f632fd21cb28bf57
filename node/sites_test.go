package node

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/static"
)

// The ingress may send one request to several replicas, so the request must not be modified.
func TestWhatASiteIsAskedWith(t *testing.T) {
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
		asked := askedOfSite(r, &fsm.Deployment{Spec: fsm.Spec{Edge: row.edge}})
		if asked.Header.Get(static.SPAHeader) != row.spa || asked.Header.Get(static.NotFoundHeader) != row.notFound || asked.Header.Get("Accept") != "text/html" {
			t.Errorf("%+v: %v", row.edge, asked.Header)
		}
		if len(r.Header) != 1 {
			t.Errorf("%+v: the ingress has %v now", row.edge, r.Header)
		}
	}
}
