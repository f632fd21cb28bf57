package ingress

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"sync"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/halfopen"
)

// world is a cluster whose state the tests set up with commands.
type world struct {
	t   testing.TB
	fsm *fsmtest.Log
}

func newWorld(t testing.TB, nodes ...string) *world {
	t.Helper()
	members := make([]fsm.Node, len(nodes))
	for i, n := range nodes {
		members[i] = fsm.Node{ID: n, ClusterAddr: n + ":1"}
	}
	w := &world{t, fsmtest.New(t, fsm.DefaultSettings(), members...)}
	for _, n := range nodes[1:] {
		w.apply(fsm.NodeStatus{ID: n, State: fsm.NodeReady, Reason: "test"})
	}
	return w
}

func (w *world) apply(body fsm.Body) {
	w.t.Helper()
	w.fsm.Must(w.t, body)
}

// deploy runs a new deployment up to the given phase, with replicas on the targets.
func (w *world) deploy(project string, until fsm.Phase, targets ...string) string {
	w.t.Helper()
	return w.deploySpec(project, fsm.DefaultSpec(), until, targets...)
}

func (w *world) deploySpec(project string, spec fsm.Spec, until fsm.Phase, targets ...string) string {
	w.t.Helper()
	id := fsm.NewID()
	w.apply(fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: spec,
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: fmt.Sprintf("sha256:%064d", 0), Format: "tar"}})
	w.apply(fsm.DeploymentStart{ID: id, Builder: targets[0], Targets: targets})
	return w.runUntil(id, until)
}

// runUntil reports the steps of a site's deployment until it reaches a phase, and returns id.
func (w *world) runUntil(id string, until fsm.Phase) string {
	w.t.Helper()
	for {
		d := w.fsm.State().Deployment(id)
		if d.Phase == until {
			return id
		}
		for _, s := range d.Steps {
			if s.State != fsm.StepPending {
				continue
			}
			r := fsm.StepReport{Deployment: id, Phase: s.Phase, Attempt: s.Attempt, Node: s.Node, Instance: instanceIn(s.Phase, s.Node)}
			if s.Phase == fsm.PhaseBuilding {
				r.Artifact = &fsm.Artifact{Content: d.Source.Digest, Manifest: fmt.Sprintf("sha256:%064d", 1)}
			}
			w.apply(r)
		}
	}
}

func instanceIn(phase fsm.Phase, node string) *fsm.Instance {
	if phase != fsm.PhaseCopyingFiles {
		return nil
	}
	return &fsm.Instance{Node: node}
}

var errAbsent = errors.New("no such release")

// sentError is the error for a request that an application received but did not respond to.
type sentError struct{ error }

func (sentError) Sent() bool { return true }

// slowError is the error for a request that an application received but did not start to respond to in time.
type slowError struct{ error }

func (slowError) Sent() bool { return true }

func (slowError) Slow() bool { return true }

func (e slowError) Unwrap() error { return e.error }

// site is a Local that has some releases and responds with the release's ID and details of the request.
type site struct {
	mu       sync.Mutex
	releases map[string]bool
	broken   bool // the application accepts requests but never responds
	slow     bool // the application exceeds its timeout
	handle   func(w http.ResponseWriter, r *http.Request, deployment string)
	served   []*http.Request
}

func newSite(releases ...string) *site {
	s := &site{releases: map[string]bool{}}
	for _, id := range releases {
		s.releases[id] = true
	}
	return s
}

func (s *site) add(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releases[id] = true
}

func (s *site) ServeRelease(w http.ResponseWriter, r *http.Request, _, deployment string) error {
	s.mu.Lock()
	known, handle, broken, slow := s.releases[deployment], s.handle, s.broken, s.slow
	s.served = append(s.served, r)
	s.mu.Unlock()
	if broken {
		return sentError{errAbsent}
	}
	if known && slow {
		return slowError{errs.New(errs.Timeout, "it has not begun to answer within 1s")}
	}
	if !known {
		w.Header().Set("Cache-Control", "of who answers not")
		return errAbsent
	}
	if handle != nil {
		handle(w, r, deployment)
		return nil
	}
	fmt.Fprint(w, deployment)
	return nil
}

func (s *site) last() *http.Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.served) == 0 {
		return nil
	}
	return s.served[len(s.served)-1]
}

func (s *site) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.served)
}

// network implements Peers with a map of addresses by node.
type network struct {
	transport *http.Transport
	addrs     map[string]string
	alive     []string // nodes whose pings never time out, for tests with a short pingTimeout
}

func (n *network) Peer(node string) (string, http.RoundTripper, bool) {
	addr, ok := n.addrs[node]
	return "http://" + node + "@" + addr, n, ok
}

// RoundTrip requires the node's ID in the URL, like the cluster's transport.
func (n *network) RoundTrip(r *http.Request) (*http.Response, error) {
	id := r.URL.User.Username()
	if n.addrs[id] != r.URL.Host {
		return nil, fmt.Errorf("node %q is not at %s", id, r.URL.Host)
	}
	if r.Header.Get(headerNote) == notePing && slices.Contains(n.alive, id) {
		r = r.WithContext(context.WithoutCancel(r.Context()))
	}
	return n.transport.RoundTrip(r)
}

// DialPeer implements peerDialer, so that relayed requests take the same path as in a cluster.
func (n *network) DialPeer(ctx context.Context, base *url.URL) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", base.Host)
}

func (*network) Generation() uint64 { return 0 }

// dialHalfOpen dials like the cluster's transport, so that a failed write does not hide an early response.
func dialHalfOpen(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return halfopen.Conn(c), nil
}

// node is one node's ingress with a listener for users and one for the other nodes.
type node struct {
	*Ingress
	site  *site
	users *httptest.Server
	peers *httptest.Server
}

// nodes starts one ingress per node, all sharing one state machine.
func (w *world) nodes(ids ...string) map[string]*node {
	w.t.Helper()
	net := &network{transport: &http.Transport{DisableCompression: true, DialContext: dialHalfOpen}, addrs: map[string]string{}}
	w.t.Cleanup(net.transport.CloseIdleConnections)
	all := map[string]*node{}
	for _, id := range ids {
		n := &node{site: newSite()}
		n.Ingress = New(Config{Logger: slog.New(rejections), NodeID: id, States: w.fsm, Local: n.site, Peers: net})
		n.users = httptest.NewServer(n.Handler())
		n.peers = httptest.NewServer(n.RelayHandler())
		w.t.Cleanup(n.Close)
		w.t.Cleanup(n.users.Close)
		w.t.Cleanup(n.peers.Close)
		net.addrs[id] = n.peers.Listener.Addr().String()
		all[id] = n
	}
	return all
}

// get sends a request for a host to the node's ingress.
func (n *node) get(t *testing.T, host string, edit ...func(*http.Request)) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.users.URL+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = host
	for _, f := range edit {
		f(req)
	}
	res, err := n.users.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { res.Body.Close() })
	return res
}
