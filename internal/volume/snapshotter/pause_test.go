package snapshotter

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/internal/engine"
	"kontiki/internal/peer"
	"kontiki/internal/volume/snapshot"
)

// pausingEngine pauses a container of the project "db" until the given time.
type pausingEngine struct {
	Engine
	until time.Time
}

func (e pausingEngine) PausedSince(project string, since time.Time) bool {
	return project == "db" && e.until.After(since)
}

// handlerTransport passes requests to a handler, and fails if it has none.
type handlerTransport struct{ handler http.Handler }

func (h *handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if h.handler == nil {
		return nil, errors.New("connection refused")
	}
	w := httptest.NewRecorder()
	h.handler.ServeHTTP(w, r)
	return w.Result(), r.Context().Err()
}

func TestAPauseIsKnownOnEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, mux, began := withDefaultSchedule(t), http.NewServeMux(), time.Now()
		pausing := &Snapshotter{Node: "n1", Replica: log.FSM, Store: &snapshot.Store{}, Engine: pausingEngine{until: began.Add(time.Minute)}}
		pausing.Serve(mux)
		network := &handlerTransport{mux}
		other := &Snapshotter{Node: "n2", Replica: log.FSM, Engine: pausingEngine{},
			Peers: peer.Members{Client: peer.Client{HTTP: &http.Client{Transport: network}}, Addr: func(id string) (string, bool) { return id, id == "n1" }}}
		want := func(when string, since time.Time, want bool) {
			t.Helper()
			for _, m := range []*Snapshotter{pausing, other} {
				if got := m.PausedSince(t.Context(), "db", since); got != want {
					t.Errorf("%s, %s reports paused = %t", when, m.Node, got)
				}
				if m.PausedSince(t.Context(), "shop", since) {
					t.Errorf("%s, %s reports a pause of another project", when, m.Node)
				}
			}
		}
		want("during the pause", time.Now(), true)
		time.Sleep(time.Minute + pauseRecovery/2)
		want("just after the pause", time.Now(), true)
		time.Sleep(pauseRecovery)
		want("after the pause", time.Now(), false)
		want("for a check that began during the pause", began, true)

		for name, handler := range map[string]http.Handler{"is unreachable": nil, "runs an older version": http.NotFoundHandler()} {
			if network.handler = handler; other.PausedSince(t.Context(), "db", began) {
				t.Errorf("a node that %s counts as pausing", name)
			}
		}

		network.handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		asked := time.Now()
		for range 3 {
			other.PausedSince(t.Context(), "db", began)
		}
		if waited := time.Since(asked); waited != peer.Timeout {
			t.Errorf("three checks waited %s for a silent node", waited)
		}
		network.handler = mux
		time.Sleep(silentSkip)
		want("after the node has responded again", began, true)
	})
}

func TestAPauseWaitsForAnImportsSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Snapshotter{Engine: idleScanner{}}
		release, err := m.Switches.Exclusive(t.Context(), "db", nil)
		must(t, err)
		began := time.Now()
		time.AfterFunc(time.Minute, release)
		must(t, m.scanBetweenSwitches(t.Context(), "db", nil, nil, time.Second, func(_ io.Writer, _ io.Reader, pause engine.Pause) error {
			_, err := pause(func() error {
				if _, free := m.Switches.TryExclusive("db"); free || time.Since(began) != time.Minute {
					t.Errorf("paused after %s, and another switch can begin: %t", time.Since(began), free)
				}
				return nil
			})
			return err
		}))
	})
}

type idleScanner struct{ Engine }

func (idleScanner) ScanVolumes(_ context.Context, _ string, _, _ []string, _ time.Duration, session engine.ScanSession) error {
	return session(nil, nil, func(during func() error) (time.Duration, error) { return 0, during() })
}
