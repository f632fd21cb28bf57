// Package halfopen reads a response that arrives before the request is fully sent, such as when a server rejects an
// upload and closes the connection. Go's HTTP client would otherwise report the failed write and drop the response.
package halfopen

import (
	"context"
	"errors"
	"net"
	"net/http/httptrace"
	"sync/atomic"
	"syscall"
)

// Conn wraps c for use by an HTTP client. If the peer stops reading in the middle of a request, further writes are
// discarded instead of failing, so that the client can still read the response. Requests on the connection must use the
// context from Request.
func Conn(c net.Conn) net.Conn { return &conn{Conn: c} }

// Request returns the context for one request of an http.Client whose connections are wrapped by Conn.
func Request(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if c, is := info.Conn.(*conn); is {
			c.begun.Store(false)
		}
	}})
}

type conn struct {
	net.Conn
	begun atomic.Bool // whether part of the current request was written
	over  atomic.Bool // whether reading has ended
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.over.Store(true)
	}
	return n, err
}

// Write implements net.Conn. It discards the data if the peer has closed or reset the connection, with two exceptions.
// An error on a request's first write is returned, because the request can safely be retried on another connection.
// Errors are also returned once a response can no longer arrive.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil && c.begun.Load() && !c.over.Load() && (errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)) {
		return len(p), nil
	}
	c.begun.Store(true)
	return n, err
}

// CloseWrite half-closes the connection, if supported. The peer can still respond.
func (c *conn) CloseWrite() error {
	if half, is := c.Conn.(interface{ CloseWrite() error }); is {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
