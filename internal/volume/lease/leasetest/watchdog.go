// Package leasetest runs the failover watchdog without a container.
package leasetest

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"time"

	"kontiki/internal/volume/lease"
)

// Watchdog runs the watchdog's logic in this process, on Go's clock and without a socket. Simulations use it as the watchdog
// of one machine, which outlives the Keeper. It is safe for concurrent use.
type Watchdog struct {
	Dir  string
	Kill func(containers []string) (killed int)

	mu      sync.Mutex
	host    *memoryHost     // nil until the first start after a boot
	running *lease.Watchdog // nil while it is stopped
	stop    context.CancelFunc
}

type memoryHost struct {
	boot   string
	booted time.Time
	kill   func([]string) int
}

func (h *memoryHost) Now() (lease.Instant, error) {
	return lease.Instant{Boot: h.boot, Uptime: time.Since(h.booted)}, nil
}

// Signal always kills, because only the shutdown of a watchdog's container counts processes.
func (h *memoryHost) Signal(containers []string, _ bool) (int, error) { return h.kill(containers), nil }

// Start starts the watchdog, unless it is running.
func (m *Watchdog) Start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running != nil {
		return
	}
	if m.host == nil {
		m.host = &memoryHost{rand.Text(), time.Now(), m.Kill}
	}
	ctx, stop := context.WithCancel(context.Background())
	m.running, m.stop = lease.NewWatchdog(m.Dir, m.host, slog.New(slog.DiscardHandler)), stop
	go m.running.Enforce(ctx)
}

// Stop stops the watchdog. With powerOff, the machine's clock starts over, which expires all leases.
func (m *Watchdog) Stop(powerOff bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running != nil {
		m.stop()
	}
	if m.running = nil; powerOff {
		m.host = nil
	}
}

// Sync is the function for lease.Config.Sync.
func (m *Watchdog) Sync(context.Context, string) (lease.Instant, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == nil {
		return lease.Instant{}, errors.New("the watchdog is not running")
	}
	return m.running.Sync()
}
