// Package deadline gives write deadlines the same meaning in HTTP/2 as in HTTP/1.1.
//
// In HTTP/1.1 a write deadline only fails writes, and an expired deadline can be extended. In HTTP/2, net/http
// implements it as a timer that resets the stream even if nothing is being written. The timer therefore aborts a
// response that is idle between two events, or slow to start.
package deadline

import (
	"net/http"
	"sync"
	"time"
)

// Handler wraps h so that a write deadline, whether set by h or by the server's WriteTimeout, only applies while h is writing.
// Wrapping a handler twice is harmless.
func Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor < 2 || wrapped(w) {
			h.ServeHTTP(w, r)
			return
		}
		out := &writer{ResponseWriter: w, stream: http.NewResponseController(w)}
		if s, ok := r.Context().Value(http.ServerContextKey).(*http.Server); ok && s.WriteTimeout > 0 {
			out.deadline = time.Now().Add(s.WriteTimeout)
			out.apply()
		}
		defer out.addWriters(1) // keep the deadline active after h returns, because the server then flushes the buffered data
		h.ServeHTTP(out, r)
	})
}

func wrapped(w http.ResponseWriter) bool {
	for {
		switch v := w.(type) {
		case *writer:
			return true
		case interface{ Unwrap() http.ResponseWriter }:
			w = v.Unwrap()
		default:
			return false
		}
	}
}

// writer enables the HTTP/2 stream's write deadline only while a write is in progress.
type writer struct {
	http.ResponseWriter
	stream *http.ResponseController

	mu       sync.Mutex
	deadline time.Time
	writers  int // writes in progress
}

// Write implements http.ResponseWriter.
func (w *writer) Write(b []byte) (int, error) {
	w.addWriters(1)
	defer w.addWriters(-1)
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (w *writer) Flush() { _ = w.FlushError() } // the next write reports the error

// FlushError is called by http.ResponseController.
func (w *writer) FlushError() error {
	w.addWriters(1)
	defer w.addWriters(-1)
	return w.stream.Flush()
}

// SetWriteDeadline is called by http.ResponseController.
func (w *writer) SetWriteDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.deadline = t; w.writers > 0 {
		w.apply()
	}
	return nil
}

// Unwrap lets http.ResponseController reach the stream's other methods.
func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *writer) addWriters(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writers += n; !w.deadline.IsZero() {
		w.apply()
	}
}

// apply starts the stream's timer if a write is in progress, and stops it otherwise.
func (w *writer) apply() {
	var t time.Time
	if w.writers > 0 {
		t = w.deadline
	}
	_ = w.stream.SetWriteDeadline(t) // fails only if the stream does not support deadlines
}
