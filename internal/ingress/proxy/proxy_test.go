package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// movable is a container whose cached endpoint is replaced by the current one when it is reported as stale.
type movable struct{ cached, current string }

func (m *movable) Endpoint(_ context.Context, _, _, stale string) (string, error) {
	if stale == m.cached {
		m.cached = m.current
	}
	return m.cached, nil
}

func (*movable) Dial(ctx context.Context, _, _, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// startApp starts a server that supports only the given protocol.
func startApp(t *testing.T, protocol fsm.Protocol, h http.HandlerFunc) *httptest.Server {
	s := httptest.NewUnstartedServer(h)
	if protocol == fsm.ProtocolH2C {
		s.Config.Protocols = OnlyH2C()
	}
	s.Start()
	t.Cleanup(s.Close)
	return s
}

// newClient returns a Proxy for deployment D, and a function that sends it a request and returns the body or error code.
func newClient(t *testing.T, endpoints Endpoints, protocol fsm.Protocol) (*Proxy, func(method, path string) string) {
	p := New(endpoints, slog.New(slog.DiscardHandler))
	t.Cleanup(p.Close)
	d := &fsm.Deployment{ID: "D", Project: "shop"}
	d.Spec.Edge.Protocol = protocol
	return p, func(method, path string) string {
		r, w := httptest.NewRequest(method, path, nil), httptest.NewRecorder()
		r.Header.Set("X-Real-Ip", "203.0.113.9")
		r.Header.Set(HeaderRelease, d.ID)
		if err := p.ServeApp(w, r, d); err != nil {
			return string(errs.CodeOf(err))
		}
		return w.Body.String()
	}
}

func TestRequestsAreForwardedAndCounted(t *testing.T) {
	for protocol, version := range map[fsm.Protocol]string{"": "HTTP/1.1", fsm.ProtocolH2C: "HTTP/2.0"} {
		t.Run(version, func(t *testing.T) {
			started, finish := make(chan struct{}), make(chan struct{})
			app := startApp(t, protocol, func(w http.ResponseWriter, r *http.Request) {
				close(started)
				<-finish
				fmt.Fprint(w, r.Proto, " ", r.Header.Get("X-Real-Ip"), r.Header.Get(HeaderRelease))
			})
			p, send := newClient(t, &movable{cached: app.URL}, protocol)
			response := make(chan string)
			go func() { response <- send(http.MethodGet, "/") }()
			<-started
			if !p.Busy("D") || p.Busy("E") {
				t.Errorf("with a request to D in flight, Busy(D) = %t and Busy(E) = %t", p.Busy("D"), p.Busy("E"))
			}
			if drained, err := p.Drain(t.Context(), "D", time.Millisecond); drained || err != nil {
				t.Errorf("with a request in flight, Drain = %t, %v", drained, err)
			}
			close(finish)
			if got, want := <-response, version+" 203.0.113.9"; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			if p.Busy("D") || len(p.traffic.counters) != 0 {
				t.Errorf("counters after the request: %v", p.traffic.counters)
			}
		})
	}
}

// A restarted container has another port.
func TestRetryAfterAContainerMoved(t *testing.T) {
	const unavailable = string(errs.Unavailable)
	for name, tt := range map[string]struct {
		protocol     fsm.Protocol
		method, want string
		sent         bool // the request reaches the old container
	}{
		"GET":            {method: http.MethodGet, want: "new"},
		"GET, sent":      {method: http.MethodGet, sent: true, want: "new"},
		"POST":           {method: http.MethodPost, want: unavailable},
		"POST, sent":     {method: http.MethodPost, sent: true, want: unavailable},
		"h2c POST":       {protocol: fsm.ProtocolH2C, method: http.MethodPost, want: "new"},
		"h2c POST, sent": {protocol: fsm.ProtocolH2C, method: http.MethodPost, sent: true, want: unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			current := startApp(t, tt.protocol, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "new") })
			old := "http://127.0.0.1:0" // no server can listen on port 0
			if tt.sent {
				old = startApp(t, tt.protocol, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }).URL
			}
			endpoints := &movable{cached: old, current: old}
			_, send := newClient(t, endpoints, tt.protocol)
			if got := send(tt.method, "/"); got != unavailable {
				t.Errorf("before the restart: got %q", got)
			}
			endpoints.current = current.URL
			if got := send(tt.method, "/"); got != tt.want {
				t.Errorf("first request: got %q, want %q", got, tt.want)
			}
			if got := send(tt.method, "/"); got != "new" {
				t.Errorf("second request: got %q", got)
			}
		})
	}
}

func TestARetryHasTheRequestsBody(t *testing.T) {
	app := startApp(t, fsm.ProtocolH2C, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	p, _ := newClient(t, &movable{cached: "http://127.0.0.1:0", current: app.URL}, fsm.ProtocolH2C)
	d := &fsm.Deployment{ID: "D", Project: "shop"}
	d.Spec.Edge.Protocol = fsm.ProtocolH2C
	ingress := startApp(t, fsm.ProtocolH2C, func(w http.ResponseWriter, r *http.Request) {
		if err := p.ServeApp(w, r, d); err != nil {
			t.Error(err)
		}
	})
	transport := &http.Transport{Protocols: OnlyH2C()}
	defer transport.CloseIdleConnections()
	res, err := (&http.Client{Transport: transport}).Post(ingress.URL, "text/plain", strings.NewReader("message"))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if got, err := io.ReadAll(res.Body); string(got) != "message" {
		t.Errorf("got %q, %v", got, err)
	}
}

// reassigned is a port that now belongs to the project "blog", but is still cached for other projects.
type reassigned struct{ movable }

func (e *reassigned) Dial(ctx context.Context, project, deployment, addr string) (net.Conn, error) {
	if project != "blog" {
		return nil, &net.OpError{Op: "dial", Err: errors.New("the container no longer publishes this port")}
	}
	return e.movable.Dial(ctx, project, deployment, addr)
}

func TestConnectionsAreNotSharedBetweenProjects(t *testing.T) {
	for name, tt := range map[string]struct {
		protocol fsm.Protocol
		body     int
	}{"fast path": {}, "general path": {body: 2 * bufferSize}, "h2c": {protocol: fsm.ProtocolH2C}} {
		app := startApp(t, tt.protocol, func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) })
		p, _ := newClient(t, &reassigned{movable{cached: app.URL, current: app.URL}}, tt.protocol)
		for _, project := range []string{"blog", "shop"} {
			d := &fsm.Deployment{ID: project, Project: project}
			d.Spec.Edge.Protocol = tt.protocol
			r := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(make([]byte, tt.body)))
			if err := p.ServeApp(httptest.NewRecorder(), r, d); (err == nil) != (project == "blog") {
				t.Errorf("%s: the request for %s returned %v, but only blog has the port", name, project, err)
			}
		}
	}
}
