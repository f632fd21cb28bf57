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
)

// Recorder passes calls on to an engine, or disturbs them, and writes down those that change something there.
type Recorder struct {
	Host string // under which it listens, unix:///…
	t    testing.TB
	real string // host of the engine

	mu      sync.Mutex
	calls   []Call
	made    map[string]map[string]string // container → its labels, for when it is gone
	disturb Disturbance
}

// Disturbance answers a call in place of the engine, which pass asks, and reports whether it has.
type Disturbance func(w http.ResponseWriter, req *http.Request, pass http.Handler) bool

// Call is one that changes something at an engine.
type Call struct {
	At     time.Time // it came
	Method string
	Path   string            // without the API's version
	Labels map[string]string // of the container or volume it is about; nil when it is about neither, or one that was never there
}

// Record starts a recorder in front of the engine at host, "" for the machine's. It ends with the test.
func Record(t testing.TB, host string) *Recorder {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "kontiki-record-") // the path of a socket has to be short
	if err != nil {
		t.Fatal(err)
	}
	r := &Recorder{Host: "unix://" + filepath.Join(dir, "sock"), t: t, real: host, made: map[string]map[string]string{}}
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
		disturb := r.disturb
		r.mu.Unlock()
		if disturb == nil || !disturb(w, req, pass) {
			pass.ServeHTTP(w, req)
		}
	})}
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(listener) }() // until it is closed
	t.Cleanup(func() {
		_ = s.Close() // nothing is written there
		<-done
		transport.CloseIdleConnections()
		_ = os.RemoveAll(dir) // the socket is gone with the listener
	})
	return r
}

var (
	apiVersion = regexp.MustCompile(`^/v1\.[0-9]+`)
	// harmless are the calls that are no GET and change nothing: asking a registry, waiting, and what runs within a container.
	harmless = regexp.MustCompile(`^/(auth|session|exec/.*|containers/[^/]+/(exec|wait|attach|resize))$`)
	// about is the container that a call is about.
	about = regexp.MustCompile(`^/containers/([^/]+)(/[a-z]+)?$`)
)

// labelsOf is the key of the labels of what a request makes, in its context.
type labelsOf struct{}

// note writes a call down, and gives the request to pass on.
func (r *Recorder) note(req *http.Request) *http.Request {
	c := Call{At: time.Now(), Method: req.Method, Path: apiVersion.ReplaceAllString(req.URL.Path, "")}
	if req.Method == http.MethodGet || req.Method == http.MethodHead || harmless.MatchString(c.Path) {
		return req
	}
	if c.Path == "/containers/create" || c.Path == "/volumes/create" {
		c.Labels = r.ordered(req)
		req = req.WithContext(context.WithValue(req.Context(), labelsOf{}, c.Labels))
	} else if found := about.FindStringSubmatch(c.Path); found != nil {
		c.Labels = r.labels(found[1])
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, c)
	return req
}

// remember keeps the labels of a container that has been made.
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
	if json.Unmarshal(body, &made) == nil && made.ID != "" { // a volume has none
		r.mu.Lock()
		defer r.mu.Unlock()
		r.made[made.ID] = labels
	}
	return nil
}

// ordered gives the labels of the container or volume that a request makes.
func (r *Recorder) ordered(req *http.Request) map[string]string {
	body, err := io.ReadAll(req.Body)
	var made struct{ Labels map[string]string }
	if err == nil {
		err = json.Unmarshal(body, &made)
	}
	if err != nil {
		r.t.Errorf("something is made that cannot be read: %v: %s", err, body)
	}
	req.Body = io.NopCloser(bytes.NewReader(body))
	return made.Labels
}

// About gives the labels of the container that a call is about, or that it makes; nil when it is about none, or one that is not there.
func (r *Recorder) About(req *http.Request) map[string]string {
	if made, ok := req.Context().Value(labelsOf{}).(map[string]string); ok {
		return made
	}
	found := about.FindStringSubmatch(apiVersion.ReplaceAllString(req.URL.Path, ""))
	if found == nil || found[1] == "json" { // the list of all
		return nil
	}
	return r.labels(found[1])
}

// labels gives those of a container, also when it is gone.
func (r *Recorder) labels(id string) map[string]string {
	r.mu.Lock()
	made := r.made[id]
	r.mu.Unlock()
	if made != nil {
		return made
	}
	res, err := send(r.real, http.MethodGet, "/containers/"+id+"/json", "", nil)
	if err != nil {
		return nil // the engine is away: the call will come to nothing too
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

// Disturb has calls answered in another way from now on; nil ends that.
func (r *Recorder) Disturb(how Disturbance) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.disturb = how
}

// Calls gives what was recorded so far, in the order in which it came.
func (r *Recorder) Calls() []Call {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.calls)
}

// target gives network and address of the engine at host, "" for the machine's.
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
