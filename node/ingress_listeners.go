package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/errs"
	"kontiki/internal/base/listen"
	"kontiki/internal/base/loop"
	"kontiki/internal/ingress"
	"kontiki/inventory"
)

// ingressListeners holds the ingress listeners and their servers.
type ingressListeners struct {
	plain, overTLS      ingressListener
	ingress, ingressTLS *listen.Server // the servers start once the node has state to serve from
	// probes is a loopback address for health checks, used if another process held the HTTP port at startup; otherwise
	// nil.
	probes  *listen.Reservation
	sockets *listen.Store // keeps the ingress sockets open across a restart
}

// ingressListener is an HTTP or HTTPS ingress address.
type ingressListener struct {
	scheme      string
	configured  string                             // configured host:port
	reservation atomic.Pointer[listen.Reservation] // nil while another process holds the address
	listener    atomic.Pointer[net.Listener]       // nil until the address accepts connections
}

// addr returns the bound address, or "" while another process holds it.
func (e *ingressListener) addr() string {
	if r := e.reservation.Load(); r != nil {
		return r.Addr().String()
	}
	return ""
}

// bind binds the ingress and API addresses. The HTTPS port is bound last and is optional, because several nodes on one
// machine compete for it. A node that has served traffic before starts even if its HTTP port is in use, because the cluster
// needs the node's vote and containers, and other nodes relay traffic to the node.
func (n *Node) bind() error {
	n.plain.scheme, n.plain.configured = "http", n.cfg.IngressAddr
	n.overTLS.scheme, n.overTLS.configured = "https", n.cfg.tlsAddr()
	n.inheritSockets()
	err := n.reserve(&n.plain)
	if errors.Is(err, unix.EADDRINUSE) && n.identity.Served {
		n.reportPortInUse(&n.plain, err)
		if n.probes, err = listen.Reserve("127.0.0.1:0"); err == nil {
			n.onClose(n.probes.Close)
		}
	}
	if err != nil {
		return listenError("ingress_addr", n.plain.configured, err)
	}
	if n.apiListener, err = net.Listen("tcp", n.cfg.APIAddr); err != nil {
		return listenError("api_addr", n.cfg.APIAddr, err)
	}
	n.onClose(func() { _ = n.apiListener.Close() }) // the listener is already closed if its server ran
	switch err := n.reserve(&n.overTLS); {
	case errors.Is(err, unix.EADDRINUSE):
		n.reportPortInUse(&n.overTLS, err)
	case err != nil:
		return listenError("ingress_tls_addr", n.overTLS.configured, err)
	}
	return nil
}

// openSocketStore takes over the sockets of the previous process. It runs before the other components are opened, so that
// the sockets are closed if the node fails to start.
func (n *Node) openSocketStore() {
	var err error
	if n.sockets, err = listen.OpenStore(); err != nil {
		n.cfg.Logger.Warn("cannot remove the ingress sockets from systemd's file descriptor store", "error", err)
	}
	n.onClose(n.sockets.Close)
}

// inheritSockets uses the previous process's sockets for the addresses that have not changed, and closes the others.
func (n *Node) inheritSockets() {
	defer n.sockets.Close()
	for _, e := range []*ingressListener{&n.plain, &n.overTLS} {
		if r := n.sockets.Take(e.configured); r != nil {
			e.reservation.Store(r)
			n.onClose(r.Close)
		}
	}
}

// storeSockets keeps the ingress sockets open for the next process, so that no connection is refused during a restart.
func (n *Node) storeSockets() {
	for _, e := range []*ingressListener{&n.plain, &n.overTLS} {
		if l := e.listener.Load(); l != nil {
			n.warn("keep the "+e.scheme+" socket open", n.sockets.Put(e.configured, *l))
		}
	}
}

// reserve reserves a listener's address, unless its socket was inherited. It fails with EADDRINUSE if another process holds
// the address.
func (n *Node) reserve(e *ingressListener) error {
	if e.addr() != "" {
		return nil
	}
	r, err := listen.Reserve(e.configured)
	if err == nil {
		e.reservation.Store(r)
		n.onClose(r.Close)
	}
	return err
}

// reportPortInUse logs, and tells the leader, that an ingress address is in use by another process.
func (n *Node) reportPortInUse(e *ingressListener, err error) {
	n.cfg.Logger.Warn("ingress port is in use by another process; this node cannot serve traffic there until the port is free", "address", e.configured, "scheme", e.scheme, "error", err)
	n.hints.Notify("", "another process is using the port for "+e.scheme)
}

// unserved returns the ingress addresses that other processes hold.
func (n *Node) unserved() (out []inventory.Unserved) {
	for _, e := range []*ingressListener{&n.plain, &n.overTLS} {
		if e.addr() == "" {
			out = append(out, inventory.Unserved{Scheme: e.scheme, Address: e.configured})
		}
	}
	return out
}

// probeAddr returns the ingress address for this node's health checks.
func (n *Node) probeAddr() string {
	if n.probes != nil {
		return n.probes.Addr().String()
	}
	return n.plain.addr()
}

// tlsPort returns the port for HTTPS redirects, or 0 if this node has no HTTPS port. Another node's port is not used,
// because that node may stop.
func (n *Node) tlsPort() int {
	_, port, _ := net.SplitHostPort(n.overTLS.addr()) // already validated
	number, _ := strconv.Atoi(port)
	return number
}

// startIngress starts the HTTP and HTTPS ingress servers. If another process holds an address, the server for that address
// starts once the address is free.
func (n *Node) startIngress(ctx context.Context, wg *sync.WaitGroup, fatal context.CancelCauseFunc) error {
	if n.probes != nil {
		l, err := n.probes.Listen()
		if err != nil {
			return err
		}
		wg.Go(func() { server{name: "ingress", http: n.ingress, listener: ingress.Listener(l, nil)}.run(fatal) })
	}
	for _, e := range []*ingressListener{&n.plain, &n.overTLS} {
		reported := e.addr() == ""
		s, err := n.startListening(e)
		switch {
		case err == nil:
			wg.Go(func() { s.run(fatal) })
			continue
		case !errors.Is(err, unix.EADDRINUSE) || e == &n.plain && n.probes == nil:
			return err
		case !reported:
			// The address was bound but cannot be listened on, which happens when two nodes start at the same time.
			n.reportPortInUse(e, err)
		}
		wg.Go(func() {
			if s, free := n.listenWhenFree(ctx, e); free {
				s.run(fatal)
			}
		})
	}
	return nil
}

// startListening starts listening on an ingress address. It fails with EADDRINUSE if another process holds the address.
func (n *Node) startListening(e *ingressListener) (s server, err error) {
	r := e.reservation.Load()
	if r == nil {
		if r, err = listen.Reserve(e.configured); err != nil {
			return s, err
		}
	}
	l, err := r.Listen()
	if err != nil {
		e.reservation.Store(nil)
		return s, err
	}
	e.reservation.Store(r)
	e.listener.Store(&l)
	s = server{name: "ingress", http: n.ingress, listener: ingress.Listener(l, n.cfg.Trusted)}
	if e == &n.overTLS {
		s.http, s.listener = n.ingressTLS, n.traffic.TLSListener(s.listener, n.certs.TLS(), n.forwardTLS)
	}
	return s, nil
}

// listenWhenFree waits until the address is free and starts listening. It returns false if ctx is cancelled first.
func (n *Node) listenWhenFree(ctx context.Context, e *ingressListener) (server, bool) {
	for range loop.AfterEvery(ctx, time.Second) {
		s, err := n.startListening(e)
		if err != nil {
			continue
		}
		n.cfg.Logger.Info("ingress port is free again; serving traffic on it", "address", e.configured, "scheme", e.scheme)
		n.hints.Notify("", "the port for "+e.scheme+" is available again")
		return s, true
	}
	return server{}, false
}

// handshakeTimeout is the TLS handshake timeout. It is long because a handshake may wait for a host's first certificate
// to be issued.
const handshakeTimeout = 30 * time.Second

// createIngressServers creates the HTTP and HTTPS ingress servers.
func (n *Node) createIngressServers(h http.Handler) {
	n.ingress, n.ingressTLS = n.httpServer(h), n.httpServer(h)
	n.ingress.Protocols, n.ingressTLS.Protocols = ingress.Protocols(), ingress.Protocols()
	n.ingress.ConnContext, n.ingressTLS.ConnContext = ingress.ConnContext, ingress.ConnContext
	n.ingressTLS.ReadHeaderTimeout = handshakeTimeout
}

// checkListening returns an error while another process holds the HTTP port.
func (n *Node) checkListening() error {
	if n.plain.addr() != "" {
		return nil
	}
	return errs.New(errs.Unavailable, "another process is listening on %s, so node %q cannot serve traffic on that address", n.plain.configured, n.ID()).WithHint("for details, run: kontiki status")
}
