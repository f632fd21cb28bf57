package mirror

import (
	"context"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"kontiki/internal/mirror/postgrestest"
)

func TestMain(m *testing.M) { os.Exit(postgrestest.Main(m)) }

// newMirror opens a mirror of the machine in a database.
func newMirror(t testing.TB, source Source, dsn string, change ...func(*Config)) *Mirror {
	t.Helper()
	cfg := Config{DSN: dsn, Node: "n1", Source: source, Interval: 10 * time.Millisecond, VerifyWithin: time.Hour, Rest: 200 * time.Millisecond,
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}
	if testing.Verbose() {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	for _, f := range change {
		f(&cfg)
	}
	m, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

// running runs the mirror as the leader of a term. stop cancels it and waits for it to return.
func running(t testing.TB, m *Mirror, term uint64) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.Run(ctx, term)
	}()
	stop = func() {
		cancel()
		<-done
	}
	t.Cleanup(stop)
	return stop
}

// until waits until the condition holds.
func until(t testing.TB, what string, so func() bool) {
	t.Helper()
	deadline := time.Now().Add(5 * time.Minute)
	for !so() {
		if time.Now().After(deadline) {
			t.Fatalf("it has not come to this: %s", what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// caught waits until the mirror has caught up with all committed entries.
func caught(t testing.TB, m *Mirror, source Source) {
	t.Helper()
	until(t, "the mirror has everything", func() bool {
		s := m.Status()
		return s.State == StateStreaming && s.Applied == source.State().Index && s.LagEntries == 0
	})
}

// often makes a mirror verify its contents continuously.
func often(c *Config) { c.VerifyWithin = 100 * time.Millisecond }
