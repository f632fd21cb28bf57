package ingress

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"
)

// recheckDelay is the minimum delay between two checks of whether a passthrough connection is still allowed.
const recheckDelay = 100 * time.Millisecond

// errPassedThrough aborts the ingress's own TLS handshake after the connection has been passed through to a service.
var errPassedThrough = errors.New("the host uses TLS passthrough")

// Forwarder connects a client to the project's service that has a passthrough route for host. It returns once the
// connection has ended or ctx is done.
type Forwarder func(ctx context.Context, project, host string, client *ClientConn) error

// TLSListener is like tls.NewListener for a Listener, but forwards the connections for passthrough hosts without
// decrypting them. Forwarding happens during the TLS handshake, which the server runs in a separate goroutine and with
// a separate timeout for each connection. TLSListener sets config.GetConfigForClient.
func (g *Ingress) TLSListener(l net.Listener, config *tls.Config, forward Forwarder) net.Listener {
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, ok := hello.Conn.(*ClientConn)
		if !ok {
			return nil, nil
		}
		c.recording = false
		host, _ := normalize(hello.ServerName)
		p := g.cfg.States.State().PassthroughOwner(host)
		if p == nil {
			c.recorded = nil
			return nil, nil
		}
		defer c.Close()
		if err := g.passThrough(hello.Context(), p.Name, host, c, forward); err != nil {
			return nil, fmt.Errorf("TLS passthrough for %s: %w", host, err)
		}
		return nil, errPassedThrough
	}
	return tls.NewListener(recordingListener{l, g.cfg.States}, config)
}

// passThrough forwards a connection for as long as the project allows it.
func (g *Ingress) passThrough(ctx context.Context, project, host string, c *ClientConn, forward Forwarder) error {
	g.localTraffic.user()
	changed := g.cfg.States.Changed()
	if reason := g.cfg.States.State().PassthroughBlocked(project, host); reason != "" {
		return errors.New(reason)
	}
	if err := c.SetDeadline(time.Time{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for {
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
			if changed = g.cfg.States.Changed(); g.cfg.States.State().PassthroughBlocked(project, host) != "" {
				return
			}
			time.Sleep(recheckDelay)
		}
	}()
	return forward(ctx, project, host, c)
}

// recordingListener returns ClientConns while the cluster has a passthrough route, and unchanged connections otherwise.
type recordingListener struct {
	net.Listener
	states States
}

// Accept implements net.Listener.
func (l recordingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil || !l.states.State().HasPassthrough() {
		return c, err
	}
	return &ClientConn{Conn: c, recording: true}, nil
}

// ClientConn is a client's connection that records what crypto/tls reads up to the ClientHello, and can then replay it.
type ClientConn struct {
	net.Conn
	recording bool
	recorded  []byte
}

// Read implements io.Reader.
func (c *ClientConn) Read(p []byte) (int, error) {
	if !c.recording && len(c.recorded) > 0 {
		n := copy(p, c.recorded)
		c.recorded = c.recorded[n:]
		return n, nil
	}
	n, err := c.Conn.Read(p)
	if c.recording {
		c.recorded = append(c.recorded, p[:n]...)
	}
	return n, err
}

// NetConn returns the underlying connection.
func (c *ClientConn) NetConn() net.Conn { return c.Conn }

// CloseWrite shuts down the writing side of the connection.
func (c *ClientConn) CloseWrite() error { return unwrap(c).CloseWrite() }
