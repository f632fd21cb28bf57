package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/inventory"
)

var removeForced = image.RemoveOptions{Force: true}

// stubServer is a fake engine. It responds to pings itself and counts mutating requests.
type stubServer struct {
	*httptest.Server
	handle  http.HandlerFunc
	changes atomic.Int32
}

func newEngine(t *testing.T, api string, handle http.HandlerFunc) *stubServer {
	f := &stubServer{handle: handle}
	f.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/_ping") {
			w.Header().Set("Api-Version", api)
			return
		}
		if r.Method != http.MethodGet {
			f.changes.Add(1)
		}
		f.handle(w, r)
	}))
	t.Cleanup(f.Close)
	return f
}

func (f *stubServer) host() string { return "tcp://" + f.Listener.Addr().String() }

// openAt returns an Engine that connects to the fake one.
func openAt(t *testing.T, f *stubServer) *Engine {
	t.Helper()
	bin, err := testBinary()
	if err != nil {
		t.Fatal(err)
	}
	e, err := Open(t.Context(), engine.Config{Host: f.host(), ClusterID: "c", NodeID: "n1", DataDir: t.TempDir(), Binary: bin})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	return e
}

// everything runs each operation and returns the errors.
func everything(ctx context.Context, e *Engine) map[string]error {
	out := map[string]error{}
	_, out["ensure"] = e.EnsureServer(ctx, "shop", health, toolbox.DiscardProgress)
	out["remove"] = e.RemoveServer(ctx, "shop")
	_, _, out["list"] = e.Servers(ctx)
	_, _, out["look"] = e.Servers(ctx, "shop")
	_, out["remains"] = e.ListOwned(ctx)
	_, out["usage"] = e.Usage(ctx)
	out["stray"] = e.RemoveZombie(ctx, inventory.Zombie{Kind: inventory.ZombieServer, ID: "x", Project: "shop"}, 0)
	_, out["serve"] = e.ask("shop", "r1")
	return out
}

// hangingEngine blocks every request except pings until the test ends.
func hangingEngine(t *testing.T) *stubServer {
	t.Helper()
	free := make(chan struct{})
	f := newEngine(t, "1.41", func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
		case <-free:
		}
	})
	t.Cleanup(func() { close(free) })
	return f
}

// failingEngine responds to every request except pings with status 500 and the message.
func failingEngine(t *testing.T, message string) *stubServer {
	t.Helper()
	return newEngine(t, "1.41", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusInternalServerError)
		fmt.Fprintf(w, `{"message":%q}`, message)
	})
}

func TestAnEngineThatHangs(t *testing.T) {
	t.Parallel()
	f := hangingEngine(t)
	e := openAt(t, f)
	e.Limits.Call = 50 * time.Millisecond
	for what, err := range everything(t.Context(), e) {
		if errs.CodeOf(err) != errs.DockerTimeout {
			t.Errorf("%s: %v", what, err)
		}
	}
	if n := f.changes.Load(); n != 0 {
		t.Errorf("%d changes were asked for", n)
	}
}

func TestAnEngineThatFails(t *testing.T) {
	t.Parallel()
	f := failingEngine(t, "broken inside")
	for what, err := range everything(t.Context(), openAt(t, f)) {
		if errs.CodeOf(err) != errs.DockerError || !strings.Contains(err.Error(), "broken inside") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if n := f.changes.Load(); n != 0 {
		t.Errorf("%d changes were asked for: a failure is not an empty answer", n)
	}
}

func TestFullDiskIsReported(t *testing.T) {
	t.Parallel()
	f := failingEngine(t, "write /var/lib/docker/x: no space left on device")
	if _, err := openAt(t, f).EnsureServer(t.Context(), "shop", health, toolbox.DiscardProgress); errs.CodeOf(err) != errs.DiskFull {
		t.Error(err)
	}
}

func TestAChangedAPIVersionAsksForARestart(t *testing.T) {
	t.Parallel()
	for _, response := range []string{"client version 1.41 is too old. Minimum supported API version is 1.44", "client version 1.50 is too new. Maximum supported API version is 1.41"} {
		if _, err := openAt(t, failingEngine(t, response)).Containers(t.Context()); err == nil || !strings.Contains(err.Error(), "restart Kontiki") {
			t.Error(err)
		}
	}
}

func TestAnEngineThatIgnoresTheFilter(t *testing.T) {
	t.Parallel()
	foreign := []container.Summary{{ID: "foreign", Names: []string{"/kontiki-shop-static-n1-c"}, State: "running",
		Labels: map[string]string{daemon.LabelManaged: "true", daemon.LabelProject: "shop", daemon.LabelRole: "static", daemon.LabelNode: "n1", daemon.LabelCluster: "other"}}}
	f := newEngine(t, "1.41", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(foreign)
	})
	e := openAt(t, f)
	if err := e.RemoveServer(t.Context(), "shop"); err != nil {
		t.Error(err)
	}
	if infos, _, err := e.Servers(t.Context()); err != nil || len(infos) != 0 {
		t.Errorf("servers: %v, %v", infos, err)
	}
	if n := f.changes.Load(); n != 0 {
		t.Errorf("%d changes were asked for", n)
	}
}

func TestContainerRemovedExternally(t *testing.T) {
	t.Parallel()
	var looks atomic.Int32
	f := newEngine(t, "1.41", nil)
	e := openAt(t, f)
	f.handle = func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case strings.HasSuffix(r.URL.Path, "/containers/json"):
			_ = json.NewEncoder(w).Encode([]container.Summary{{ID: "x", Labels: e.Labels(daemon.Server("shop"))}})
		case strings.HasSuffix(r.URL.Path, "/stop"):
			w.WriteHeader(http.StatusNoContent)
		case r.Method == http.MethodDelete:
			w.WriteHeader(http.StatusConflict)
			fmt.Fprint(w, `{"message":"removal of container x is already in progress"}`)
		case looks.Add(1) < 3:
			fmt.Fprint(w, `{"Id":"x","State":{"Status":"removing"},"Config":{},"NetworkSettings":{}}`)
		default:
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"message":"no such container"}`)
		}
	}
	if err := e.RemoveServer(t.Context(), "shop"); err != nil || looks.Load() != 3 {
		t.Errorf("looked %d times, %v", looks.Load(), err)
	}
	looks.Store(-1 << 30)
	e.Limits.Call = 300 * time.Millisecond
	if err := e.RemoveServer(t.Context(), "shop"); errs.CodeOf(err) != errs.DockerTimeout {
		t.Errorf("it stays: %v", err)
	}
}

// realEngine returns a proxy to the real engine.
func realEngine(t *testing.T) *httputil.ReverseProxy {
	t.Helper()
	at, err := client.ParseHostURL(client.DefaultDockerHost)
	if host := os.Getenv(client.EnvOverrideHost); host != "" {
		at, err = client.ParseHostURL(host)
	}
	if err != nil {
		t.Fatal(err)
	}
	addr := at.Host
	if at.Scheme == "unix" {
		addr = at.Host + at.Path
	}
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, at.Scheme, addr)
	}}
	t.Cleanup(transport.CloseIdleConnections)
	p := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "docker"})
	p.Transport = transport
	return p
}

func TestLostResponseCreatesNoSecondServer(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	for _, path := range []string{"/images/create", "/containers/create", "/start", "/stop", "/rename", "DELETE"} {
		t.Run(strings.Trim(path, "/"), func(t *testing.T) {
			t.Parallel()
			var lost atomic.Int32
			f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
				hit := r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, path) || r.Method == path
				if hit && lost.Add(1) == 1 {
					real.ServeHTTP(httptest.NewRecorder(), r)
					panic(http.ErrAbortHandler)
				}
				real.ServeHTTP(w, r)
			})
			e := open(t, func(c *engine.Config) { c.Host = f.host() })
			e.release(t, "shop", "r1")
			if path == "/images/create" {
				if err := e.dropImage(t); err != nil {
					t.Fatal(err)
				}
			}
			other := health
			other.Interval *= 2
			for i, h := range []int{0, 1, 1} { // created, replaced, unchanged
				spec := health
				if h == 1 {
					spec = other
				}
				if _, err := e.EnsureServer(t.Context(), "shop", spec, toolbox.DiscardProgress); err != nil {
					if _, err = e.EnsureServer(t.Context(), "shop", spec, toolbox.DiscardProgress); err != nil {
						t.Fatalf("ensure %d: %v", i, err)
					}
				}
				e.only(t)
			}
			if rec, err := e.ask("shop", "r1"); err != nil || rec.Body.String() != "r1" {
				t.Errorf("answered %q, %v", rec.Body, err)
			}
			if lost.Load() == 0 {
				t.Error("no reply was lost")
			}
		})
	}
}

func TestServerKeepsServingWhileTheEngineHangs(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	var hangs atomic.Bool
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if hangs.Load() {
			<-r.Context().Done()
			return
		}
		real.ServeHTTP(w, r)
	})
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	e.release(t, "shop", "r1")
	e.ensure(t, "shop")
	hangs.Store(true)
	defer hangs.Store(false)
	if rec, err := e.ask("shop", "r1"); err != nil || rec.Body.String() != "r1" {
		t.Errorf("answered %q, %v", rec.Body, err)
	}
}

func TestUsable(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	if err := Usable(t.Context(), "tcp://127.0.0.1:1"); errs.CodeOf(err) != errs.DockerError {
		t.Errorf("no engine: %v", err)
	}
	// The test binary may be dynamically linked. The error must then say so instead of blaming the engine.
	_, unfit := toolbox.ReadBinary("/proc/self/exe")
	var err error
	eventually(t, "the engine responds in time", func() bool {
		err = Usable(t.Context(), "")
		return errs.CodeOf(err) != errs.DockerTimeout
	})
	if (err == nil) != (unfit == nil) || err != nil && !strings.Contains(err.Error(), "shared libraries") {
		t.Errorf("the machine's engine: %v", err)
	}
	for host, own := range map[string]bool{"unix:///run/docker.sock": true, "tcp://127.0.0.1:2375": true, "tcp://localhost:2375": true,
		"tcp://[::1]:2375": true, "tcp://10.0.0.7:2375": false, "tcp://docker:2375": false, "ssh://me@localhost": true} {
		if daemon.IsLocal(host) != own {
			t.Errorf("%s is of this machine: %v", host, !own)
		}
	}
}

func TestOpenQueriesTheEngine(t *testing.T) {
	t.Parallel()
	bin, err := testBinary()
	if err != nil {
		t.Fatal(err)
	}
	openHost := func(ctx context.Context, host string, later bool) (*Engine, error) {
		e, err := Open(ctx, engine.Config{Host: host, ClusterID: "c", NodeID: "n1", DataDir: t.TempDir(), Binary: bin, Lazy: later})
		if err == nil {
			t.Cleanup(func() { _ = e.Close() })
		}
		return e, err
	}
	if _, err := openHost(t.Context(), "tcp://127.0.0.1:1", false); errs.CodeOf(err) != errs.DockerError || !strings.Contains(err.Error(), "systemctl start docker") {
		t.Errorf("no engine: %v", err)
	}
	old := newEngine(t, "1.40", nil)
	if _, err := openHost(t.Context(), old.host(), false); errs.CodeOf(err) != errs.DockerError || !strings.Contains(err.Error(), "1.40") {
		t.Errorf("an old engine: %v", err)
	}
	for _, later := range []bool{false, true} {
		if _, err := openHost(t.Context(), "nonsense", later); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("a bad address: %v", err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := openHost(ctx, old.host(), false); err == nil {
		t.Error("a context that has ended was no reason")
	}
}

// After a reboot, the engine may start long after the node. Until then, its state is unknown.
func TestEngineThatStartsLate(t *testing.T) {
	t.Parallel()
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1.41/") {
			t.Errorf("%s is not of the version agreed on", r.URL.Path)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, "[]")
	})
	socket := filepath.Join(t.TempDir(), "sock")
	bin, err := testBinary()
	if err != nil {
		t.Fatal(err)
	}
	e, err := Open(t.Context(), engine.Config{Host: "unix://" + socket, ClusterID: "c", NodeID: "n1", DataDir: t.TempDir(), Binary: bin, Lazy: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	for what, err := range everything(t.Context(), e) {
		if errs.CodeOf(err) != errs.DockerError {
			t.Errorf("%s: %v", what, err)
		}
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	late := &http.Server{Handler: f.Config.Handler}
	ended := make(chan error, 1)
	go func() { ended <- late.Serve(l) }()
	defer func() { _ = late.Close(); <-ended }()
	if found, _, err := e.Servers(t.Context()); err != nil || len(found) != 0 {
		t.Errorf("when it is there: %v, %v", found, err)
	}
}

func TestOpenRefuses(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	script := filepath.Join(dir, "script")
	if err := os.WriteFile(script, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	shell, err := exec.LookPath("sh")
	if err != nil {
		t.Fatal(err)
	}
	for want, cfg := range map[string]engine.Config{
		"requires a cluster ID":  {NodeID: "n1", DataDir: dir},
		"not a Linux executable": {ClusterID: "c", NodeID: "n1", DataDir: dir, Binary: script},
		"CGO_ENABLED=0":          {ClusterID: "c", NodeID: "n1", DataDir: dir, Binary: shell},
		"no such file":           {ClusterID: "c", NodeID: "n1", DataDir: dir, Binary: filepath.Join(dir, "none")},
	} {
		if _, err := Open(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, have: %v", want, err)
		}
	}
}
