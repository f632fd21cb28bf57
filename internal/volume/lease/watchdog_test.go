package lease

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// newTestWatchdog returns a watchdog on a machine that runs container "a" with a valid lease.
func newTestWatchdog(t *testing.T, dir string) (*Watchdog, *machine) {
	m := &machine{t: t, boot: "first", booted: time.Now(), running: map[string]bool{"a": true}}
	if err := writeGrants(dir, grants{"db": {Instant{"first", time.Hour}, []string{"a"}}}); err != nil {
		t.Fatal(err)
	}
	w := &Watchdog{dir: dir, host: m, logger: slog.New(slog.DiscardHandler)}
	w.grants.Store(&grants{})
	return w, m
}

func TestTheLastWatchdogKillsContainersWhenItStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, m := newTestWatchdog(t, t.TempDir())
		go func() {
			if err := w.shutDown(t.Context()); err != nil {
				t.Error(err)
			}
		}()
		m.after(StopGrace-time.Second, "a")
		m.after(2 * time.Second)
	})
}

func TestAReplacedWatchdogLeavesContainersRunning(t *testing.T) {
	dir := t.TempDir()
	old, m := newTestWatchdog(t, dir)
	next, _ := newTestWatchdog(t, dir)
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error)
	go func() { served <- next.serve(ctx, "next"+socketSuffix) }()
	for Check(ctx, dir, "next") != nil {
		select {
		case err := <-served:
			t.Fatal(err)
		case <-time.After(time.Millisecond):
		}
	}
	if err := old.shutDown(ctx); err != nil || !m.running["a"] {
		t.Errorf("got %v, and the containers are %v", err, m.running)
	}
	cancel()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

func TestADamagedOrDeletedFileKeepsTheLeasesAndStopsRenewals(t *testing.T) {
	for _, damage := range []func(string) error{os.Remove, func(path string) error { return os.Truncate(path, 0) },
		func(path string) error { return os.WriteFile(path, []byte("{"), 0o600) }} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			w, m := newTestWatchdog(t, dir)
			if s := w.status(); s.Error != "" {
				t.Fatal(s.Error)
			}
			if err := damage(filepath.Join(dir, fileName)); err != nil {
				t.Fatal(err)
			}
			if s := w.status(); s.Error == "" {
				t.Errorf("the status is %+v", s)
			}
			m.after(time.Hour, "a")
			w.enforce()
			m.after(0)
		})
	}
}
