package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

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

// A node serves users even if its leader confirms nothing, for example because the leader's disk hangs.
func TestUsersAreLetInWhenTheLeaderConfirmsNothing(t *testing.T) {
	t.Parallel()
	cfg, _ := initNode(t, "n1")
	running := start(t, cfg)
	n := &Node{cfg: running.cfg, identity: running.identity, cluster: running.cluster, fsm: running.fsm, caughtUp: make(chan struct{})}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if !n.awaitState(ctx, func(context.Context) (uint64, error) { return 0, errors.New("no answer") }) {
		t.Error("it lets nobody in")
	}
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
