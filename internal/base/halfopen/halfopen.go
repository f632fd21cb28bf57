// Package halfopen hears out peers that answer before they have read what they are sent, and then close their ears: a server
// that refuses an upload does. Go's HTTP client would see its own write fail and never look at the answer.
package halfopen

import (
	"context"
	"errors"
	"net"
	"net/http/httptrace"
	"sync/atomic"
	"syscall"
)

// Conn gives a connection whose writes go nowhere once the peer takes no more of a request that was begun, until its answer has
// been read. Requests on it have the context of Request.
func Conn(c net.Conn) net.Conn { return &conn{Conn: c} }

// Request gives the context for one request of an http.Client whose connections are of Conn.
func Request(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if c, is := info.Conn.(*conn); is {
			c.begun.Store(false)
		}
	}})
}

type conn struct {
	net.Conn
	begun atomic.Bool // something of the request at hand was written
	over  atomic.Bool // nothing more can be read
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.over.Store(true)
	}
	return n, err
}

// Write implements net.Conn. The first write of a request fails as it does: nobody has heard any of it, and it can be sent on
// another connection. So does each when there is no answer to wait for any more.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil && c.begun.Load() && !c.over.Load() && (errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)) {
		return len(p), nil
	}
	c.begun.Store(true)
	return n, err
}

// CloseWrite ends what is sent, where the connection can do that: the other side may still answer.
func (c *conn) CloseWrite() error {
	if half, is := c.Conn.(interface{ CloseWrite() error }); is {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
