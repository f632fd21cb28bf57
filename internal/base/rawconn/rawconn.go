// Package rawconn reads and writes TCP connections without notifying Go's scheduler of each system call.
//
// The sockets are non-blocking, but during a write to a local peer, the kernel also does the receiver's network
// processing. That takes long enough for the runtime to treat the call as blocked: it moves other goroutines to another
// thread and keeps its monitor thread polling every 20 µs. Raw system calls avoid that overhead. Waiting, deadlines and
// Close still go through the runtime's network poller.
package rawconn

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// maxCall limits the bytes per system call, because the garbage collector has to wait for the call to return.
const maxCall = 64 << 10

// Conn is a TCP connection. It behaves like net.TCPConn, and is safe for concurrent use.
type Conn struct {
	*net.TCPConn
	socket  syscall.RawConn
	in, out call
}

// call is the state of a Read or Write. It is part of the Conn so that Read and Write do not allocate.
type call struct {
	mu   sync.Mutex
	try  func(fd uintptr) (done bool)
	buf  []byte
	n    int
	fail error
}

// New wraps a connection.
func New(tcp *net.TCPConn) *Conn {
	c := &Conn{TCPConn: tcp}
	c.socket, _ = tcp.SyscallConn() // fails only for the zero value
	c.in.try, c.out.try = c.in.read, c.out.write
	return c
}

// Wrap wraps c if it is a TCP connection, and otherwise returns it unchanged.
func Wrap(c net.Conn) net.Conn {
	if tcp, ok := c.(*net.TCPConn); ok {
		return New(tcp)
	}
	return c
}

// Read implements io.Reader.
func (c *Conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	c.in.start(p)
	n, err := c.finish(&c.in, "read", c.socket.Read(c.in.try))
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements io.Writer.
func (c *Conn) Write(p []byte) (int, error) {
	c.out.start(p)
	return c.finish(&c.out, "write", c.socket.Write(c.out.try))
}

func (k *call) start(p []byte) {
	k.mu.Lock()
	k.buf, k.n, k.fail = p, 0, nil
}

// finish returns the result of a call, with the error that net.TCPConn would return.
func (c *Conn) finish(k *call, op string, err error) (int, error) {
	n, fail := k.n, k.fail
	k.buf = nil
	k.mu.Unlock()
	if fail != nil {
		return n, &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, fail)}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		e.Op = op
	}
	return n, err
}

func (k *call) read(fd uintptr) bool {
	n, err := Read(fd, k.buf[:min(len(k.buf), maxCall)])
	if errors.Is(err, syscall.EAGAIN) {
		return false
	}
	k.n, k.fail = max(n, 0), err
	return true
}

func (k *call) write(fd uintptr) bool {
	for k.n < len(k.buf) {
		n, err := write(fd, k.buf[k.n:min(len(k.buf), k.n+maxCall)])
		if errors.Is(err, syscall.EAGAIN) {
			return false
		}
		if k.fail = err; err != nil {
			return true
		}
		k.n += n
	}
	return true
}
