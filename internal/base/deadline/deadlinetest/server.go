// Package deadlinetest serves HTTP in memory, so that tests of timeouts can run on the virtual clock of testing/synctest.
package deadlinetest

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
)

// EachProtocol runs test in a synctest bubble, once with HTTP/1.1 and once with HTTP/2. serve starts a server and returns its client.
func EachProtocol(t *testing.T, test func(t *testing.T, serve func(*http.Server) *http.Client)) {
	for name, http2 := range map[string]bool{"HTTP1": false, "HTTP2": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test(t, func(s *http.Server) *http.Client { return start(t, s, http2) })
			})
		})
	}
}

func start(t *testing.T, s *http.Server, http2 bool) *http.Client {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(!http2)
	s.Protocols.SetUnencryptedHTTP2(http2)
	l := &listener{conns: make(chan net.Conn), closed: make(chan struct{})}
	transport := &http.Transport{Protocols: s.Protocols, DialContext: l.dial}
	go func() { _ = s.Serve(l) }() // returns when the server is closed
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return &http.Client{Transport: transport}
}

type listener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *listener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. http.Server calls it once.
func (l *listener) Close() error {
	close(l.closed)
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }
