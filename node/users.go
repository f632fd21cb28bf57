package node

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/internal/ingress"
	"kontiki/inventory"
)

// secured is what serves users over TLS, and the API to them.
type secured struct {
	ingressTLS *http.Server // beside Node.ingress

	apiListener net.Listener
	api         http.Handler
	apiEnds     context.Context // when what the API streams through the ingress is cut off
	endAPI      context.CancelFunc
}

// entrances are where users come in.
type entrances struct {
	plain, overTLS entrance
	// checks is where this node looks at what it serves while another process has the port for plain HTTP; nil when none had it at the start.
	checks *reservation
}

// entrance is an address at which users are served, over HTTP or HTTPS.
type entrance struct {
	scheme string
	want   string                      // host:port, as the node is configured
	held   atomic.Pointer[reservation] // nil while another process has the address
}

// addr gives the address, "" while another process has it.
func (e *entrance) addr() string {
	if r := e.held.Load(); r != nil {
		return r.addr.String()
	}
	return ""
}

// bind takes the addresses for users. That for TLS comes last and is taken when it is free: several nodes may share a machine, and one of them
// has the port. A node that has served users before goes on without its port for plain HTTP too: the cluster needs its vote and its containers,
// and the other nodes lead users there.
func (n *Node) bind() error {
	n.plain.scheme, n.plain.want = "http", n.cfg.IngressAddr
	n.overTLS.scheme, n.overTLS.want = "https", n.cfg.tlsAddr()
	err := n.hold(&n.plain)
	if errors.Is(err, unix.EADDRINUSE) && n.identity.Served {
		n.sayTaken(&n.plain, err)
		if n.checks, err = reserve("127.0.0.1:0"); err == nil {
			n.onClose(n.checks.close)
		}
	}
	if err != nil {
		return taken("ingress_addr", n.plain.want, err)
	}
	if n.apiListener, err = net.Listen("tcp", n.cfg.APIAddr); err != nil {
		return taken("api_addr", n.cfg.APIAddr, err)
	}
	n.onClose(func() { _ = n.apiListener.Close() }) // a server that ran has closed it already
	switch err := n.hold(&n.overTLS); {
	case errors.Is(err, unix.EADDRINUSE):
		n.sayTaken(&n.overTLS, err)
	case err != nil:
		return taken("ingress_tls_addr", n.overTLS.want, err)
	}
	return nil
}

// hold reserves the address of an entrance. The error is EADDRINUSE when another process has it.
func (n *Node) hold(e *entrance) error {
	r, err := reserve(e.want)
	if err == nil {
		e.held.Store(r)
		n.onClose(r.close)
	}
	return err
}

// sayTaken tells that this node goes on without serving users at an address.
func (n *Node) sayTaken(e *entrance, err error) {
	n.cfg.Logger.Warn("another process has a port for users: this node serves nobody there until it is free", "address", e.want, "scheme", e.scheme, "error", err)
	n.hints.tell("", "another process has the port for "+e.scheme)
}

// unserved gives the addresses at which this node should serve users, and which other processes have.
func (n *Node) unserved() (out []inventory.Unserved) {
	for _, e := range []*entrance{&n.plain, &n.overTLS} {
		if e.addr() == "" {
			out = append(out, inventory.Unserved{Scheme: e.scheme, Address: e.want})
		}
	}
	return out
}

// probed gives where this node's health checks find its ingress.
func (n *Node) probed() string {
	if n.checks != nil {
		return n.checks.addr.String()
	}
	return n.plain.addr()
}

// tlsPort is the port to which users are led who came to one of this node's; 0 when it has none for TLS: another node that has the port may end.
func (n *Node) tlsPort() int {
	_, port, _ := net.SplitHostPort(n.overTLS.addr()) // it was checked
	number, _ := strconv.Atoi(port)
	return number
}

// letUsersIn begins to accept users, over plain HTTP and over TLS. Where another process has the address, that begins when it is free.
func (n *Node) letUsersIn(ctx context.Context, wg *sync.WaitGroup, fatal context.CancelCauseFunc) error {
	if n.checks != nil {
		l, err := n.checks.listen()
		if err != nil {
			return err
		}
		wg.Go(func() { server{name: "ingress", http: n.ingress, listener: ingress.Listener(l, nil)}.run(fatal) })
	}
	for _, e := range []*entrance{&n.plain, &n.overTLS} {
		known := e.addr() == ""
		s, err := n.enter(e)
		switch {
		case err == nil:
			wg.Go(func() { s.run(fatal) })
			continue
		case !errors.Is(err, unix.EADDRINUSE) || e == &n.plain && n.checks == nil:
			return err
		case !known: // two nodes that start at once can both have bound it
			n.sayTaken(e, err)
		}
		wg.Go(func() {
			if s, free := n.enterLater(ctx, e); free {
				s.run(fatal)
			}
		})
	}
	return nil
}

// enter begins to listen at an entrance. The error is EADDRINUSE when another process has the address.
func (n *Node) enter(e *entrance) (s server, err error) {
	r := e.held.Load()
	if r == nil {
		if r, err = reserve(e.want); err != nil {
			return s, err
		}
	}
	l, err := r.listen()
	if err != nil {
		e.held.Store(nil)
		return s, err
	}
	e.held.Store(r)
	s = server{name: "ingress", http: n.ingress, listener: ingress.Listener(l, n.cfg.Trusted)}
	if e == &n.overTLS {
		s.http, s.listener = n.ingressTLS, tls.NewListener(s.listener, n.certs.TLS())
	}
	return s, nil
}

// enterLater waits until the address of an entrance is free, and begins to listen there. It reports false when ctx ends before.
func (n *Node) enterLater(ctx context.Context, e *entrance) (server, bool) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return server{}, false
		}
		s, err := n.enter(e)
		if err != nil {
			continue
		}
		n.cfg.Logger.Info("a port for users is free again: this node serves them there", "address", e.want, "scheme", e.scheme)
		n.hints.tell("", "it has its port for "+e.scheme+" again")
		return s, true
	}
}

// handshakeWithin is how long a TLS handshake may take: one for a host whose first certificate is being ordered waits for that.
const handshakeWithin = 30 * time.Second

// serveUsers makes the servers for users.
func (n *Node) serveUsers(h http.Handler) {
	n.ingress, n.ingressTLS = n.httpServer(h), n.httpServer(h)
	n.ingress.Protocols, n.ingressTLS.Protocols = ingress.Protocols(), ingress.Protocols()
	n.ingress.ConnContext, n.ingressTLS.ConnContext = ingress.ConnContext, ingress.ConnContext
	n.ingressTLS.ReadHeaderTimeout = handshakeWithin
}
