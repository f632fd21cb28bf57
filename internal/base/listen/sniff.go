package listen

import (
	"bufio"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"
)

// tlsFirstByte begins every TLS connection: the record type of a handshake.
const tlsFirstByte = 0x16

type sniffer struct {
	net.Listener
	config *tls.Config
	ready  chan net.Conn
	done   chan struct{}
	once   sync.Once
}

// TLSOrLoopback returns a listener that serves TLS to any client and plain HTTP to loopback clients on the same port.
// curl and a local load balancer then need no certificate, and no token crosses a network unencrypted. Other plain
// connections are closed.
func TLSOrLoopback(l net.Listener, config *tls.Config) net.Listener {
	s := &sniffer{Listener: l, config: config, ready: make(chan net.Conn), done: make(chan struct{})}
	go s.run()
	return s
}

func (s *sniffer) run() {
	for {
		conn, err := s.Listener.Accept()
		var temporary interface{ Temporary() bool }
		switch {
		case err == nil:
			go s.detect(conn)
		case errors.As(err, &temporary) && temporary.Temporary():
			time.Sleep(5 * time.Millisecond) // out of file descriptors: wait for some to be closed
		default:
			_ = s.Close() // the inner listener is already closed
			return
		}
	}
}

// detect waits for the first byte. It runs in its own goroutine, so that an idle client does not block other clients.
func (s *sniffer) detect(conn net.Conn) {
	_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second)) // if the connection is closed, Peek reports the error
	r := bufio.NewReaderSize(conn, 16)
	first, err := r.Peek(1)
	if err != nil {
		_ = conn.Close() // the client sent nothing
		return
	}
	_ = conn.SetReadDeadline(time.Time{}) // if the connection is closed, the next read reports the error
	var out net.Conn = &peeked{Conn: conn, r: r}
	switch {
	case first[0] == tlsFirstByte:
		out = tls.Server(out, s.config)
	case !isLoopback(conn.RemoteAddr()):
		_, _ = conn.Write([]byte(plainResponse)) // best effort
		_ = conn.Close()
		return
	}
	select {
	case s.ready <- out:
	case <-s.done:
		_ = out.Close() // the listener is closed
	}
}

const plainBody = `{"error":{"code":"forbidden","message":"plain HTTP is accepted only from this machine","hint":"use https with the cluster's CA certificate"}}` + "\n"

var plainResponse = "HTTP/1.1 403 Forbidden\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n" + plainBody

func isLoopback(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// Accept returns the next connection whose protocol has been detected.
func (s *sniffer) Accept() (net.Conn, error) {
	select {
	case c := <-s.ready:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close stops accepting.
func (s *sniffer) Close() error {
	s.once.Do(func() { close(s.done) })
	return s.Listener.Close()
}

// peeked is a connection whose first bytes are in a buffer.
type peeked struct {
	net.Conn
	r *bufio.Reader
}

func (p *peeked) Read(b []byte) (int, error) {
	if p.r != nil && p.r.Buffered() > 0 {
		return p.r.Read(b)
	}
	p.r = nil
	return p.Conn.Read(b)
}
