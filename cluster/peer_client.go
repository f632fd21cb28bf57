package cluster

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/internal/base/halfopen"
)

// peerClient sends HTTP requests to peers. It keeps one connection pool per node ID and address, so a request for one
// node never uses a connection to another.
type peerClient struct {
	dial func(ctx context.Context, id, addr string) (net.Conn, error)
	// generation counts the calls of CloseIdleConnections.
	generation atomic.Uint64

	mu    sync.Mutex
	peers map[[2]string]*http.Transport
	dials map[string]chan struct{} // calls of DialPeer in progress, by node ID
}

// maxDials limits the concurrent calls of DialPeer per node. Requests that were held during a restart all connect at once,
// and so many TLS handshakes can slow the node down until they all time out.
const maxDials = 16

func newPeerClient(dial func(ctx context.Context, id, addr string) (net.Conn, error)) *peerClient {
	return &peerClient{dial: dial, peers: map[[2]string]*http.Transport{}, dials: map[string]chan struct{}{}}
}

// RoundTrip implements http.RoundTripper for URLs built by PeerURL.
func (p *peerClient) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.WithContext(halfopen.Request(r.Context()))
	id := r.URL.User.Username()
	if id == "" {
		return p.transport("", r.URL.Host).RoundTrip(r)
	}
	clean := r.Clone(r.Context())
	clean.URL.User = nil
	// http.Client turns the URL's user, here the node ID, into basic auth without a password. Remove it, because the
	// peer would treat it as a credential. A header with a password belongs to a forwarded user request and is kept.
	if user, password, ok := r.BasicAuth(); ok && user == id && password == "" {
		clean.Header.Del("Authorization")
	}
	return p.transport(id, r.URL.Host).RoundTrip(clean)
}

// DialPeer opens an HTTP/1.1 connection to the node of a URL built by PeerURL, for a caller with its own connection pool.
func (p *peerClient) DialPeer(ctx context.Context, base *url.URL) (net.Conn, error) {
	id := base.User.Username()
	p.mu.Lock()
	if p.dials[id] == nil {
		p.dials[id] = make(chan struct{}, maxDials)
	}
	slots := p.dials[id]
	p.mu.Unlock()
	wait, cancel := context.WithTimeout(ctx, handshakeTime)
	defer cancel()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		return p.dial(ctx, id, base.Host)
	case <-wait.Done():
		return nil, notDialed(id, base.Host, wait.Err())
	}
}

// Generation changes when the connections from DialPeer must no longer be reused, such as after a certificate renewal.
func (p *peerClient) Generation() uint64 { return p.generation.Load() }

func (p *peerClient) transport(id, addr string) *http.Transport {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := [2]string{id, addr}
	t := p.peers[key]
	if t == nil {
		t = &http.Transport{
			DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				conn, err := p.dial(ctx, id, addr)
				if err != nil {
					return nil, err
				}
				return halfopen.Conn(conn), nil
			},
			ExpectContinueTimeout: time.Second,
			// User requests proxied to a replica on another node also use this pool.
			MaxIdleConnsPerHost: 64,
			IdleConnTimeout:     time.Minute,
			// Pass bodies through unchanged: the original client chooses the encoding.
			DisableCompression: true,
		}
		p.peers[key] = t
	}
	return t
}

// CloseIdleConnections closes the idle connections to all peers. http.Client calls it.
func (p *peerClient) CloseIdleConnections() {
	p.generation.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.peers {
		t.CloseIdleConnections()
	}
}
