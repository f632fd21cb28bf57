package cluster

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/errs"
	"kontiki/internal/base/rawconn"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// ProtoRaft is the ALPN protocol name of Raft on a Port. Raft is served until the process exits; HTTP may stop earlier.
const ProtoRaft = "kontiki-raft/1"

const (
	protoHTTP = "http/1.1"
	// handshakeTime is the timeout of the TLS handshake.
	handshakeTime = 5 * time.Second
)

// PortConfig configures NewPort.
type PortConfig struct {
	// Bind is the host:port to listen on. Advertise, if set, is the address that peers dial instead.
	Bind, Advertise string
	// Bundle is the node's identity.
	Bundle *pki.Bundle
	// Authorize is called for every incoming and outgoing connection, and rejects the peer by returning an error. It is
	// how removed nodes are rejected (errs.RemovedPeer). If nil, every node of the cluster is allowed.
	Authorize func(nodeID string) error
	// AuthorizeRaft, if not nil, must also accept the peer of an incoming Raft connection.
	AuthorizeRaft func(nodeID string) error
	// AcceptHTTP, if not nil, reports whether a node that Authorize rejects may still open HTTP connections. The HTTP
	// handler must then authorize each request.
	AcceptHTTP func(nodeID string) bool
	// Elsewhere, if not nil, returns additional addresses to try for a node, in case it has moved.
	Elsewhere func(nodeID string) []string
	// Wrap, if not nil, wraps the TCP listener, below TLS.
	Wrap   func(net.Listener) net.Listener
	Logger *slog.Logger
}

// Port is a node's cluster port: one mutual-TLS listener that uses ALPN to separate Raft from HTTP.
type Port struct {
	cfg      PortConfig
	bundle   atomic.Pointer[pki.Bundle]
	listener net.Listener
	addr     string
	raft     *raftPort
	http     *acceptQueue
	client   *peerClient
	exact    *peerClient
	refusals logLimit
	done     sync.WaitGroup
	ctx      context.Context
	cancel   context.CancelFunc
}

// NewPort starts listening immediately, so that a port conflict is detected before anything else starts.
func NewPort(cfg PortConfig) (*Port, error) {
	listener, err := net.Listen("tcp", cfg.Bind)
	if err != nil {
		return nil, errs.New(errs.Invalid, "failed to listen for peers on %s: %w", cfg.Bind, err).WithField("cluster_addr").
			WithHint("if another process uses the port, choose another one")
	}
	if cfg.Wrap != nil {
		listener = cfg.Wrap(listener)
	}
	if cfg.Authorize == nil {
		cfg.Authorize = func(string) error { return nil }
	}
	if cfg.Elsewhere == nil {
		cfg.Elsewhere = func(string) []string { return nil }
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	p := &Port{cfg: cfg, listener: listener, addr: cmp.Or(cfg.Advertise, listener.Addr().String())}
	p.bundle.Store(cfg.Bundle)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	local := streamAddr(serverAddress(cfg.Bundle.ID(), p.addr))
	p.raft = &raftPort{acceptQueue: newAcceptQueue(local), port: p, open: map[*raftConn]struct{}{}}
	p.http = newAcceptQueue(listener.Addr())
	p.client = newPeerClient(func(ctx context.Context, id, addr string) (net.Conn, error) {
		return p.dial(ctx, id, addr, protoHTTP)
	})
	p.exact = newPeerClient(func(ctx context.Context, id, addr string) (net.Conn, error) {
		return p.dialAt(ctx, id, addr, protoHTTP)
	})
	p.done.Go(p.accept)
	return p, nil
}

// Addr returns the address that peers dial.
func (p *Port) Addr() string { return p.addr }

// Raft returns the stream layer for Raft.
func (p *Port) Raft() raft.StreamLayer { return p.raft }

// HTTP returns the listener for node-to-node HTTP. Its connections are *tls.Conn with a completed handshake.
func (p *Port) HTTP() net.Listener { return p.http }

// Client returns an HTTP client for peers. It has no timeout.
func (p *Port) Client() *http.Client { return &http.Client{Transport: p.client} }

// Exact is like Client, but dials only the address in the URL and ignores PortConfig.Elsewhere.
func (p *Port) Exact() *http.Client { return &http.Client{Transport: p.exact} }

// Close stops listening, closes all Raft connections and idle HTTP connections, and waits for the port's goroutines to
// exit.
func (p *Port) Close() error {
	p.cancel()
	err := p.listener.Close()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	err = errors.Join(err, p.raft.Close(), p.http.Close())
	p.done.Wait()
	p.client.CloseIdleConnections()
	p.exact.CloseIdleConnections()
	return err
}

// Renew switches new connections to another bundle of the same node. It closes Raft connections to peers that the new
// bundle does not trust.
func (p *Port) Renew(b *pki.Bundle) {
	p.bundle.Store(b)
	p.raft.closeIf(func(c *raftConn) bool {
		conn, ok := c.Conn.(*tls.Conn)
		return ok && !b.Signed(conn.ConnectionState())
	})
	p.client.CloseIdleConnections()
	p.exact.CloseIdleConnections()
}

// Disconnect closes all Raft connections to and from a node, so that a removed node is cut off immediately.
func (p *Port) Disconnect(nodeID string) {
	p.raft.closeIf(func(c *raftConn) bool { return c.peer == nodeID })
}

func (p *Port) accept() {
	for {
		conn, err := p.listener.Accept()
		if err != nil {
			if p.ctx.Err() != nil {
				return
			}
			p.cfg.Logger.Warn("failed to accept a peer connection", "err", err)
			select { // probably out of file descriptors: wait for some to be closed
			case <-time.After(10 * time.Millisecond):
				continue
			case <-p.ctx.Done():
				return
			}
		}
		p.done.Go(func() { p.handshake(conn) })
	}
}

// handshake authenticates an incoming connection and passes it to the listener for its protocol.
func (p *Port) handshake(raw net.Conn) {
	protos := []string{ProtoRaft, protoHTTP}
	// If HTTP is no longer served, make the handshake fail, so that the peer knows that no request was received.
	if p.http.closed() {
		protos = protos[:1]
	}
	conn := tls.Server(raw, p.bundle.Load().ServerTLS(protos...))
	ctx, cancel := context.WithTimeout(p.ctx, handshakeTime)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		if omitted, ok := p.refusals.allow("handshake"); ok {
			p.cfg.Logger.With(omitted...).Info("refused a connection", "remote", raw.RemoteAddr().String(), "err", err)
		}
		p.drop(conn)
		return
	}
	state := conn.ConnectionState()
	peer := pki.NodeID(state)
	accepted := state.NegotiatedProtocol == protoHTTP && p.cfg.AcceptHTTP != nil && p.cfg.AcceptHTTP(peer)
	err := p.cfg.Authorize(peer)
	if err == nil && state.NegotiatedProtocol == ProtoRaft && p.cfg.AuthorizeRaft != nil {
		err = p.cfg.AuthorizeRaft(peer)
	}
	if err != nil && !accepted {
		if omitted, ok := p.refusals.allow("node"); ok {
			p.cfg.Logger.With(omitted...).Info("refused a connection from another node", "peer", peer, "err", err)
		}
		if state.NegotiatedProtocol == protoHTTP {
			p.explain(conn, err)
		}
		p.drop(conn)
		return
	}
	switch state.NegotiatedProtocol {
	case ProtoRaft:
		p.raft.offer(p.raft.track(conn, peer))
	case protoHTTP:
		p.http.offer(conn)
	default: // the client offered no ALPN protocol
		p.drop(conn)
	}
}

// explain responds to a rejected node's first request with the error, so that the node can report the reason to its
// operator.
func (p *Port) explain(conn net.Conn, refusal error) {
	status, body, err := peer.Refusal(refusal)
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(handshakeTime))
	}
	var r *http.Request
	if err == nil { // read the request first: the client would discard a response that arrives earlier
		r, err = http.ReadRequest(bufio.NewReader(conn))
	}
	if err == nil {
		resp := http.Response{
			StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Request: r, Close: true,
			Header:        http.Header{"Content-Type": {"application/json"}},
			ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
		}
		err = resp.Write(conn)
	}
	if err != nil {
		p.cfg.Logger.Debug("failed to send a rejection to a peer", "err", err)
	}
}

// drop closes a connection and only logs an error.
func (p *Port) drop(conn net.Conn) {
	if err := conn.Close(); err != nil {
		p.cfg.Logger.Debug("failed to close a connection", "err", err)
	}
}

// dial connects to a peer, trying addr and its other known addresses concurrently. Both ends authenticate, so the first
// successful connection is to the right node.
func (p *Port) dial(ctx context.Context, id, addr, proto string) (net.Conn, error) {
	addrs := []string{addr}
	if id != "" {
		for _, a := range p.cfg.Elsewhere(id) {
			if !slices.Contains(addrs, a) {
				addrs = append(addrs, a)
			}
		}
	}
	if len(addrs) == 1 {
		return p.dialAt(ctx, id, addr, proto)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		conn net.Conn
		err  error
	}
	answers := make(chan answer)
	for _, a := range addrs {
		go func() {
			conn, err := p.dialAt(ctx, id, a, proto)
			answers <- answer{conn, err}
		}()
	}
	var first net.Conn
	var failed error
	for range addrs { // the first success cancels the other attempts
		switch a := <-answers; {
		case a.err != nil:
			failed = errors.Join(failed, a.err)
		case first != nil:
			p.drop(a.conn)
		default:
			first = a.conn
			cancel()
		}
	}
	if first != nil {
		return first, nil
	}
	return nil, failed
}

// dialAt connects to a peer at one address. Every error is a *net.OpError with Op "dial", which tells callers that
// nothing was sent.
func (p *Port) dialAt(ctx context.Context, id, addr, proto string) (net.Conn, error) {
	if id != "" {
		if err := p.cfg.Authorize(id); err != nil {
			return nil, notDialed(id, addr, err)
		}
	}
	return dialWith(ctx, p.bundle.Load(), id, addr, proto, handshakeTime)
}

// dialWith connects to a node, authenticating with the given bundle.
func dialWith(ctx context.Context, keys *pki.Bundle, id, addr, proto string, within time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, notDialed(id, addr, err)
	}
	conn := tls.Client(rawconn.Wrap(raw), keys.ClientTLS(id, proto))
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // the handshake error is returned instead
		return nil, notDialed(id, addr, err)
	}
	return conn, nil
}

func notDialed(id, addr string, err error) error {
	return &net.OpError{Op: "dial", Net: "node " + id + " at " + addr, Err: err}
}

// acceptQueue is a net.Listener for connections that another listener accepted.
type acceptQueue struct {
	addr  net.Addr
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newAcceptQueue(addr net.Addr) *acceptQueue {
	return &acceptQueue{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

// offer blocks until conn is accepted. It closes conn if the queue is closed first.
func (q *acceptQueue) offer(conn net.Conn) {
	select {
	case q.conns <- conn:
	case <-q.done:
		_ = conn.Close() // there is no caller to report an error to
	}
}

// Accept implements net.Listener.
func (q *acceptQueue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

func (q *acceptQueue) closed() bool {
	select {
	case <-q.done:
		return true
	default:
		return false
	}
}

// Close implements net.Listener; it is idempotent.
func (q *acceptQueue) Close() error {
	q.once.Do(func() { close(q.done) })
	return nil
}

// Addr implements net.Listener.
func (q *acceptQueue) Addr() net.Addr { return q.addr }

// raftPort is the raft.StreamLayer of a Port. It tracks its connections, because Raft's transport leaves accepted
// connections open when it closes.
type raftPort struct {
	*acceptQueue
	port *Port

	mu   sync.Mutex
	open map[*raftConn]struct{}
	shut bool
}

// raftConn is a connection tracked by a raftPort.
type raftConn struct {
	net.Conn
	peer string
	of   *raftPort
}

// Close implements net.Conn.
func (c *raftConn) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}

// Dial implements raft.StreamLayer for addresses built by serverAddress.
func (r *raftPort) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(r.port.ctx, timeout)
	defer cancel()
	id, addr := splitAddress(address)
	conn, err := r.port.dial(ctx, id, addr, ProtoRaft)
	if err != nil {
		return nil, err
	}
	return r.track(conn, id), nil
}

func (r *raftPort) track(conn net.Conn, peer string) net.Conn {
	c := &raftConn{Conn: conn, peer: peer, of: r}
	r.mu.Lock()
	shut := r.shut
	r.open[c] = struct{}{}
	r.mu.Unlock()
	if shut {
		_ = c.Close() // the caller gets a closed connection
	}
	return c
}

// Close implements net.Listener and closes the connections too.
func (r *raftPort) Close() error {
	r.mu.Lock()
	r.shut = true
	r.mu.Unlock()
	r.closeIf(func(*raftConn) bool { return true })
	return r.acceptQueue.Close()
}

func (r *raftPort) closeIf(which func(*raftConn) bool) {
	r.mu.Lock()
	var closing []*raftConn
	for c := range r.open {
		if which(c) {
			closing = append(closing, c)
		}
	}
	r.mu.Unlock()
	for _, c := range closing {
		_ = c.Conn.Close() // the goroutine that uses the connection gets an error and cleans up
		r.mu.Lock()
		delete(r.open, c)
		r.mu.Unlock()
	}
}
