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
	"kontiki/internal/peer"
	"kontiki/pki"
)

// ProtoRaft is what ALPN calls Raft on a Port. It is spoken there as long as the process runs; HTTP may end before.
const ProtoRaft = "kontiki-raft/1"

const (
	protoHTTP = "http/1.1"
	// handshakeTime bounds what a connection may take before it has shown who it is.
	handshakeTime = 5 * time.Second
)

// PortConfig is what NewPort needs.
type PortConfig struct {
	// Bind is the host:port to listen on; Advertise, when set, the one peers are told to dial.
	Bind, Advertise string
	// Bundle is the node's identity.
	Bundle *pki.Bundle
	// Authorize is asked before a connection is used, in both directions; its error refuses the node. It is where
	// removed nodes are turned away (errs.RemovedPeer). nil allows every node of the cluster.
	Authorize func(nodeID string) error
	// Elsewhere gives further addresses at which a node may be, beside the one that is dialled: it may have moved. nil knows none.
	Elsewhere func(nodeID string) []string
	Logger    *slog.Logger
}

// Port is the cluster address of a node: one listener with mutual TLS, on which ALPN tells Raft from HTTP.
type Port struct {
	cfg      PortConfig
	bundle   atomic.Pointer[pki.Bundle]
	listener net.Listener
	addr     string
	raft     *raftPort
	http     *acceptQueue
	client   *peerClient
	exact    *peerClient
	done     sync.WaitGroup
	ctx      context.Context
	cancel   context.CancelFunc
}

// NewPort listens at once, so that a taken port is known before anything else has started.
func NewPort(cfg PortConfig) (*Port, error) {
	listener, err := net.Listen("tcp", cfg.Bind)
	if err != nil {
		return nil, errs.New(errs.Invalid, "listen for peers on %s: %w", cfg.Bind, err).WithField("cluster_addr").
			WithHint("if another process uses the port, choose another one")
	}
	if cfg.Authorize == nil {
		cfg.Authorize = func(string) error { return nil }
	}
	if cfg.Elsewhere == nil {
		cfg.Elsewhere = func(string) []string { return nil }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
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

// Addr gives the address peers dial.
func (p *Port) Addr() string { return p.addr }

// Raft gives Raft's side of the port.
func (p *Port) Raft() raft.StreamLayer { return p.raft }

// HTTP gives the listener of node-to-node HTTP; its connections are *tls.Conn with the handshake done.
func (p *Port) HTTP() net.Listener { return p.http }

// Client gives the client for peers. It sets no deadline of its own.
func (p *Port) Client() *http.Client { return &http.Client{Transport: p.client} }

// Exact gives the client that looks for a node only at the address that it is given.
func (p *Port) Exact() *http.Client { return &http.Client{Transport: p.exact} }

// Close stops listening and closes every Raft connection and every unused HTTP one, and waits for its goroutines.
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

// Renew has new connections use another bundle of the same node. Raft connections with nodes that it does not know are closed.
func (p *Port) Renew(b *pki.Bundle) {
	p.bundle.Store(b)
	p.raft.closeIf(func(c *raftConn) bool {
		conn, ok := c.Conn.(*tls.Conn)
		return ok && !b.Signed(conn.ConnectionState())
	})
	p.client.CloseIdleConnections()
	p.exact.CloseIdleConnections()
}

// Disconnect closes the Raft connections from and to a node: one that has just been removed is cut off at once.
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
			p.cfg.Logger.Warn("accept from peer", "err", err)
			select { // out of file descriptors, most likely: leave others time to close theirs
			case <-time.After(10 * time.Millisecond):
				continue
			case <-p.ctx.Done():
				return
			}
		}
		p.done.Go(func() { p.welcome(conn) })
	}
}

// welcome finds out who is there and what it speaks, and hands the connection on.
func (p *Port) welcome(raw net.Conn) {
	protos := []string{ProtoRaft, protoHTTP}
	if p.http.closed() { // said in the handshake, so that the peer knows that no request has got here
		protos = protos[:1]
	}
	conn := tls.Server(raw, p.bundle.Load().ServerTLS(protos...))
	ctx, cancel := context.WithTimeout(p.ctx, handshakeTime)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		p.cfg.Logger.Info("refused a connection", "remote", raw.RemoteAddr().String(), "err", err)
		p.drop(conn)
		return
	}
	state := conn.ConnectionState()
	peer := pki.NodeID(state)
	if err := p.cfg.Authorize(peer); err != nil {
		p.cfg.Logger.Info("refused a node", "peer", peer, "err", err)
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
	default: // a client that offers no protocol at all
		p.drop(conn)
	}
}

// explain answers a refused node's first request, so that it can tell its operator why.
func (p *Port) explain(conn net.Conn, refusal error) {
	status, body, err := peer.Refusal(refusal)
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(handshakeTime))
	}
	var r *http.Request
	if err == nil { // an answer before the question would be thrown away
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
		p.cfg.Logger.Debug("explain a refusal", "err", err)
	}
}

// drop closes a connection whose end nobody waits for.
func (p *Port) drop(conn net.Conn) {
	if err := conn.Close(); err != nil {
		p.cfg.Logger.Debug("close connection", "err", err)
	}
}

// dial connects to a peer, wherever it is: at addr or at one of the places that are known beside it. Each end shows who it is, so that
// the first that answers as that node is it.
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
	for range addrs { // the others end at once when one has answered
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

// dialAt connects to a peer at one address. Whatever goes wrong before the connection stands is a *net.OpError of a dial: nothing was
// sent.
func (p *Port) dialAt(ctx context.Context, id, addr, proto string) (net.Conn, error) {
	if id != "" {
		if err := p.cfg.Authorize(id); err != nil {
			return nil, notDialled(id, addr, err)
		}
	}
	return dialWith(ctx, p.bundle.Load(), id, addr, proto, handshakeTime)
}

// dialWith connects to a node with the keys of one.
func dialWith(ctx context.Context, keys *pki.Bundle, id, addr, proto string, within time.Duration) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: within}, Config: keys.ClientTLS(id, proto)}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, notDialled(id, addr, err)
	}
	return conn, nil
}

func notDialled(id, addr string, err error) error {
	return &net.OpError{Op: "dial", Net: "node " + id + " at " + addr, Err: err}
}

// acceptQueue is a net.Listener fed by another one.
type acceptQueue struct {
	addr  net.Addr
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newAcceptQueue(addr net.Addr) *acceptQueue {
	return &acceptQueue{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

// offer blocks until somebody accepts conn; when nobody will any more it closes it.
func (q *acceptQueue) offer(conn net.Conn) {
	select {
	case q.conns <- conn:
	case <-q.done:
		_ = conn.Close() // nobody is left to tell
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

// raftPort is the raft.StreamLayer of a Port. It knows its connections, because Raft's transport leaves those it has
// accepted open when it closes.
type raftPort struct {
	*acceptQueue
	port *Port

	mu   sync.Mutex
	open map[*raftConn]struct{}
	shut bool
}

// raftConn is a connection that raftPort knows.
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

// Dial implements raft.StreamLayer for addresses made by serverAddress.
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
		_ = c.Close() // whoever gets it finds it closed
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
		_ = c.Conn.Close() // the goroutine that uses it sees the error and closes it for good
		r.mu.Lock()
		delete(r.open, c)
		r.mu.Unlock()
	}
}
