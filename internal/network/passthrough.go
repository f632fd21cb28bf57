package network

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"kontiki/fsm"
)

// hasPassthrough reports whether a workload's service has a TLS passthrough route, either in the live deployment or in
// the deployment that created the workload. Checking both makes a new container reachable before traffic switches to it,
// and lets an old container keep its connections while it drains.
func (t *topology) hasPassthrough(d *fsm.Deployment) bool {
	return t.s.Deployment(d.CreatedBy()).ServiceConfig(d.Service).Passthrough.Enabled() ||
		t.s.ActiveOf(t.s.Project(d.Project)).ServiceConfig(d.Service).Passthrough.Enabled()
}

// withPassthrough adds a router port for each live service that has a passthrough route. The port number is the offset
// of the service's address, which is unique and stable. If that port is taken, the next lower free port is used.
func (t *topology) withPassthrough(ports []Port) []Port {
	if !t.s.HasPassthrough() {
		return ports
	}
	used := map[int]bool{}
	for _, p := range ports {
		used[p.Port] = true
	}
	for _, project := range slices.Sorted(maps.Keys(t.byProject)) {
		for _, replicas := range t.live(project) {
			service := replicas[0].Service
			p, number := t.s.ActiveOf(t.s.Project(project)).ServiceConfig(service).Passthrough, int(t.s.Network().Services[project][service])
			for used[number] {
				number--
			}
			if p.Enabled() && number > 0 {
				used[number] = true
				ports = append(ports, Port{fsm.PublishedPort{Port: number, Target: p.Port, Protocol: fsm.TCP}, project, t.backends(replicas), p.Hosts})
			}
		}
	}
	return ports
}

// passthroughAddr returns the router's address for a host of a project, or the zero value. p may be nil.
func (p *Plan) passthroughAddr(project, host string) netip.AddrPort {
	if p != nil {
		for _, port := range p.Ports {
			if port.Project == project && slices.Contains(port.Hosts, host) {
				return netip.AddrPortFrom(p.Router(), uint16(port.Port))
			}
		}
	}
	return netip.AddrPort{}
}

// Conn is a client's connection.
type Conn interface {
	Stream
	SetReadDeadline(time.Time) error
}

// ForwardTLS connects a client to the project's service that has a passthrough route for host. It returns once the
// connection has ended or ctx is done.
func (m *Manager) ForwardTLS(ctx context.Context, project, host string, client Conn) error {
	upstream := m.plan.Load().passthroughAddr(project, host)
	if !upstream.IsValid() {
		return errors.New("this node's project network has no route for the host")
	}
	server, err := dial(ctx, upstream)
	if err != nil {
		return err
	}
	// Give up if a newer plan has changed the route, because the connection may have reached another service.
	if m.next.Load().passthroughAddr(project, host) != upstream {
		return errors.Join(errors.New("the TLS passthrough route has changed"), server.Close())
	}
	splice(ctx, lingering{client}, server)
	return nil
}

// clientCloseTimeout is how long a TLS client may keep its side of a connection open after the service has closed its own.
const clientCloseTimeout = 30 * time.Second

// lingering wraps a client connection so that it is closed clientCloseTimeout after the service has finished. Otherwise
// any client could hold a connection of the HTTPS port forever, regardless of the service's own timeouts.
type lingering struct{ Conn }

// CloseWrite implements Stream.
func (c lingering) CloseWrite() error {
	return errors.Join(c.Conn.CloseWrite(), c.SetReadDeadline(time.Now().Add(clientCloseTimeout)))
}
