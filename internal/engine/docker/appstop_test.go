package docker

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/ingress/proxy"
)

// front serves the deployment's container as the ingress does.
func (e *Engine) front(t *testing.T, d *fsm.Deployment) *httptest.Server {
	t.Helper()
	p := proxy.New(e, e.Config.Logger)
	t.Cleanup(p.Close)
	e.Config.Drain = p.Drain
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := p.ServeApp(w, r, d); err != nil {
			w.Header().Set("Failed", err.Error())
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func fetch(t *testing.T, url string) (int, string) {
	t.Helper()
	res, err := http.Get(url)
	if err != nil {
		t.Error(err)
		return 0, ""
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Error(err)
	}
	return res.StatusCode, string(b) + res.Header.Get("Failed")
}

func TestRequestsAreFinishedBeforeAContainerIsStopped(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	s := e.front(t, d)
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			if code, body := fetch(t, s.URL+"/slow?ms=1500"); code != http.StatusOK || body != "slow but there" {
				t.Errorf("answered %d %q", code, body)
			}
		})
	}
	eventually(t, "the requests are under way", func() bool { return strings.Count(e.output(t, d), "begun 1500") == 3 })
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Minute); err != nil {
		t.Fatal(err)
	}
	all.Wait()
	if states, err := e.Containers(t.Context()); err != nil || len(states) != 0 {
		t.Errorf("left are %+v, %v", states, err)
	}
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Minute); err != nil {
		t.Errorf("absent: %v", err)
	}
	rec, err := e.get(d, "/")
	if errs.CodeOf(err) != errs.Unavailable || rec.Body.Len() != 0 || len(rec.Header()) != 0 {
		t.Errorf("answered %d %q %v, %v", rec.Code, rec.Body, rec.Header(), err)
	}
}

// output returns all output of the deployment's container.
func (e *Engine) output(t *testing.T, d *fsm.Deployment) string {
	t.Helper()
	var out strings.Builder
	err := e.containerLogs(t.Context(), d.Project, d.ID, time.Time{}, false, func(_ time.Time, _ bool, line string) error {
		out.WriteString(line + "\n")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestSystemEndlessRequestDelaysStopOnlyForTheGracePeriod(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	s := e.front(t, d)
	var request sync.WaitGroup
	request.Go(func() {
		if code, _ := fetch(t, s.URL+"/slow?ms=60000"); code != http.StatusServiceUnavailable {
			t.Errorf("answered %d", code)
		}
	})
	eventually(t, "the request is under way", func() bool { return strings.Contains(e.output(t, d), "begun") })
	began := time.Now()
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took < 2*time.Second || took >= time.Minute {
		t.Errorf("it took %s: a second to drain and one to stop, and not the minute of the request", took)
	}
	request.Wait()
}

// The engine continues a stop whose request was canceled.
func TestAContainerWhoseStopWasCanceledIsStartedAgain(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	before := e.onlyApp(t)
	direct, err := url.Parse(daemon.Published(before))
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(httputil.NewSingleHostReverseProxy(direct))
	defer s.Close()
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { fetch(t, s.URL+"/slow?ms=60000") }) // delays the shutdown, without the drain knowing of it
	eventually(t, "the request is under way", func() bool { return strings.Contains(e.output(t, d), "begun") })
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- e.StopContainer(ctx, d.Project, d.ID, time.Minute) }()
	eventually(t, "the container is shutting down", func() bool { code, _ := fetch(t, s.URL); return code != http.StatusOK })
	if cancel(); <-stopped == nil {
		t.Fatal("the stop was not interrupted")
	}
	e.ensureApp(t, d, nil)
	if after := e.onlyApp(t); after.State.StartedAt == before.State.StartedAt {
		t.Error("the container that is shutting down counts as started")
	}
}

func TestADatabaseIsNotStoppedWhileItInitializes(t *testing.T) {
	t.Parallel()
	r := dockertest.Record(t, "")
	e := open(t, func(c *engine.Config) { c.Host = r.Host })
	d := e.deploy(t, dockertest.Image{Cmd: []string{"initialize"}})
	d.Source.Image = &fsm.Image{Reference: "postgres:17"}
	inst := e.ensureApp(t, d, nil)
	eventually(t, "the entrypoint runs", func() bool { return strings.Contains(e.output(t, d), "initializing") })
	var checks atomic.Int32
	const checksDuringInitialization = 3
	r.Intercept(func(_ http.ResponseWriter, req *http.Request, _ http.Handler) bool {
		switch {
		case strings.HasSuffix(req.URL.Path, "/top") && checks.Add(1) == checksDuringInitialization+1:
			if err := e.API.ContainerKill(req.Context(), inst.Container, "USR1"); err != nil {
				t.Error(err)
			}
		case strings.HasSuffix(req.URL.Path, "/stop") && checks.Load() <= checksDuringInitialization:
			t.Error("the stop signal was sent to the entrypoint")
		}
		return false
	})
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Fatal(err)
	}
}

// The engine continues a start whose request was canceled, so it can take effect after the stop.
func TestAContainerThatStartsDuringItsRemovalIsNotKilled(t *testing.T) {
	t.Parallel()
	r := dockertest.Record(t, "")
	e := open(t, func(c *engine.Config) { c.Host = r.Host })
	d := e.deploy(t, serving)
	inst := e.ensureApp(t, d, nil)
	var started atomic.Bool
	var stops atomic.Int32
	r.Intercept(func(_ http.ResponseWriter, req *http.Request, _ http.Handler) bool {
		switch {
		case strings.HasSuffix(req.URL.Path, inst.Container+"/stop"):
			stops.Add(1)
		case req.Method == http.MethodDelete && strings.HasSuffix(req.URL.Path, inst.Container) && !started.Swap(true):
			if err := e.StartContainer(req.Context(), inst.Container); err != nil {
				t.Error(err)
			}
		}
		return false
	})
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Fatal(err)
	}
	if left, err := e.Containers(t.Context()); stops.Load() != 2 || len(left) > 0 || err != nil {
		t.Errorf("%d stop requests, want 2; containers %+v, %v", stops.Load(), left, err)
	}
}

func TestOldAndNewContainerServeAtTheSameTime(t *testing.T) {
	t.Parallel()
	e := open(t)
	old, fresh := e.deploy(t, serving), e.deploy(t, serving)
	e.ensureApp(t, old, map[string]string{"VERSION": "one"})
	e.ensureApp(t, fresh, map[string]string{"VERSION": "two"})
	for d, want := range map[*fsm.Deployment]string{old: "one", fresh: "two"} {
		if rec, err := e.get(d, "/"); err != nil || rec.Body.String() != want {
			t.Errorf("answered %q, %v", rec.Body, err)
		}
	}
	if err := e.StopContainer(t.Context(), old.Project, old.ID, time.Second); err != nil {
		t.Fatal(err)
	}
	if rec, err := e.get(fresh, "/"); err != nil || rec.Body.String() != "two" {
		t.Errorf("answered %q, %v", rec.Body, err)
	}
}

func TestNoRequestIsLostWhileAContainerIsReplaced(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, map[string]string{"VERSION": "one"})
	s := e.front(t, d)
	stop, asked := make(chan struct{}), make(chan struct{}, 1)
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			for {
				select {
				case <-stop:
					return
				case asked <- struct{}{}:
				default:
				}
				if code, body := fetch(t, s.URL+"/"); code != http.StatusOK || body != "one" && body != "two" {
					t.Errorf("answered %d %q", code, body)
				}
			}
		})
	}
	<-asked
	if _, err := e.EnsureContainer(t.Context(), d, map[string]string{"VERSION": "two", "START_AFTER_MS": "300"}); err != nil {
		t.Error(err)
	}
	for range 20 {
		<-asked
	}
	close(stop)
	clients.Wait()
	if _, body := fetch(t, s.URL+"/"); body != "two" {
		t.Errorf("answered %q", body)
	}
	e.onlyApp(t)
}

func TestSystemAContainerThatMovedIsFound(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	inst := e.ensureApp(t, d, map[string]string{"VERSION": "one"})
	e.Limits.Again = 0
	grace := 0
	if err := e.API.ContainerRestart(t.Context(), inst.Container, container.StopOptions{Timeout: &grace}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "answered after a restart by hand", func() bool {
		rec, err := e.get(d, "/")
		return err == nil && rec.Body.String() == "one"
	})
	fresh, err := Open(t.Context(), e.Config) // a node that has just started
	if err != nil {
		t.Fatal(err)
	}
	defer fresh.Close()
	if rec, err := fresh.get(d, "/"); err != nil || rec.Body.String() != "one" {
		t.Errorf("answered %q, %v", rec.Body, err)
	}
}

func TestResponsesAreStreamed(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	s := e.front(t, d)
	for _, query := range []string{"", "&length=8"} {
		if _, body := fetch(t, s.URL+"/stream?ms=100"+query); body != "one\ntwo\n" {
			t.Errorf("the complete response is %q", body)
		}
		res, err := http.Get(s.URL + "/stream?ms=120000" + query)
		if err != nil {
			t.Fatal(err)
		}
		r := bufio.NewReader(res.Body)
		if one, err := r.ReadString('\n'); one != "one\n" || err != nil {
			t.Errorf("read %q, %v", one, err)
		}
		if r.Buffered() > 0 || strings.Contains(e.output(t, d), "streamed 120000") {
			t.Error("the first line arrived only with the second")
		}
		_ = res.Body.Close()
	}
}

func TestAConnectionIsUpgraded(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	s := e.front(t, d)
	req, err := http.NewRequest(http.MethodGet, s.URL+"/echo", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", "echo")
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("answered %v, %v", res, err)
	}
	conn := res.Body.(io.ReadWriteCloser)
	defer conn.Close()
	r := bufio.NewReader(conn)
	for _, line := range []string{"a\n", "b\n"} {
		fmt.Fprint(conn, line)
		if got, err := r.ReadString('\n'); got != "echo "+line || err != nil {
			t.Errorf("read %q, %v", got, err)
		}
	}
}

func TestALargeBodyArrives(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	s := e.front(t, d)
	res, err := http.Post(s.URL+"/count", "text/plain", io.LimitReader(zeros{}, 8<<20))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if b, err := io.ReadAll(res.Body); string(b) != fmt.Sprint(8<<20) || err != nil {
		t.Errorf("answered %s, %v", b, err)
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { return len(b), nil }

func TestResponseTimeout(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	d.Spec.Container.ResponseTimeout = fsm.Millis(200)
	rec, err := e.get(d, "/slow?ms=5000")
	var timeout interface{ Slow() bool }
	if errs.CodeOf(err) != errs.Timeout || rec.Body.Len() != 0 || !errors.As(err, &timeout) || !timeout.Slow() {
		t.Errorf("answered %q, %v", rec.Body, err)
	}
}

func TestAnUnknownContainerIsUnavailable(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := &fsm.Deployment{ID: fsm.NewID(), Project: "shop"}
	if rec, err := e.get(d, "/"); errs.CodeOf(err) != errs.Unavailable || rec.Body.Len() != 0 || errors.As(err, new(interface{ Sent() bool })) {
		t.Errorf("answered %q, %v", rec.Body, err)
	}
	d.Project = "../x"
	if _, err := e.get(d, "/"); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("a bad name: %v", err)
	}
}

func TestEntriesOfRemovedContainersAreDropped(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	if n := entries(e.Supervisor, "endpoints"); n != 1 {
		t.Fatalf("%d endpoints are cached", n)
	}
	var stops sync.WaitGroup
	for range 3 { // waiting requests see that another has already dropped the entry
		stops.Go(func() {
			if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil {
				t.Error(err)
			}
		})
	}
	stops.Wait()
	if err := e.SweepBuilds(t.Context()); err != nil {
		t.Error(err)
	}
	if err := e.RemoveServer(t.Context(), "shop"); err != nil {
		t.Error(err)
	}
	if endpoints, locks := entries(e.Supervisor, "endpoints"), entries(e.Client, "locks"); endpoints+locks != 0 {
		t.Errorf("%d endpoints and %d locks remain", endpoints, locks)
	}
	if _, err := e.get(d, "/"); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("gone: %v", err)
	}
}

// A paused container completes its in-flight requests before it stops, so they do not delay the stop for the whole
// grace period.
func TestAPausedContainerIsStopped(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	e := open(t, func(c *engine.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	d := e.deploy(t, serving)
	inst := e.ensureApp(t, d, nil)
	s := e.front(t, d)
	var request sync.WaitGroup
	request.Go(func() {
		if code, body := fetch(t, s.URL+"/slow?ms=300"); code != http.StatusOK || body != "slow but there" {
			t.Errorf("answered %d %q", code, body)
		}
	})
	eventually(t, "the request is under way", func() bool { return strings.Contains(e.output(t, d), "begun") })
	if err := e.API.ContainerPause(t.Context(), inst.Container); err != nil {
		t.Fatal(err)
	}
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Minute); err != nil {
		t.Fatal(err)
	}
	request.Wait()
	if got := log.String(); !strings.Contains(got, "paused container resumed") || strings.Contains(got, "with requests still in flight") {
		t.Errorf("it says:\n%s", got)
	}
}

func TestSystemADataStoreKeepsItsContainerAndHostName(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	d.Source.Image = &fsm.Image{Reference: "docker.io/library/rabbitmq:4"}
	e.ensureApp(t, d, nil)
	first := e.onlyApp(t)
	if err := e.HaltContainer(t.Context(), d.Project, d.ID, time.Second); err != nil || e.onlyApp(t).State.Running {
		t.Fatalf("the container was not stopped: %v", err)
	}
	if again := e.ensureApp(t, d, nil); again.Container != first.ID || !e.onlyApp(t).State.Running {
		t.Errorf("container %s replaced %s", again.Container, first.ID)
	}
	e.stopApp(t, d)
	e.ensureApp(t, d, nil)
	if next := e.onlyApp(t); next.ID == first.ID || next.Config.Hostname != first.Config.Hostname {
		t.Errorf("the host name was %s, and that of the new container is %s", first.Config.Hostname, next.Config.Hostname)
	}
}
