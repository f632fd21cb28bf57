// Package client is the Go client for Kontiki's HTTP API. The CLI, joining nodes and the tests use it.
//
// A Client fails over between nodes: if a connection fails, or a node is temporarily unavailable, it tries the next one
// until Config.Patience runs out. Writes carry an Idempotency-Key, so retries are safe. A Client also sends the highest
// log index that it has seen, so it reads its own writes through any node.
//
// A Client is safe for concurrent use. Errors are *errs.Error with the server's code, or errs.Unavailable if no node
// was reachable.
package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// Config configures a Client.
type Config struct {
	// Addresses lists at least one node, as a URL or as host:port (which implies https).
	Addresses []string
	// Token is the API token. It may be empty for requests that need none.
	Token string
	// TLS is a config with the cluster's CA in RootCAs, or pki.PinnedTLS. If nil, the system roots are used. It is
	// ignored if HTTPClient is set.
	TLS *tls.Config
	// HTTPClient sends the requests. If nil, the Client creates its own.
	HTTPClient *http.Client
	// Patience is how long a failed request is retried; 0 means 15 s. If it is negative, each node is tried once.
	Patience time.Duration
	// Idle is how long a request may go without any progress; 0 means 20 s. It is extended for uploads in proportion to
	// their size.
	Idle time.Duration
}

// Client sends requests to the nodes of one cluster.
type Client struct {
	nodes        []*url.URL
	token        string
	http         *http.Client
	retryTimeout time.Duration
	idle         time.Duration
	first        atomic.Uint32 // index of the node to try first: the last one that responded
	index        atomic.Uint64 // the highest log index seen
}

// New returns a Client without connecting. Its errors have the code errs.Invalid.
func New(cfg Config) (*Client, error) {
	c := &Client{token: input.Trim(cfg.Token), http: cfg.HTTPClient, retryTimeout: cmp.Or(cfg.Patience, 15*time.Second), idle: cmp.Or(cfg.Idle, 20*time.Second)}
	if !fsm.Printable(c.token) {
		return nil, errs.New(errs.Invalid, "the token contains a line break or another control character").WithField("token").
			WithHint("specify only the token, on one line")
	}
	for _, a := range cfg.Addresses {
		u, err := parseAddress(input.Trim(a))
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, u)
	}
	if len(c.nodes) == 0 {
		return nil, errs.New(errs.Invalid, "a node address is required").WithField("addresses").
			WithHint("specify a node, such as https://127.0.0.1:7400")
	}
	if c.http == nil {
		c.http = newHTTPClient(cfg.TLS)
	}
	return c, nil
}

func parseAddress(address string) (*url.URL, error) {
	full := address
	if !strings.Contains(full, "://") {
		full = "https://" + full
	}
	u, err := url.Parse(full)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "" {
		return nil, errs.New(errs.Invalid, "%q is not the address of a node", address).WithField("addresses").
			WithHint("use host:port or a URL such as https://127.0.0.1:7400")
	}
	u.Path = strings.TrimSuffix(u.Path, "/")
	return u, nil
}

func newHTTPClient(tlsConfig *tls.Config) *http.Client {
	dialer := &net.Dialer{Timeout: 2 * time.Second, KeepAlive: 15 * time.Second}
	return &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext, TLSClientConfig: tlsConfig,
			TLSHandshakeTimeout: 3 * time.Second, ExpectContinueTimeout: time.Second,
			MaxIdleConns: 256, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute,
		},
		// Do not follow redirects, so that the token goes only to the configured nodes.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Close drops the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Index returns the highest log index that the Client has seen.
func (c *Client) Index() uint64 { return c.index.Load() }

// Observe ensures that later reads reflect all writes up to the given log index.
func (c *Client) Observe(index uint64) {
	for {
		old := c.index.Load()
		if index <= old || c.index.CompareAndSwap(old, index) {
			return
		}
	}
}

type consistentKey struct{}

// WithConsistentReads returns a context in which reads reflect every acknowledged write, including those of other clients. Such a read
// requires a leader. Use it for a read that decides what to change.
func WithConsistentReads(ctx context.Context) context.Context {
	return context.WithValue(ctx, consistentKey{}, true)
}

type keyOfContext struct{}

// WithKey returns a context that makes a write use the given Idempotency-Key instead of a generated key, for example to
// retry a write of an earlier process. Use each key for only one write.
func WithKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, keyOfContext{}, key)
}

func keyFor(ctx context.Context) string {
	if key, ok := ctx.Value(keyOfContext{}).(string); ok {
		return key
	}
	return "c-" + rand.Text()
}

// apiPort is the default API port, and otherPorts are a node's other default ports.
const apiPort = "7400"

var otherPorts = []string{"7401", "7443", "7480"}

func (c *Client) unreachable(last error) *errs.Error {
	tried, check := make([]string, len(c.nodes)), "the address"
	for i, u := range c.nodes {
		tried[i] = u.Host
		if slices.Contains(otherPorts, u.Port()) || u.Port() == "" && net.ParseIP(u.Hostname()) != nil {
			check = "the address and its port (the API listens on " + apiPort + " unless api_addr is set)"
		}
	}
	return errs.New(errs.Unavailable, "no node is reachable: %w", last).WithHint("tried %s; check %s, and that the nodes are running", strings.Join(tried, ", "), check)
}

// onlyNodes reports whether the server closed the connection because it requires a client certificate.
func onlyNodes(err error) bool {
	const certificateRequired = tls.AlertError(116) // RFC 8446, section 6
	var remote *net.OpError
	return errors.As(err, &remote) && remote.Op == "remote error" && remote.Err.Error() == certificateRequired.Error()
}

// wrongPort returns the error for a request that was sent to a node's cluster port. It is retryable only if there are
// other nodes to try.
func (c *Client) wrongPort(node *url.URL) error {
	e := errs.New(errs.Unavailable, "%s requires a client certificate; it is probably a node-to-node cluster port, not an API port", node.Host).
		WithHint("connect to the node's API port (api_addr, default %s): https://%s", apiPort, net.JoinHostPort(node.Hostname(), apiPort))
	if len(c.nodes) > 1 {
		return retryable{e}
	}
	return e
}
