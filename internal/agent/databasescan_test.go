package agent

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

func TestDatabaseScansBackOff(t *testing.T) {
	var files []string
	var failure error
	s := NewDatabaseScanner(func(context.Context, string) ([]string, error) { return files, failure }, slog.New(slog.DiscardHandler))
	start := time.Unix(1e9, 0)
	c := &inventory.Container{ID: "c", State: "running", StartedAt: fsm.TimeOf(start)}
	check := func(uptime time.Duration, scans int, want string) {
		t.Helper()
		s.Lookup(c, start.Add(uptime))
		queued := len(s.queue)
		if queued > 0 {
			s.scan(t.Context(), <-s.queue)
		}
		if got := s.Lookup(c, start.Add(uptime)); got != want || queued != scans {
			t.Errorf("after %s: %d scans found %q, want %d and %q", uptime, queued, got, scans, want)
		}
	}
	files = []string{"/app/a\n.db"}
	check(time.Second, 0, "")
	check(time.Minute, 1, `/app/a\n.db`)
	check(2*time.Minute, 0, `/app/a\n.db`)
	files, failure = nil, errors.New("timeout")
	check(3*time.Minute, 1, `/app/a\n.db`)
	failure = nil
	check(48*time.Hour, 1, "")
	check(54*time.Hour, 1, "")
}
