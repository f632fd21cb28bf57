package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/base/loopback"
)

func start(t *testing.T, h http.HandlerFunc) string {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func newClient(t *testing.T, cfg Config, addresses ...string) *Client {
	t.Helper()
	cfg.Addresses = addresses
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func refuse(w http.ResponseWriter, code errs.Code) {
	w.WriteHeader(errs.Status(code))
	_ = json.NewEncoder(w).Encode(api.ErrorBody{Error: api.Error{Error: *errs.New(code, "no").WithField("f").WithHint("h")}})
}

// dead returns the address of a node that is down.
func dead(t *testing.T) string {
	t.Helper()
	address, err := loopback.Address() // the port of a closed server could be given to the next one
	if err != nil {
		t.Fatal(err)
	}
	return "http://" + address
}

func TestNewRejectsInvalidAddresses(t *testing.T) {
	for _, bad := range [][]string{nil, {""}, {"ftp://x"}, {"http://"}, {"http://user:pw@x"}, {"http://x?y"}, {"a b"}, {"http://a", "::"}} {
		if _, err := New(Config{Addresses: bad}); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%q: %v", bad, err)
		}
	}
	c, err := New(Config{Addresses: []string{"127.0.0.1:7400", "http://x/base/"}})
	if err != nil || c.nodes[0].String() != "https://127.0.0.1:7400" || c.nodes[1].String() != "http://x/base" {
		t.Errorf("%v %v", c.nodes, err)
	}
}

// A write is retried on each node with the same idempotency key until one accepts it.
func TestWritesAreRepeatedUnderOneKey(t *testing.T) {
	var mu sync.Mutex
	keys, bodies := map[string]int{}, map[string]int{}
	note := func(r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		keys[r.Header.Get("Idempotency-Key")]++
		bodies[string(b)]++
	}
	breaks := start(t, func(_ http.ResponseWriter, r *http.Request) { note(r); panic(http.ErrAbortHandler) })
	leaderless := start(t, func(w http.ResponseWriter, r *http.Request) { note(r); refuse(w, errs.NoLeader) })
	proxy := start(t, func(w http.ResponseWriter, r *http.Request) { note(r); http.Error(w, "<html>", http.StatusBadGateway) })
	good := start(t, func(w http.ResponseWriter, r *http.Request) {
		note(r)
		w.Header().Set("X-Kontiki-Index", "7")
		_, _ = io.WriteString(w, `{"name":"hello"}`)
	})
	c := newClient(t, Config{}, dead(t), breaks, leaderless, proxy, good)
	p, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "hello"})
	if err != nil || p.Name != "hello" || c.Index() != 7 {
		t.Fatalf("%+v, %v, index %d", p, err, c.Index())
	}
	if len(keys) != 1 || keys[""] > 0 || len(bodies) != 1 || bodies[`{"name":"hello"}`] != 4 {
		t.Errorf("keys %v, bodies %v", keys, bodies)
	}
	if _, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "hello"}); err != nil {
		t.Fatal(err)
	}
	if len(keys) != 2 || bodies[`{"name":"hello"}`] != 5 {
		t.Errorf("the node that answered is not asked first: keys %v, bodies %v", keys, bodies)
	}
}

func TestErrorsKeepTheirCode(t *testing.T) {
	var asked atomic.Int64
	other := start(t, func(w http.ResponseWriter, _ *http.Request) { asked.Add(1); refuse(w, errs.Conflict) })
	c := newClient(t, Config{}, start(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, errs.Exists) }), other)
	_, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "x"})
	var e *errs.Error
	if !errors.As(err, &e) || e.Code != errs.Exists || e.Field != "f" || e.Hint != "h" || asked.Load() != 0 {
		t.Errorf("%v, other node asked %d times", err, asked.Load())
	}
	for name, h := range map[string]http.HandlerFunc{
		"another program":    func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "who?", http.StatusTeapot) },
		"a redirect":         func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, other, http.StatusFound) },
		"not JSON":           func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") },
		"cut off":            func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"name":`) },
		"no body at all":     func(http.ResponseWriter, *http.Request) {},
		"of another version": func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"name":7}`) },
	} {
		_, err := newClient(t, Config{}, start(t, h)).Project(t.Context(), "x")
		if errs.CodeOf(err) != errs.Unavailable {
			t.Errorf("%s: %v", name, err)
		}
	}
	if asked.Load() != 0 {
		t.Error("a redirect was followed with the token")
	}
}

func TestEveryNodeIsTriedBeforeGivingUp(t *testing.T) {
	working := start(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") })
	if _, err := newClient(t, Config{Patience: time.Nanosecond}, dead(t), dead(t), working).Version(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestPatienceEnds(t *testing.T) {
	c := newClient(t, Config{Patience: time.Millisecond}, dead(t), dead(t))
	_, err := c.Project(t.Context(), "x")
	if errs.CodeOf(err) != errs.Unavailable || !strings.Contains(err.Error(), "tried 127.0.0.1:") {
		t.Errorf("%v", err)
	}
	c = newClient(t, Config{Patience: time.Millisecond}, start(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, errs.NoLeader) }))
	if _, err := c.Project(t.Context(), "x"); errs.CodeOf(err) != errs.NoLeader {
		t.Errorf("%v", err)
	}
	leaderless := start(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, errs.NoLeader) })
	c = newClient(t, Config{Patience: time.Millisecond}, leaderless, dead(t)) // a node's error is more informative than a connection failure
	if _, err := c.Project(t.Context(), "x"); errs.CodeOf(err) != errs.NoLeader {
		t.Errorf("%v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	c = newClient(t, Config{}, start(t, func(w http.ResponseWriter, _ *http.Request) { cancel(); refuse(w, errs.Unavailable) }), dead(t))
	if _, err := c.Project(ctx, "x"); err == nil || ctx.Err() == nil {
		t.Errorf("%v", err)
	}
	if _, err := newClient(t, Config{}, dead(t)).Project(ctx, "x"); !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
}

// A node closes connections to its cluster port, because the client presents no certificate.
func TestClusterPortIsDistinguishedFromAPIPort(t *testing.T) {
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.TLS = &tls.Config{MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAnyClientCert}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AddCert(s.Certificate())
	host := s.Listener.Addr().String()
	_, err := newClient(t, Config{TLS: trust, Patience: time.Hour}, host).Version(t.Context()) // must fail without retrying for an hour
	if errs.CodeOf(err) != errs.Unavailable || !strings.Contains(err.Error(), host) || !strings.Contains(errs.From(err).Hint, "https://127.0.0.1:7400") {
		t.Errorf("it says %v", err)
	}
	good := start(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"version":"v1"}`) })
	if v, err := newClient(t, Config{TLS: trust}, host, good).Version(t.Context()); err != nil || v.Version != "v1" {
		t.Errorf("the next node answers %+v, %v", v, err)
	}
	for address, likely := range map[string]bool{"http://10.0.0.1:7401": true, "10.0.0.1": true, "[::1]": true, "10.0.0.1:7400": false, "kontiki.example.org": false, "10.0.0.1:8400": false} {
		e := errs.From(newClient(t, Config{}, address).unreachable(io.EOF))
		if strings.Contains(e.Hint, "the API listens on 7400") != likely || !strings.Contains(e.Hint, strings.TrimPrefix(address, "http://")) {
			t.Errorf("%s: %s", address, e.Hint)
		}
	}
}

func TestUnresponsiveNodeIsSkipped(t *testing.T) {
	release := make(chan struct{})
	silent := start(t, func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-release:
		case <-r.Context().Done():
		}
	})
	defer close(release)
	good := start(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"name":"x"}`) })
	c := newClient(t, Config{Idle: 50 * time.Millisecond}, silent, good)
	if p, err := c.Project(t.Context(), "x"); err != nil || p.Name != "x" {
		t.Fatal(err)
	}
}

func TestPreparationDoesNotExtendTheTimeoutOfTheBody(t *testing.T) {
	const idle = 20 * time.Millisecond
	url := start(t, func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(3 * idle) // the preparation
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	res, err := newClient(t, Config{Idle: idle}, url).roundTrip(t.Context(), call{method: http.MethodGet, path: "/", prepare: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer res.close()
	if _, err := io.ReadAll(res.body); err == nil {
		t.Error("a stalled body did not time out")
	}
}

// readingTransport accepts a request once it has read the body.
type readingTransport struct{}

func (readingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if _, err := io.Copy(io.Discard, r.Body); cmp.Or(err, r.Context().Err()) != nil {
		return nil, cmp.Or(err, r.Context().Err())
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestASlowSourceDoesNotTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, Config{HTTPClient: &http.Client{Transport: readingTransport{}}}, "http://localhost")
		archive := iofunc.BeforeRead(strings.NewReader("data"), func() { time.Sleep(time.Hour) })
		if _, err := c.ImportVolume(t.Context(), "db", "data", api.ImportVolume{}, archive); err != nil {
			t.Error(err)
		}
	})
}

func TestMinIndexIsSentBack(t *testing.T) {
	var seen atomic.Value
	url := start(t, func(w http.ResponseWriter, r *http.Request) {
		seen.Store(r.Header.Get("X-Kontiki-Min-Index") + "|" + r.Header.Get("Authorization"))
		w.Header().Set("X-Kontiki-Index", "12")
		_, _ = io.WriteString(w, "{}")
	})
	c := newClient(t, Config{Token: "s"}, url)
	for _, want := range []string{"|Bearer s", "12|Bearer s"} {
		if _, err := c.Project(t.Context(), "x"); err != nil || seen.Load() != want {
			t.Errorf("sent %q, want %q, %v", seen.Load(), want, err)
		}
	}
	c.Observe(5)
	if c.Index() != 12 {
		t.Error("the index went back")
	}
}

// An interrupted upload is resent in full to the next node, from a reader that allows only one read at a time.
func TestUploadIsResentCompletely(t *testing.T) {
	archive := bytes.Repeat([]byte("kontiki "), 1<<17) // 1 MiB
	half := start(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.CopyN(io.Discard, r.Body, int64(len(archive)/2))
		panic(http.ErrAbortHandler)
	})
	var query string
	good := start(t, func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil || !bytes.Equal(b, archive) || r.ContentLength != int64(len(archive)) {
			http.Error(w, "not what was sent", http.StatusTeapot)
			return
		}
		query = r.URL.RawQuery
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, `{"id":"d1"}`)
	})
	c := newClient(t, Config{}, half, good)
	var sent []int64
	d, err := c.Deploy(t.Context(), DeployRequest{Project: "hello", Archive: bytes.NewReader(archive), OnSent: func(n int64) { sent = append(sent, n) },
		Create: true, Replicas: fsm.ReplicasAll, Label: "v 1", Health: fsm.Health{Path: "/ok", Interval: 5000, Timeout: 1000, Retries: 2, StartPeriod: 100}})
	if err != nil || d.ID != "d1" {
		t.Fatalf("%+v %v", d, err)
	}
	if want := "create=true&health_interval=5s&health_path=%2Fok&health_retries=2&health_start_period=100ms&health_timeout=1s&label=v+1&replicas=all"; query != want {
		t.Errorf("query %s", query)
	}
	if len(sent) == 0 || sent[len(sent)-1] != int64(len(archive)) {
		t.Errorf("told of %d sent", len(sent))
	}
}

type noSeek struct{ io.Reader }

func (noSeek) Seek(int64, int) (int64, error) { return 0, errors.New("cannot") }

func TestUploadNeedsASeeker(t *testing.T) {
	c := newClient(t, Config{}, dead(t))
	_, err := c.Deploy(t.Context(), DeployRequest{Project: "x", Archive: noSeek{strings.NewReader("x")}})
	if errs.CodeOf(err) != errs.Invalid {
		t.Errorf("%v", err)
	}
}

func message(id int, index uint64, message string) string {
	text := fmt.Sprintf("event: event\ndata: {\"type\":\"event\",\"index\":%d,\"deployment\":\"d\",\"event\":{\"index\":%d,\"message\":%q,\"at\":null}}\n\n", index, index, message)
	if id > 0 {
		return fmt.Sprintf("id: %d\n", id) + text
	}
	return text
}

// Wherever a stream's connection breaks, no event is repeated or lost.
func TestFollowThroughBrokenConnections(t *testing.T) {
	var asked []string
	parts := []string{
		": hello\n\n" + message(1, 1, "one") + message(0, 2, "two a"),
		message(0, 2, "two a") + message(2, 2, "two b") + "id: 3\nevent: event\ndata: {\"type\":\"ev",
		"",
		message(3, 3, "three") + "id: 4\nevent: end\ndata: {\"type\":\"end\",\"index\":4,\"deployment\":\"d\",\"status\":\"active\"}\n\n",
	}
	url := start(t, func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, r.Header.Get("Last-Event-ID"))
		if len(asked) > len(parts) {
			refuse(w, errs.Internal)
			return
		}
		_, _ = io.WriteString(w, parts[len(asked)-1])
	})
	c := newClient(t, Config{}, url)
	var told []string
	err := c.Follow(t.Context(), "d", 0, func(e api.Event) error {
		if e.Event != nil {
			told = append(told, e.Event.Message)
		} else {
			told = append(told, string(e.Type))
		}
		return nil
	})
	if want := "one, two a, two b, three, end"; err != nil || strings.Join(told, ", ") != want {
		t.Errorf("told %q, %v", told, err)
	}
	if want := ",1,2,2"; strings.Join(asked, ",") != want {
		t.Errorf("asked for what follows %q", asked)
	}
	if c.Index() != 4 {
		t.Errorf("later reads wait for index %d, and could find the deployment still running", c.Index())
	}
}

func TestFollowGivesUp(t *testing.T) {
	c := newClient(t, Config{Patience: time.Millisecond}, start(t, func(http.ResponseWriter, *http.Request) {}))
	if err := c.Follow(t.Context(), "d", 0, func(api.Event) error { return nil }); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("%v", err)
	}
	c = newClient(t, Config{}, start(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "data: nonsense\n\n") }))
	c.retryTimeout = time.Millisecond
	if err := c.Events(t.Context(), "p", 3, func(api.Event) error { return nil }); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("%v", err)
	}
}

func TestAllStopsAtAnError(t *testing.T) {
	pages := 0
	list := func(l List) (api.Page[int], error) {
		if pages++; pages == 3 {
			return api.Page[int]{}, errs.New(errs.Unavailable, "gone")
		}
		return api.Page[int]{Items: []int{pages, pages}, NextCursor: "x"}, nil
	}
	n := 0
	var last error
	for _, err := range All(list) {
		n++
		last = err
	}
	if n != 5 || errs.CodeOf(last) != errs.Unavailable {
		t.Errorf("%d items, %v", n, last)
	}
	pages = 0
	for range All(list) {
		break
	}
	if pages != 1 {
		t.Errorf("%d parts for one item", pages)
	}
}

// lateReader is a transport that reads the request's body only when the response's body is read. net/http checks for the end of
// the body concurrently with the response, and closes the connection if that fails.
type lateReader struct{ request io.Reader }

func (l *lateReader) RoundTrip(r *http.Request) (*http.Response, error) {
	l.request = r.Body
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(io.MultiReader(l, strings.NewReader("{}")))}, nil
}

func (l *lateReader) Read([]byte) (int, error) {
	if _, err := io.Copy(io.Discard, l.request); err != nil {
		return 0, err
	}
	return 0, io.EOF
}

func TestRequestBodyOutlastsTheResponse(t *testing.T) {
	c := newClient(t, Config{}, dead(t))
	c.http = &http.Client{Transport: &lateReader{}}
	if _, err := send[struct{}](t.Context(), c, http.MethodPost, "/api/projects", "body"); err != nil {
		t.Error(err)
	}
}

// abortingTransport keeps the request's context, and panics like an interrupted download of the dashboard.
type abortingTransport struct{ ctx context.Context }

func (a *abortingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	a.ctx = r.Context()
	panic(http.ErrAbortHandler)
}

func TestAbortedRequestStopsItsIdleTimer(t *testing.T) {
	transport := &abortingTransport{}
	c := newClient(t, Config{Idle: 24 * time.Hour, HTTPClient: &http.Client{Transport: transport}}, "http://localhost")
	defer func() {
		// The timer is stopped together with the attempt's context.
		if cause := recover(); cause != http.ErrAbortHandler || transport.ctx.Err() == nil {
			t.Errorf("recovered %v, and the attempt's context has the error %v", cause, transport.ctx.Err())
		}
	}()
	_ = c.ExportAudit(t.Context(), AuditFilter{}, api.FormatCSV, io.Discard)
}
