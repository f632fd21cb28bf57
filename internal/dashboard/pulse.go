package dashboard

import (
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

// Open pages hear every few seconds whether they still show what is so. While they do, they ask for nothing.
const (
	beat       = 5 * time.Second
	beatWithin = 10 * time.Second // a reader that takes longer is let go
)

// pulse is what a stream says with each beat. A page whose own Pulse is another one is out of date.
type pulse struct {
	Pulse string `json:"pulse"`
	AsOf  string `json:"as_of"` // as the footer has it
}

// pulseOf tells what pages show from what they showed: it changes with the log and with how the nodes and the leader's work are.
// Numbers that move all the time are not in it; pages that have them say how often they want to be read (view.every).
func pulseOf(a *asker, h api.MonitoringHealth) string {
	h.Nodes = slices.Clone(h.Nodes)
	for i := range h.Nodes {
		n := &h.Nodes[i]
		n.MatchIndex, n.Lag, n.LogWrite, n.Disk = 0, 0, 0, nil
	}
	h.Pass = nil
	sum := fnv.New64a()
	_ = json.NewEncoder(sum).Encode(h) // a hash takes everything, and h was JSON before
	said := strconv.FormatUint(a.latest, 36) + "-" + strconv.FormatUint(sum.Sum64(), 36)
	if a.stale > staleAfter {
		said += "-stale"
	}
	return said
}

func readPulse(a *asker) (pulse, error) {
	var h api.MonitoringHealth
	if err := a.get("/api/monitoring/health", nil, &h); err != nil {
		return pulse{}, err
	}
	asOf := time.Now()
	if a.stale > staleAfter {
		asOf = asOf.Add(-a.stale)
	}
	return pulse{Pulse: pulseOf(a, h), AsOf: clock(asOf)}, nil
}

// beats writes the pulse to a stream, at once and with every beat. All streams have theirs at the same time, so that it is read once.
func (s *site) beats(v *visit, out *stream) {
	select {
	case <-out.begun:
	case <-v.Context().Done():
		return
	}
	for {
		// An error is not said: a page that hears nothing asks another node.
		if now, err := s.pulses.get(v, readPulse); err == nil {
			data, err := json.Marshal(now)
			if err != nil || out.say(fmt.Appendf(nil, "retry: 500\nevent: pulse\ndata: %s\n\n", data)) != nil {
				return
			}
		}
		next := time.NewTimer(time.Until(time.Now().Truncate(beat).Add(beat)))
		select {
		case <-next.C:
		case <-v.Context().Done():
			next.Stop()
			return
		}
	}
}

// stream is an answer that two write to, each whole messages.
type stream struct {
	http.ResponseWriter
	mu    sync.Mutex
	begun chan struct{} // closed when the API has begun to answer with events
}

// WriteHeader implements http.ResponseWriter.
func (w *stream) WriteHeader(status int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ResponseWriter.WriteHeader(status)
	if status == http.StatusOK {
		close(w.begun)
	}
}

// Write implements http.ResponseWriter.
func (w *stream) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher. What was not sent is an error of the next Write.
func (w *stream) Flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap gives http.ResponseController the connection.
func (w *stream) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// say sends a message.
func (w *stream) say(message []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	conn := http.NewResponseController(w.ResponseWriter)
	_ = conn.SetWriteDeadline(time.Now().Add(beatWithin)) // without deadlines the connection's end is the only one
	if _, err := w.ResponseWriter.Write(message); err != nil {
		return fmt.Errorf("write the pulse: %w", err)
	}
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("flush the pulse: %w", err)
	}
	return nil
}
