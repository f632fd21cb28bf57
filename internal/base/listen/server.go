package listen

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/internal/base/backoff"
)

// firstRequestGrace is how long a server that is shutting down waits for the first request on a new connection.
const firstRequestGrace = time.Second

// Server is an http.Server whose Shutdown also serves the connections that were accepted just before the shutdown. A
// plain http.Server discards the first request on such a connection, and a client cannot safely retry that request. A
// plain http.Server also delays its shutdown by five seconds for connections that never send a request.
type Server struct {
	*http.Server

	serving sync.WaitGroup
	pending atomic.Int64 // len(fresh), so that requests on established connections take no lock

	mu        sync.Mutex
	stopping  bool
	listeners []net.Listener
	fresh     map[net.Conn]http.ConnState // connections that have not completed a request
}

// NewServer wraps s and sets its ConnState.
func NewServer(s *http.Server) *Server {
	out := &Server{Server: s, fresh: map[net.Conn]http.ConnState{}}
	s.ConnState = out.track
	return out
}

func (s *Server) track(c net.Conn, state http.ConnState) {
	if state != http.StateNew && s.pending.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.fresh[c]; state == http.StateNew || known && state == http.StateActive {
		s.fresh[c] = state
	} else {
		delete(s.fresh, c)
	}
	s.pending.Store(int64(len(s.fresh)))
}

// Serve is like http.Server.Serve.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.stopping {
		s.mu.Unlock()
		_ = l.Close() // it was never used
		return http.ErrServerClosed
	}
	s.listeners = append(s.listeners, l)
	s.serving.Add(1)
	defer s.serving.Done()
	s.mu.Unlock()
	err := s.Server.Serve(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return http.ErrServerClosed
	}
	return err
}

// StopAccepting closes the listeners. It leaves accepted connections open.
func (s *Server) StopAccepting() {
	s.mu.Lock()
	listeners := s.listeners
	s.stopping, s.listeners = true, nil
	s.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close() // fails only if it is already closed
	}
	s.serving.Wait()
}

// Shutdown is like http.Server.Shutdown.
func (s *Server) Shutdown(ctx context.Context) error {
	s.StopAccepting()
	grace, cancel := context.WithTimeout(ctx, firstRequestGrace)
	defer cancel()
	for s.pending.Load() > 0 && grace.Err() == nil {
		_ = backoff.For(grace, 2*time.Millisecond) // the loop checks grace
	}
	for _, c := range s.unused() {
		_ = c.Close() // the client has sent no request
	}
	return s.Server.Shutdown(ctx)
}

// unused returns the connections that have not received a request.
func (s *Server) unused() (conns []net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, state := range s.fresh {
		if state == http.StateNew {
			conns = append(conns, c)
		}
	}
	return conns
}
