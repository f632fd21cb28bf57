package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/ingress"
	"kontiki/inventory"
)

// oneContainer is an engine with one container, which may move.
type oneContainer struct {
	engine.Engine
	at      atomic.Pointer[string] // endpoint
	asked   atomic.Int32
	stopped atomic.Bool
}

func (e *oneContainer) Containers(context.Context, ...string) ([]inventory.ContainerState, error) {
	e.asked.Add(1)
	return []inventory.ContainerState{{Project: "shop", Deployment: "D", Running: true, Endpoint: *e.at.Load()}}, nil
}

func (e *oneContainer) ServeContainer(w http.ResponseWriter, _ *http.Request, _, _ string, _ time.Duration) error {
	_, err := fmt.Fprint(w, "by the engine")
	return err
}

func (*oneContainer) Busy(string, string) bool { return false }

func (e *oneContainer) StopContainer(context.Context, string, string, time.Duration) error {
	e.stopped.Store(true)
	return nil
}

// h2cServer starts a server that supports only HTTP/2 without TLS.
func h2cServer(t *testing.T, h http.HandlerFunc) (url string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: h, Protocols: new(http.Protocols)}
	s.Protocols.SetUnencryptedHTTP2(true)
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close(); <-done })
	return "http://" + l.Addr().String()
}

func TestContainersThatSpeakHTTP2(t *testing.T) {
	begun, finish := make(chan struct{}), make(chan struct{})
	first := h2cServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/long" {
			close(begun)
			<-finish
		}
		fmt.Fprint(w, r.Proto, " ", r.Header.Get("X-Real-Ip"))
	})
	e := &oneContainer{}
	e.at.Store(&first)
	speaks := func(deployment string) fsm.Protocol { return map[string]fsm.Protocol{"D": fsm.ProtocolH2C}[deployment] }
	m := &multiplexed{Engine: e, node: "n1", speaks: speaks, h2c: ingress.NewH2C(slog.New(slog.DiscardHandler)), apps: map[string]*callee{}}
	t.Cleanup(m.h2c.Close)
	get := func(deployment, path string) string {
		r, w := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
		r.Header.Set("X-Real-Ip", "203.0.113.9")
		if err := m.ServeContainer(w, r, "shop", deployment, time.Minute); err != nil {
			return string(errs.CodeOf(err))
		}
		return w.Body.String()
	}
	if got := get("E", "/"); got != "by the engine" {
		t.Errorf("one that speaks HTTP/1 answers %q", got)
	}
	for range 3 {
		if got := get("D", "/"); got != "HTTP/2.0 203.0.113.9" {
			t.Errorf("answered %q", got)
		}
	}
	if n := e.asked.Load(); n != 1 {
		t.Errorf("the engine was asked %d times where the container is", n)
	}

	long, stopped := make(chan string, 1), make(chan error, 1)
	go func() { long <- get("D", "/long") }()
	<-begun
	if !m.Busy("shop", "D") {
		t.Error("a container with a request under way counts as idle")
	}
	go func() { stopped <- m.StopContainer(t.Context(), "shop", "D", time.Minute) }()
	select {
	case err := <-stopped:
		t.Errorf("the container is stopped with a request under way: %v", err)
	case <-time.After(2 * quietFor):
	}
	close(finish)
	if got := <-long; got != "HTTP/2.0 203.0.113.9" {
		t.Errorf("a request under way is answered %q", got)
	}
	if err := <-stopped; err != nil || !e.stopped.Load() || m.Busy("shop", "D") {
		t.Errorf("the container is not stopped: %v", err)
	}

	gone := "http://" + freeAddr() // the container was restarted on another port
	e.at.Store(&gone)
	if got := get("D", "/"); got != string(errs.Unavailable) {
		t.Errorf("one that is not there answers %q", got)
	}
	await(t, "the container's new place to be found", func() error {
		e.at.Store(&first)
		if got := get("D", "/"); got != "HTTP/2.0 203.0.113.9" {
			return fmt.Errorf("answered %q", got)
		}
		return nil
	})
}

// changing is an engine that reports changes to its container.
type changing struct {
	*oneContainer
	changes []engine.Change
}

func (c changing) Watch(_ context.Context, tell func(engine.Change)) {
	for _, x := range c.changes {
		tell(x)
	}
}

// A restarted engine reassigns ports, so a container's old port may now belong to a container of any project.
func TestAPortMayBeAnotherContainersByNow(t *testing.T) {
	answers := func(text string) *string {
		url := h2cServer(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) })
		return &url
	}
	ours, others := answers("ours"), answers("another project's")
	for name, change := range map[string]engine.Change{
		"the container": {Project: "shop", Deployment: "D", Description: "die"},
		"the engine":    {All: true, Recovered: true},
	} {
		t.Run(name, func(t *testing.T) {
			e := changing{&oneContainer{}, []engine.Change{{Project: "shop", Deployment: "E"}, change}}
			m := &multiplexed{Engine: e, node: "n1", speaks: func(string) fsm.Protocol { return fsm.ProtocolH2C },
				h2c: ingress.NewH2C(slog.New(slog.DiscardHandler)), apps: map[string]*callee{}}
			t.Cleanup(m.h2c.Close)
			get := func() string {
				w := httptest.NewRecorder()
				if err := m.ServeContainer(w, httptest.NewRequest(http.MethodGet, "/", nil), "shop", "D", time.Minute); err != nil {
					t.Fatal(err)
				}
				return w.Body.String()
			}
			e.at.Store(others) // our container's previous port
			if got := get(); got != "another project's" {
				t.Fatalf("answered %q", got)
			}
			e.at.Store(ours)
			told := 0
			m.Watch(t.Context(), func(engine.Change) { told++ })
			if got := get(); got != "ours" || told != 2 {
				t.Errorf("answered %q; %d changes were told on", got, told)
			}
		})
	}
}

// hanging is an engine that blocks until the test releases it.
type hanging struct {
	*oneContainer
	begun, answer chan struct{}
}

func (h hanging) Containers(context.Context, ...string) ([]inventory.ContainerState, error) {
	h.begun <- struct{}{}
	<-h.answer
	return nil, errs.New(errs.DockerTimeout, "the engine hangs")
}

// A cancelled request does not wait for a hanging engine, and the next request does not query it again.
func TestAnEngineThatHangsIsAskedOnce(t *testing.T) {
	e := hanging{&oneContainer{}, make(chan struct{}, 1), make(chan struct{})}
	m := &multiplexed{Engine: e, node: "n1", speaks: func(string) fsm.Protocol { return fsm.ProtocolH2C },
		h2c: ingress.NewH2C(slog.New(slog.DiscardHandler)), apps: map[string]*callee{}}
	t.Cleanup(m.h2c.Close)
	ask := func(ctx context.Context) chan error {
		done := make(chan error, 1)
		go func() {
			r := httptest.NewRequest(http.MethodGet, "/", nil).WithContext(ctx)
			done <- m.ServeContainer(httptest.NewRecorder(), r, "shop", "D", time.Minute)
		}()
		return done
	}
	first := ask(t.Context())
	<-e.begun
	gone, leave := context.WithCancel(t.Context())
	leave()
	select {
	case err := <-ask(gone):
		if err == nil {
			t.Error("somebody who is gone was answered")
		}
	case <-time.After(5 * time.Second):
		t.Error("somebody who is gone waits for the engine")
	}
	second := ask(t.Context())
	close(e.answer)
	for _, done := range []chan error{first, second} {
		if err := <-done; errs.CodeOf(err) != errs.DockerTimeout {
			t.Errorf("%v", err)
		}
	}
	if len(e.begun) > 0 {
		t.Error("the engine was asked twice")
	}
}
