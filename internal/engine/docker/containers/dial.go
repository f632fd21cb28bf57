package containers

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/network/veth"
)

const (
	dialTimeout = 2 * time.Second
	// directTimeout is the timeout for connecting to a container's own address. It allows for one retransmission.
	directTimeout = 1500 * time.Millisecond
	// retryDirect is how long the published port is used after the container's own address has failed.
	retryDirect = 30 * time.Second
)

var (
	errDetached  = errors.New("the container is no longer attached to its network")
	errPortMoved = errors.New("the container no longer publishes the requested port")
)

// route describes how to reach the container behind a published port.
type route struct {
	published string    // host:port on this machine
	address   string    // host:port on the container's network; "" to use the published port
	link      veth.Link // the container's veth link; while the link exists, address belongs to the container
	err       error     // set if the port must not be used
	expires   time.Time // zero if the route is valid for as long as its link exists
}

// routeCache holds the route to one server or application.
type routeCache struct {
	mu      sync.Mutex // held during a lookup
	current *route
	open    directConns
}

// directConns tracks the connections to a container's own address. If the container is detached from its network, no
// packet arrives to close these connections, so their requests would hang.
type directConns struct {
	mu    sync.Mutex
	links map[*net.TCPConn]veth.Link
	limit int // when links grows beyond this size, closed connections are removed from it
}

func (d *directConns) add(conn *net.TCPConn, link veth.Link) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.links == nil {
		d.links = map[*net.TCPConn]veth.Link{}
	}
	d.links[conn] = link
	if len(d.links) > d.limit {
		d.sweep()
	}
}

// endDetached ends the connections whose link is gone.
func (d *directConns) endDetached() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sweep()
}

// sweep drops the connections that are closed or detached. The caller must hold mu.
func (d *directConns) sweep() {
	for conn, link := range d.links {
		if socket, err := conn.SyscallConn(); err != nil || !link.Exists(socket) {
			_, _ = conn.CloseRead(), conn.CloseWrite() // unlike Close, this keeps received data readable
			delete(d.links, conn)
		}
	}
	d.limit = 2*len(d.links) + 16
}

// Dial implements engine.Engine. It connects to the container's own address, which bypasses the engine's userland proxy,
// and falls back to the published port.
func (sv *Supervisor) Dial(ctx context.Context, project, deployment, addr string) (net.Conn, error) {
	p := endpointPart(project, deployment)
	cache, err := sv.cacheOf(p)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	var stale *route
	for range 2 { // a restarted container may have the same port, but a new link
		r := sv.routeTo(ctx, p, &cache.direct, addr, stale)
		if r.err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: r.err}
		}
		if r.address == "" {
			break
		}
		conn, err := r.dial(ctx)
		if err == nil {
			cache.direct.open.add(conn.(*net.TCPConn), r.link)
		}
		if err == nil || ctx.Err() != nil {
			return conn, err
		}
		if errors.Is(err, errDetached) {
			stale = r
			continue
		}
		// Use the published port for a while, unless the connection was merely refused. A refusal causes no delay, and
		// usually means that the application is still starting.
		if !errors.Is(err, syscall.ECONNREFUSED) {
			sv.Config.Logger.Debug("cannot reach a container's address; using its published port", "project", project, "address", r.address, "error", err)
			cache.direct.replace(r, &route{published: addr, expires: time.Now().Add(retryDirect)})
		}
		break
	}
	return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
}

// dial connects to the container's own address. It checks the link again once the connection is established and before
// any data is sent, because another container may have been given the address in between.
func (r *route) dial(ctx context.Context) (net.Conn, error) {
	var socket syscall.RawConn
	dialer := net.Dialer{Timeout: directTimeout, Control: func(_, _ string, c syscall.RawConn) error {
		if socket = c; !r.link.Exists(socket) {
			return errDetached
		}
		return nil
	}}
	conn, err := dialer.DialContext(ctx, "tcp", r.address)
	if err == nil && !r.link.Exists(socket) {
		_ = conn.Close() // nothing was sent
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errDetached}
	}
	return conn, err
}

func (c *routeCache) replace(old, with *route) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == old {
		c.current = with
	}
}

// routeTo returns the cached route for a published port. It looks the route up again if the cached route has expired or
// equals stale.
func (sv *Supervisor) routeTo(ctx context.Context, p daemon.Part, cache *routeCache, addr string, stale *route) *route {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if r := cache.current; r != nil && r != stale && r.published == addr && (r.expires.IsZero() || time.Now().Before(r.expires)) {
		return r
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sv.Limits.Route) // other requests share the result
	defer cancel()
	r, err := sv.findRoute(ctx, p, addr)
	switch {
	case errors.Is(err, errPortMoved):
		r = &route{published: addr, err: err, expires: time.Now().Add(sv.Limits.Again)}
	case err != nil:
		sv.Config.Logger.Debug("a container's IP address is not reachable from this node; using its published port", "project", p.Project, "error", err)
		r = &route{published: addr, expires: time.Now().Add(retryDirect)}
	}
	cache.current = r
	return r
}

// findRoute returns the direct route to the part's container that publishes addr.
func (sv *Supervisor) findRoute(ctx context.Context, p daemon.Part, addr string) (*route, error) {
	found, err := sv.ContainersOf(ctx, p)
	if err != nil {
		return nil, err
	}
	for _, listed := range found {
		if endpointOf(listed) != "http://"+addr {
			continue
		}
		c, err := sv.InspectContainer(ctx, listed.ID)
		if err != nil {
			return nil, err
		}
		if daemon.Published(c) == "http://"+addr {
			return sv.directRoute(c, addr)
		}
	}
	return nil, errPortMoved
}

func (sv *Supervisor) directRoute(c container.InspectResponse, addr string) (*route, error) {
	inside, err := netip.ParseAddrPort(sv.InternalAddress(c))
	if err != nil {
		return nil, errors.New("the container has no IP address on this machine")
	}
	link, err := veth.Find(c.State.Pid, inside.Addr())
	return &route{published: addr, address: inside.String(), link: link}, err
}

// DialDirect connects to any port on the own address of the part's container. It returns nil if that is not possible.
func (sv *Supervisor) DialDirect(ctx context.Context, p daemon.Part, c container.InspectResponse, port int) *net.TCPConn {
	cache, err := sv.cacheOf(p)
	if err != nil || !daemon.IsLocal(sv.API.DaemonHost()) {
		return nil
	}
	for _, n := range c.NetworkSettings.Networks {
		addr, err := netip.ParseAddr(n.IPAddress)
		if err != nil {
			continue
		}
		r := route{address: netip.AddrPortFrom(addr, uint16(port)).String()}
		if r.link, err = veth.Find(c.State.Pid, addr); err != nil {
			continue
		}
		if conn, err := r.dial(ctx); err == nil {
			cache.direct.open.add(conn.(*net.TCPConn), r.link)
			return conn.(*net.TCPConn)
		}
	}
	return nil
}

// InternalAddress returns the application's address on the container's network, or "" if the engine may be on another machine.
func (sv *Supervisor) InternalAddress(c container.InspectResponse) string {
	if !strings.HasPrefix(sv.API.DaemonHost(), "unix://") {
		return ""
	}
	for port, bindings := range c.NetworkSettings.Ports {
		for _, n := range c.NetworkSettings.Networks {
			if len(bindings) > 0 && n.IPAddress != "" {
				return net.JoinHostPort(n.IPAddress, port.Port())
			}
		}
	}
	return ""
}
