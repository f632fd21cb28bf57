package lease

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

const (
	checkInterval = 200 * time.Millisecond
	// reloadInterval matters only while two watchdogs run, because the node then notifies only one of them.
	reloadInterval = time.Second
	// StopGrace is how long a watchdog that is being stopped lets the containers shut down before it kills them. It covers the
	// grace period of an attached database. The leases are enforced meanwhile.
	StopGrace = 65 * time.Second
)

// Host is the machine that a watchdog guards.
type Host interface {
	Now() (Instant, error)
	// Signal finds the processes of the containers, kills them if kill is set, and returns their number.
	Signal(containers []string, kill bool) (int, error)
}

// Watchdog kills the containers whose lease has expired.
type Watchdog struct {
	dir    string
	host   Host
	logger *slog.Logger

	reading sync.Mutex // orders reads of the file; enforcement never waits for it, because the disk may hang
	intact  bool       // whether grants is from an intact file; guarded by reading
	grants  atomic.Pointer[grants]
	failure atomic.Pointer[error] // of the last enforcement
}

// RunWatchdog enforces the leases in dir until ctx is done. name distinguishes its socket from those of other versions. The
// process must run in a container with the host's PID namespace, and be allowed to kill any process.
func RunWatchdog(ctx context.Context, dir, name string, logger *slog.Logger) error {
	h, err := openHost()
	if err != nil {
		return err
	}
	return NewWatchdog(dir, h, logger).run(ctx, name)
}

// NewWatchdog returns a watchdog for the leases in dir. It knows none until Sync is called.
func NewWatchdog(dir string, h Host, logger *slog.Logger) *Watchdog {
	w := &Watchdog{dir: dir, host: h, logger: logger}
	w.grants.Store(&grants{})
	return w
}

// Enforce kills the containers whose lease has expired, until ctx is done.
func (w *Watchdog) Enforce(ctx context.Context) { every(ctx, checkInterval, w.enforce) }

func (w *Watchdog) run(ctx context.Context, name string) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	go w.Enforce(running)
	go every(running, reloadInterval, func() { _ = w.reload() }) // the node sees the error with its next request
	// Keep enforcing if the socket fails, for example on a full disk. The node then stops renewing.
	every(ctx, reloadInterval, func() {
		if err := w.serve(ctx, name+socketSuffix); err != nil {
			w.logger.Error("the failover watchdog cannot accept requests from the node", "error", err)
		}
	})
	return w.shutDown(running)
}

// every calls fn now and after each interval, until ctx is done.
func every(ctx context.Context, interval time.Duration, fn func()) {
	for ctx.Err() == nil {
		fn()
		select {
		case <-time.After(interval):
		case <-ctx.Done():
		}
	}
}

func (w *Watchdog) serve(ctx context.Context, socket string) error {
	d, err := os.Open(w.dir)
	if err != nil {
		return err
	}
	defer d.Close()
	path := filepath.Join(w.dir, socket)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l, err := net.Listen("unix", shortPath(d, socket))
	if err != nil {
		return err
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	if err := os.Chmod(path, 0o666); err != nil { // the directory restricts access
		return err
	}
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		_ = json.NewEncoder(conn).Encode(w.status()) // the node sees a failure as a missing response
		_ = conn.Close()
	}
}

// Sync reads the leases and returns the host's clock. It returns an error if the watchdog cannot enforce them.
func (w *Watchdog) Sync() (Instant, error) {
	now, err := w.host.Now()
	if err = errors.Join(err, w.reload()); err == nil {
		if last := w.failure.Load(); last != nil {
			err = *last
		}
	}
	return now, err
}

func (w *Watchdog) status() status {
	now, err := w.Sync()
	if err != nil {
		return status{Error: err.Error()}
	}
	return status{Now: now}
}

// reload reads the leases. If their file is damaged, the previous ones stay in effect. Without previous ones, all have expired.
func (w *Watchdog) reload() error {
	w.reading.Lock()
	defer w.reading.Unlock()
	all, intact, err := readGrants(w.dir)
	if !intact && len(*w.grants.Load()) > 0 && (w.intact || len(all) == 0) { // the data directory may be wiped, and the leader will fail over
		return cmp.Or(err, errors.New("failed to read the leases: their file was deleted or damaged"))
	}
	w.intact = intact
	w.grants.Store(&all)
	return err
}

// enforce kills the containers whose lease has expired. It does so on every call, because they may have been started again.
func (w *Watchdog) enforce() {
	now, failed := w.host.Now() // without a clock, every lease has expired
	var projects, containers []string
	for project, g := range *w.grants.Load() {
		if now.until(g.Expires) == 0 {
			projects, containers = append(projects, project), append(containers, g.Containers...)
		}
	}
	killed, err := w.host.Signal(containers, true)
	failed = errors.Join(failed, err)
	w.failure.Store(&failed)
	if killed > 0 {
		go w.logger.Warn("killed containers because their lease has expired", "projects", projects, "processes", killed) // the log may block while the engine is down
	}
}

// shutDown ensures that no container outlives the last watchdog. When the engine shuts down, it stops the containers too, so they
// get some time to exit cleanly.
func (w *Watchdog) shutDown(ctx context.Context) error {
	if _, err := syncAny(ctx, w.dir); err == nil {
		return nil // a newer version has taken over
	}
	_ = w.reload() // after an error, the previous leases are the best information
	var containers []string
	for _, g := range *w.grants.Load() {
		containers = append(containers, g.Containers...)
	}
	for deadline := time.Now().Add(StopGrace); time.Now().Before(deadline); time.Sleep(checkInterval) {
		if running, err := w.host.Signal(containers, false); running == 0 && err == nil {
			return nil
		}
	}
	if _, err := w.host.Signal(containers, true); err != nil {
		return fmt.Errorf("failed to kill the containers protected by the failover lease: %w", err)
	}
	return nil
}
