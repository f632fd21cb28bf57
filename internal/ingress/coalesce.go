package ingress

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"sync"

	"kontiki/internal/base/rawconn"
)

// net/http writes a response's header with the first 4 KiB of the body, and the rest separately. For a page of a few
// KiB, those two system calls are the main cost. So the output of one handler Write is coalesced into one system call,
// even if it spans several TLS records. Nothing is held back for a later Write.
const (
	leastJoined = 3 << 10  // smaller writes need only one system call anyway
	mostJoined  = 15 << 10 // larger writes gain little
	joinedSize  = 16 << 10 // buffer size, with room for the header
)

// joiners pools the buffers for coalescing.
var joiners = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, joinedSize) }}

// conn is a client connection that can coalesce writes.
type conn struct {
	*rawconn.Conn
	mu   sync.Mutex
	join *bufio.Writer // nil unless coalescing
}

// Write implements io.Writer.
func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.join != nil {
		return c.join.Write(p)
	}
	return c.Conn.Write(p)
}

// hold buffers writes until release.
func (c *conn) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.join = joiners.Get().(*bufio.Writer)
	c.join.Reset(c.Conn)
}

// release flushes the buffer. If that fails, it closes the connection, because net/http has already been told that the
// buffered writes succeeded.
func (c *conn) release() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.join.Flush()
	c.join.Reset(nil)
	joiners.Put(c.join)
	c.join = nil
	if err != nil {
		_ = c.Close() // the connection has already failed
	}
	return err
}

// Coalescing returns a listener whose connections can coalesce writes. The server should use ConnContext.
func Coalescing(l net.Listener) net.Listener { return joining{l} }

// joining is a listener whose connections can coalesce writes.
type joining struct{ net.Listener }

// Accept implements net.Listener.
func (l joining) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if tcp, ok := c.(*net.TCPConn); ok && err == nil {
		return &conn{Conn: rawconn.New(tcp)}, nil
	}
	return c, err
}

type connKey struct{}

// ConnContext enables write coalescing. Set it on the http.Server of a Listener.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if under := unwrap(c); under != nil {
		return context.WithValue(ctx, connKey{}, under)
	}
	return ctx
}

// unwrap returns the TCP connection that underlies a connection accepted by a Listener, or nil if there is none.
func unwrap(c net.Conn) *conn {
	for {
		switch under := c.(type) {
		case *conn:
			return under
		case interface{ NetConn() net.Conn }: // a TLS connection, or a ClientConn
			c = under.NetConn()
		case interface{ Raw() net.Conn }: // a PROXY protocol connection
			c = under.Raw()
		default:
			return nil
		}
	}
}

// coalesceWrites returns a writer that coalesces each Write, or w if that is not possible. It is not possible for
// HTTP/2, where several responses share one connection.
func coalesceWrites(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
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

// ReadFrom implements io.ReaderFrom, so that files can use sendfile.
func (w *joinedWriter) ReadFrom(r io.Reader) (int64, error) { return io.Copy(w.ResponseWriter, r) }

// Unwrap returns the underlying writer for http.ResponseController.
func (w *joinedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
