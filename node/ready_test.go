package node

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/ingress"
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
		l := releases{sites: row.engine, state: fsm.New().State, early: func() ingress.Local {
			if row.started {
				return nil
			}
			return row.own
		}}
		w := httptest.NewRecorder()
		err := l.ServeRelease(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), "site", "d")
		if (err == nil) != (row.want != "") || w.Body.String() != row.want {
			t.Errorf("%+v: %q, %v", row, w.Body, err)
		}
	}
}
