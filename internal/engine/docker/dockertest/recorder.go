package dockertest

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/internal/base/testtier"
)

// Recorder is a proxy for an engine that records mutating requests and can inject faults.
type Recorder struct {
	Host string // the recorder's listen address, unix:///…
	t    testing.TB
	real string // address of the real engine

	mu          sync.Mutex
	calls       []Call
	created     map[string]map[string]string // container → its labels, kept after its removal
	interceptor Interceptor
}

// Interceptor may handle a request in place of the engine, and reports whether it did. pass forwards to the engine.
type Interceptor func(w http.ResponseWriter, req *http.Request, pass http.Handler) bool

// Call is a recorded mutating request.
type Call struct {
	At     time.Time // arrival time
	Method string
	Path   string            // URL path without the API version
	Labels map[string]string // of the affected container or volume; nil if there is none
}

// Record starts a recorder in front of the engine at host ("" for the default engine). It stops when the test ends.
func Record(t testing.TB, host string) *Recorder {
	t.Helper()
	testtier.Slow(t)
	dir, err := os.MkdirTemp("/var/tmp", "kontiki-record-") // a socket path must be short
	if err != nil {
		t.Fatal(err)
	}
	r := &Recorder{Host: "unix://" + filepath.Join(dir, "sock"), t: t, real: host, created: map[string]map[string]string{}}
	scheme, address := target(host)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, scheme, address)
	}}
	pass := &httputil.ReverseProxy{Transport: transport, FlushInterval: -1, ModifyResponse: r.remember,
		Rewrite: func(p *httputil.ProxyRequest) { p.Out.URL.Scheme, p.Out.URL.Host = "http", "docker" }}
	listener, err := net.Listen("unix", filepath.Join(dir, "sock"))
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		req = r.note(req)
		r.mu.Lock()
		disturb := r.interceptor
		r.mu.Unlock()
		if disturb == nil || !disturb(w, req, pass) {
			pass.ServeHTTP(w, req)
		}
	})}
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(listener) }() // returns when the server is closed
	t.Cleanup(func() {
		_ = s.Close() // nothing to flush
		<-done
		transport.CloseIdleConnections()
		_ = os.RemoveAll(dir) // the socket is gone with the listener
	})
	return r
}

var (
	apiVersion = regexp.MustCompile(`^/v1\.[0-9]+`)
	// readOnlyRequest matches requests other than GET that change nothing: registry authentication, waiting and exec.
	readOnlyRequest = regexp.MustCompile(`^/(auth|session|exec/.*|containers/[^/]+/(exec|wait|attach|resize))$`)
	// containerPath extracts the container from a request's path.
	containerPath = regexp.MustCompile(`^/containers/([^/]+)(/[a-z]+)?$`)
)

// labelsOf is the context key for the labels of the object that a request creates.
type labelsOf struct{}

// note records a request and returns the request to forward.
func (r *Recorder) note(req *http.Request) *http.Request {
	c := Call{At: time.Now(), Method: req.Method, Path: apiVersion.ReplaceAllString(req.URL.Path, "")}
	if req.Method == http.MethodGet || req.Method == http.MethodHead || readOnlyRequest.MatchString(c.Path) {
		return req
	}
	if c.Path == "/containers/create" || c.Path == "/volumes/create" {
		c.Labels = r.ordered(req)
		req = req.WithContext(context.WithValue(req.Context(), labelsOf{}, c.Labels))
	} else if found := containerPath.FindStringSubmatch(c.Path); found != nil {
		c.Labels = r.labels(found[1])
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, c)
	return req
}

// remember stores the labels of a newly created container.
func (r *Recorder) remember(res *http.Response) error {
	labels, ok := res.Request.Context().Value(labelsOf{}).(map[string]string)
	if !ok || res.StatusCode != http.StatusCreated {
		return nil
	}
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return err
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	var made struct{ ID string }
	if json.Unmarshal(body, &made) == nil && made.ID != "" { // the response for a volume has no ID
		r.mu.Lock()
		defer r.mu.Unlock()
		r.created[made.ID] = labels
	}
	return nil
}

// ordered returns the labels of the container or volume that a request creates.
func (r *Recorder) ordered(req *http.Request) map[string]string {
	body, err := io.ReadAll(req.Body)
	var made struct{ Labels map[string]string }
	if err == nil {
		err = json.Unmarshal(body, &made)
	}
	if err != nil {
		r.t.Errorf("cannot decode the create request: %v: %s", err, body)
	}
	req.Body = io.NopCloser(bytes.NewReader(body))
	return made.Labels
}

// About returns the labels of the container that a request addresses or creates, or nil if there is none.
func (r *Recorder) About(req *http.Request) map[string]string {
	if made, ok := req.Context().Value(labelsOf{}).(map[string]string); ok {
		return made
	}
	found := containerPath.FindStringSubmatch(apiVersion.ReplaceAllString(req.URL.Path, ""))
	if found == nil || found[1] == "json" { // the container list
		return nil
	}
	return r.labels(found[1])
}

// labels returns a container's labels, even after its removal.
func (r *Recorder) labels(id string) map[string]string {
	r.mu.Lock()
	made := r.created[id]
	r.mu.Unlock()
	if made != nil {
		return made
	}
	res, err := send(r.real, http.MethodGet, "/containers/"+id+"/json", "", nil)
	if err != nil {
		return nil // the engine is unreachable, so the request will fail too
	}
	defer res.Body.Close()
	var found struct {
		Config struct{ Labels map[string]string }
	}
	if res.StatusCode != http.StatusOK || json.NewDecoder(res.Body).Decode(&found) != nil {
		return nil
	}
	return found.Config.Labels
}

// Intercept sets the handler that intercepts requests from now on. nil removes it.
func (r *Recorder) Intercept(how Interceptor) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.interceptor = how
}

// Calls returns the recorded requests in order of arrival.
func (r *Recorder) Calls() []Call {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.calls)
}

// target returns the network and address of the engine at host ("" for the default engine).
func target(host string) (network, address string) {
	if host == "" {
		host = os.Getenv("DOCKER_HOST")
	}
	if host == "" {
		host = "unix:///var/run/docker.sock"
	}
	network, address, _ = strings.Cut(host, "://")
	return network, address
}
