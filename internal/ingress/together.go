package ingress

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
)

// net/http sends the header of an answer with the first 4 KiB of it, and what comes after that for itself. For a page of some KiB the two
// calls of the kernel are the dearest part of the work. So what one Write of a handler has net/http send is put together and leaves at
// once; over TLS also what becomes several records. Nothing waits for a later Write.
const (
	leastJoined = 3 << 10  // bytes of a Write; a smaller one leaves in one part anyway
	mostJoined  = 15 << 10 // a larger one gains little
	joinedSize  = 16 << 10 // with the header
)

// joiners are lent to connections while an answer is put together.
var joiners = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, joinedSize) }}

// conn is a user's TCP connection.
type conn struct {
	*net.TCPConn
	mu   sync.Mutex
	join *bufio.Writer // nil while everything leaves at once
}

// Write implements io.Writer.
func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.join != nil {
		return c.join.Write(p)
	}
	return c.TCPConn.Write(p)
}

// hold puts together what is written, until release.
func (c *conn) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.join = joiners.Get().(*bufio.Writer)
	c.join.Reset(c.TCPConn)
}

// release sends what was put together. The server was told that it is sent, so a connection that did not take it must not be used on.
func (c *conn) release() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.join.Flush()
	c.join.Reset(nil)
	joiners.Put(c.join)
	c.join = nil
	if err != nil {
		_ = c.Close() // it has failed already
	}
	return err
}

// joining accepts connections that can put answers together.
type joining struct{ net.Listener }

// Accept implements net.Listener.
func (l joining) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if tcp, ok := c.(*net.TCPConn); ok && err == nil {
		return &conn{TCPConn: tcp}, nil
	}
	return c, err
}

type connKey struct{}

// ConnContext is for the http.Server of a Listener: with it a page leaves in one part.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	for {
		switch under := c.(type) {
		case *conn:
			return context.WithValue(ctx, connKey{}, under)
		case interface{ NetConn() net.Conn }: // TLS
			c = under.NetConn()
		case interface{ Raw() net.Conn }: // the PROXY protocol
			c = under.Raw()
		default:
			return ctx
		}
	}
}

// together gives a writer whose answers leave in one part, or w where that is not possible. Over HTTP/2 other answers are on the connection.
func together(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
	if r.ProtoMajor != 1 {
		return w
	}
	if c, ok := r.Context().Value(connKey{}).(*conn); ok {
		return &joinedWriter{w, c}
	}
	return w
}

type joinedWriter struct {
	http.ResponseWriter
	conn *conn
}

// Write implements http.ResponseWriter.
func (w *joinedWriter) Write(p []byte) (int, error) {
	if len(p) < leastJoined || len(p) > mostJoined {
		return w.ResponseWriter.Write(p)
	}
	w.conn.hold()
	n, err := w.ResponseWriter.Write(p)
	return n, cmp.Or(err, w.conn.release())
}

// ReadFrom implements io.ReaderFrom, by which the kernel sends files.
func (w *joinedWriter) ReadFrom(r io.Reader) (int64, error) { return io.Copy(w.ResponseWriter, r) }

// Unwrap is for what else http.ResponseController does.
func (w *joinedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
