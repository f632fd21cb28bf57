package ingress

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// lagging returns the state from the time it was created, until the test lets it catch up.
type lagging struct {
	*fsm.FSM
	mu      sync.Mutex
	was     *fsm.State
	changed chan struct{}
}

func newLagging(l *fsmtest.Log) *lagging {
	return &lagging{FSM: l.FSM, was: l.State(), changed: make(chan struct{})}
}

func (l *lagging) State() *fsm.State {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.was != nil {
		return l.was
	}
	return l.FSM.State()
}

func (l *lagging) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

func (l *lagging) follow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.changed)
	l.was, l.changed = nil, make(chan struct{})
}

// with turns a request into a POST with the given body.
func with(text string) func(*http.Request) {
	return func(r *http.Request) {
		r.Method, r.Body, r.ContentLength = http.MethodPost, io.NopCloser(strings.NewReader(text)), int64(len(text))
	}
}

// A node that has not yet applied the switch sends a request to the old release's node. The request is rerouted instead
// of lost.
func TestRequestFollowsAMovedDeployment(t *testing.T) {
	for _, size := range []int{0, 10, maxKept - 1} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			w := newWorld(t, "n1", "n2", "n3")
			w.deploy("shop", fsm.PhaseActive, "n2") // retired by now
			n := w.nodes("n1", "n2", "n3")
			behind := newLagging(w.fsm)
			n["n1"].cfg.States, n["n1"].lag = behind, time.Minute
			fresh := w.deploy("shop", fsm.PhaseActive, "n3")
			n["n3"].site.add(fresh)
			var got string
			n["n3"].site.handle = func(w http.ResponseWriter, r *http.Request, deployment string) {
				b, err := io.ReadAll(r.Body)
				if got = string(b); err != nil {
					t.Error(err)
				}
				fmt.Fprint(w, deployment)
			}
			answered := make(chan *http.Response)
			sent := strings.Repeat("x", size)
			go func() { answered <- n["n1"].get(t, shop, with(sent)) }()
			for n["n2"].site.count() == 0 {
				time.Sleep(time.Millisecond)
			}
			behind.follow()
			res := <-answered
			if b := body(t, res); res.StatusCode != http.StatusOK || b != fresh || got != sent {
				t.Errorf("answered %s %q; the application has read %d bytes of %d", res.Status, b, len(got), size)
			}
			if s := n["n1"].Stats(); s.Failures != 0 || s.Retries != 1 {
				t.Errorf("stats are %+v", s)
			}
		})
	}
}

// A request that may have reached an application is not sent to another, however the state changes.
func TestSentRequestIsNotRerouted(t *testing.T) {
	w := newWorld(t, "n1", "n2", "n3")
	w.deploy("shop", fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2", "n3")
	behind := newLagging(w.fsm)
	n["n1"].cfg.States, n["n1"].lag = behind, time.Minute
	n["n2"].site.broken = true
	n["n3"].site.add(w.deploy("shop", fsm.PhaseActive, "n3"))
	res := n["n1"].get(t, shop, with("once"))
	if res.StatusCode != http.StatusServiceUnavailable || n["n3"].site.count() != 0 {
		t.Errorf("answered %s, %d more instances were asked", res.Status, n["n3"].site.count())
	}
}

// If the state does not change, a request waits only for a limited time.
func TestARequestWaitsForABoundedTime(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	w.deploy("shop", fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2")
	n["n1"].lag = 50 * time.Millisecond
	if res := n["n1"].get(t, shop, with("x")); res.StatusCode != http.StatusServiceUnavailable || n["n2"].site.count() != 1 {
		t.Errorf("answered %s after %d tries", res.Status, n["n2"].site.count())
	}
}

// A replica that lacks the release has not processed the request, so the next replica is tried.
func TestARequestThatWasNotSentGoesToTheNext(t *testing.T) {
	w := newWorld(t, "n1", "n2", "n3")
	id := w.deploy("shop", fsm.PhaseActive, "n1", "n2", "n3")
	n := w.nodes("n1", "n2", "n3")
	n["n3"].site.add(id)
	for range 4 {
		if res := n["n1"].get(t, shop, with("x")); res.StatusCode != http.StatusOK {
			t.Errorf("answered %s", res.Status)
		}
	}
}

func TestBodyCanBeReread(t *testing.T) {
	text := strings.Repeat("0123456789", 3*maxKept/10)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://x/", strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	k := keep(r)
	first := k.rewind(r).Body
	if _, err := io.CopyN(io.Discard, first, 100); err != nil {
		t.Fatal(err)
	}
	second := k.rewind(r).Body
	if _, err := first.Read(make([]byte, 1)); !errors.Is(err, http.ErrBodyReadAfterClose) {
		t.Errorf("who has given up reads on: %v", err)
	}
	var all bytes.Buffer
	if _, err := all.ReadFrom(second); err != nil || all.String() != text {
		t.Errorf("read %d bytes, %v", all.Len(), err)
	}
	if k.replayable() || k.head != nil {
		t.Errorf("a body of %d bytes is kept", k.read)
	}
	if _, err := k.rewind(r).Body.Read(make([]byte, 1)); !errors.Is(err, errGone) {
		t.Errorf("the middle of a body is read as its beginning: %v", err)
	}
}

// A request may be rerouted from a public deployment to one with access rules.
func TestReroutedRequestObeysTheRules(t *testing.T) {
	w := level5(t, "n1", "n2")
	w.deploy("shop", fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2")
	behind := newLagging(w.fsm)
	n["n1"].cfg.States, n["n1"].lag = behind, time.Minute
	closed := w.deploySpec("shop", withEdge(fsm.Edge{Access: access(t, "team", "pw")}), fsm.PhaseActive, "n2")
	n["n2"].site.add(closed)
	answered := make(chan *http.Response)
	go func() { answered <- n["n1"].get(t, shop) }()
	for n["n2"].site.count() == 0 {
		runtime.Gosched()
	}
	behind.follow()
	if res := <-answered; res.StatusCode != http.StatusUnauthorized {
		t.Errorf("without a password: %s, %q", res.Status, body(t, res))
	}
}

// A request's password is checked once, even if the deployment that removed it from the request is replaced in the
// meantime.
func TestReroutedRequestKeepsItsPassword(t *testing.T) {
	w := level5(t, "n1", "n2")
	protected := withEdge(fsm.Edge{Access: access(t, "team", "pw")})
	w.deploySpec("shop", protected, fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2")
	behind := newLagging(w.fsm)
	n["n1"].cfg.States, n["n1"].lag = behind, time.Minute
	n["n2"].site.add(w.deploySpec("shop", protected, fsm.PhaseActive, "n2"))
	answered := make(chan *http.Response)
	go func() {
		answered <- n["n1"].get(t, shop, func(r *http.Request) { r.SetBasicAuth("team", "pw") })
	}()
	for n["n2"].site.count() == 0 {
		runtime.Gosched()
	}
	behind.follow()
	if res := <-answered; res.StatusCode != http.StatusOK {
		t.Errorf("with the password: %s, %q", res.Status, body(t, res))
	}
}
