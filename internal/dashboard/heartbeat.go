package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"kontiki/api"
)

// Open pages receive a heartbeat every few seconds, and reload only when it shows that they are out of date.
const (
	heartbeatInterval = 5 * time.Second
	heartbeatTimeout  = 10 * time.Second // slower readers are disconnected
)

// heartbeat is the payload of a heartbeat event. A page with a different Fingerprint is out of date.
type heartbeat struct {
	Fingerprint string `json:"pulse"`
	AsOf        string `json:"as_of"` // formatted for the footer
}

// fingerprintOf returns a fingerprint of the log index and the cluster's health. It excludes numbers that change
// constantly; pages that show such numbers reload periodically instead (see view.refresh).
func fingerprintOf(a *apiClient, h api.MonitoringHealth) string {
	h.Nodes = slices.Clone(h.Nodes)
	for i := range h.Nodes {
		n := &h.Nodes[i]
		n.MatchIndex, n.Lag, n.LogWrite, n.Disk = 0, 0, 0, nil
	}
	h.Pass = nil
	sum := fnv.New64a()
	_ = json.NewEncoder(sum).Encode(h) // cannot fail: h was decoded from JSON
	text := strconv.FormatUint(a.latest, 36) + "-" + strconv.FormatUint(sum.Sum64(), 36)
	if a.stale > staleAfter {
		text += "-stale"
	}
	return text
}

func readHeartbeat(a *apiClient, ctx context.Context) (heartbeat, error) {
	h, err := a.MonitoringHealth(ctx)
	if err != nil {
		return heartbeat{}, err
	}
	asOf := time.Now()
	if a.stale > staleAfter {
		asOf = asOf.Add(-a.stale)
	}
	return heartbeat{Fingerprint: fingerprintOf(a, h), AsOf: clock(asOf)}, nil
}

// sendHeartbeats writes a heartbeat immediately and then every heartbeatInterval. All streams send at the same time, so
// that they share one read of the cluster's health.
func (s *server) sendHeartbeats(v *request, out *stream) {
	select {
	case <-out.started:
	case <-v.Context().Done():
		return
	}
	for {
		// Errors are not sent: a page that misses heartbeats reconnects.
		if now, err := s.heartbeats.get(v, readHeartbeat); err == nil {
			data, err := json.Marshal(now)
			if err != nil || out.send(fmt.Appendf(nil, "retry: 500\nevent: pulse\ndata: %s\n\n", data)) != nil {
				return
			}
		}
		next := time.NewTimer(time.Until(time.Now().Truncate(heartbeatInterval).Add(heartbeatInterval)))
		select {
		case <-next.C:
		case <-v.Context().Done():
			next.Stop()
			return
		}
	}
}

// stream is a response with two concurrent writers, each of which writes complete messages.
type stream struct {
	http.ResponseWriter
	mu      sync.Mutex
	started chan struct{} // closed when the API has started the event stream
}

// WriteHeader implements http.ResponseWriter.
func (w *stream) WriteHeader(status int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ResponseWriter.WriteHeader(status)
	if status == http.StatusOK {
		close(w.started)
	}
}

// Write implements http.ResponseWriter.
func (w *stream) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher. A failure is reported by the next Write.
func (w *stream) Flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap returns the underlying writer for http.ResponseController.
func (w *stream) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *stream) send(message []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	conn := http.NewResponseController(w.ResponseWriter)
	_ = conn.SetWriteDeadline(time.Now().Add(heartbeatTimeout)) // ignored if deadlines are unsupported
	if _, err := w.ResponseWriter.Write(message); err != nil {
		return fmt.Errorf("failed to write the heartbeat: %w", err)
	}
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("failed to flush the heartbeat: %w", err)
	}
	return nil
}
