package docker

import (
	"context"
	"io"
	"net"
	"net/netip"
	"strconv"

	"github.com/docker/docker/api/types/container"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/network/veth"
)

// DialPort implements engine.Exec. It connects to the container's own address if it can. Otherwise it connects from a
// helper in the container's network namespace, which is slower.
func (e *Engine) DialPort(ctx context.Context, d *fsm.Deployment, port int) (engine.Conn, error) {
	c, err := e.running(ctx, d)
	if err != nil {
		return nil, err
	}
	t, err := e.tracked(application(d.Project, d.ID))
	if err != nil {
		return nil, err
	}
	for _, n := range c.NetworkSettings.Networks {
		addr, err := netip.ParseAddr(n.IPAddress)
		if err != nil || !local(e.api.DaemonHost()) {
			continue
		}
		r := route{address: netip.AddrPortFrom(addr, uint16(port)).String()}
		if r.link, err = veth.Find(c.State.Pid, addr); err != nil {
			continue
		}
		if conn, err := r.dial(ctx); err == nil {
			t.cached.direct.open.add(conn.(*net.TCPConn), r.link)
			return conn.(*net.TCPConn), nil
		}
	}
	return e.dialInside(ctx, d.Project, c.ID, port)
}

// dialInside connects to a port on the loopback address of a container.
func (e *Engine) dialInside(ctx context.Context, project, id string, port int) (engine.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	conn := &helperConn{PipeReader: r, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(conn.done)
		host := container.HostConfig{NetworkMode: container.NetworkMode("container:" + id)}
		w.CloseWithError(e.withExecHelper(ctx, project, host, []string{"connect", strconv.Itoa(port)}, func(p *containerProcess) error {
			conn.attachment = &p.attachment
			err := p.waitHelper(ctx, w)
			w.CloseWithError(err) // unblock the reader now, without waiting for the helper's removal
			return err
		}))
	}()
	if _, err := io.ReadFull(r, make([]byte, 1)); err != nil { // the helper writes one byte once it has connected
		_ = conn.Close() // never fails
		return nil, err
	}
	return conn, nil
}

// helperConn is a connection through a helper container's input and output.
type helperConn struct {
	*io.PipeReader
	*attachment
	cancel context.CancelFunc
	done   chan struct{} // closed once the helper is removed
}

// Close implements io.Closer.
func (c *helperConn) Close() error {
	c.cancel()
	err := c.PipeReader.Close()
	<-c.done
	return err
}
