package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Balancer is a load balancer like HAProxy with `option httpchk GET /readyz`. It uses a new connection for each health
// check and sends requests round-robin to the ready nodes. It tries the next node only if a connection is refused, and
// never resends a request.
type Balancer struct {
	servers []*balanced
	every   time.Duration // health check interval
	fall    int           // failed checks in a row after which a node is down
	rise    int           // successful checks in a row after which it is up
	turn    atomic.Uint64
	API     *Node // stand-in node with the balancer's API address
	Users   *Node // stand-in node with the balancer's ingress address

	mu     sync.Mutex
	breaks []string // requests that were sent but got no response
}

var errBroken = errors.New("the connection broke")

// broken records that a node accepted a request but did not respond.
func (b *Balancer) broken(n *Node, req *http.Request, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.breaks = append(b.breaks, fmt.Sprintf("%s: node %s breaks %s %s %s: %v", time.Now().Format("15:04:05.000"), n.Name, req.Method, req.Host, req.URL.Path, err))
}

// Log returns what broken has recorded since the last call.
func (b *Balancer) Log() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	said := b.breaks
	b.breaks = nil
	return said
}

// balanced is one node behind the balancer.
type balanced struct {
	node *Node
	up   atomic.Bool
}

// Balance starts a balancer for all nodes of a cluster, which must be ready.
func Balance(t *testing.T, c *Cluster) *Balancer {
	t.Helper()
	b := &Balancer{every: 250 * time.Millisecond, fall: 2, rise: 2}
	if FullRun() { // HAProxy's defaults
		b.every, b.fall = 2*time.Second, 3
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() { stop(); wg.Wait() })
	for _, n := range c.Nodes {
		s := &balanced{node: n}
		s.up.Store(true)
		b.servers = append(b.servers, s)
		wg.Go(func() { b.check(ctx, s) })
	}
	b.API = &Node{Name: "the balancer", APIAddr: b.listen(t, func(n *Node) string { return n.APIAddr })}
	b.Users = &Node{Name: "the balancer", IngressAddr: b.listen(t, func(n *Node) string { return n.IngressAddr })}
	return b
}

// check polls a node's readiness.
func (b *Balancer) check(ctx context.Context, s *balanced) {
	tick := time.NewTicker(b.every)
	defer tick.Stop()
	for same := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if s.ready(ctx) == s.up.Load() {
			same = 0
			continue
		}
		if same++; s.up.Load() && same >= b.fall || !s.up.Load() && same >= b.rise {
			s.up.Store(!s.up.Load())
			same = 0
		}
	}
}

func (s *balanced) ready(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.node.APIAddr+"/readyz", nil)
	if err != nil {
		return false
	}
	res, err := NoKeepAlive.Do(req)
	if err != nil {
		return false
	}
	return res.Body.Close() == nil && res.StatusCode == http.StatusOK
}

// listen starts a proxy to one port of the nodes and returns its address.
func (b *Balancer) listen(t *testing.T, port func(*Node) string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{MaxIdleConnsPerHost: 16, IdleConnTimeout: 10 * time.Second}
	server := &http.Server{Handler: &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetXForwarded() },
		Transport:     &redispatch{b, port, transport},
		FlushInterval: -1,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if errors.Is(err, errBroken) {
				panic(http.ErrAbortHandler) // the client's connection breaks too
			}
			http.Error(w, "the balancer: "+err.Error(), http.StatusServiceUnavailable)
		},
	}}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		_ = server.Close() // Serve returns any error
		if err := <-served; !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("the balancer: %v", err)
		}
		transport.CloseIdleConnections()
	})
	return l.Addr().String()
}

// redispatch sends a request to one port of a node that is up.
type redispatch struct {
	*Balancer
	port func(*Node) string
	via  http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (r *redispatch) RoundTrip(req *http.Request) (*http.Response, error) {
	var body []byte
	if req.Body != nil {
		var err error
		if body, err = io.ReadAll(req.Body); err != nil {
			return nil, fmt.Errorf("read the request: %w", err)
		}
	}
	turn := int(r.turn.Add(1))
	refused := []error{errors.New("no node takes it")}
	for i := range r.servers {
		s := r.servers[(turn+i)%len(r.servers)]
		if !s.up.Load() {
			refused = append(refused, fmt.Errorf("%s is down", s.node.Name))
			continue
		}
		out := req.Clone(req.Context())
		out.URL.Scheme, out.URL.Host = "http", r.port(s.node)
		if req.Body != nil {
			out.Body = io.NopCloser(bytes.NewReader(body))
		}
		res, err := r.via.RoundTrip(out)
		if dial := (*net.OpError)(nil); errors.As(err, &dial) && dial.Op == "dial" {
			refused = append(refused, err)
			continue
		}
		if err != nil {
			r.broken(s.node, req, err)
			return nil, errBroken
		}
		res.Header.Set("X-Served-By", s.node.Name)
		return res, nil
	}
	return nil, errors.Join(refused...)
}
