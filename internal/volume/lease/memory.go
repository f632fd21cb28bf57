package lease

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// MemoryWatchdog runs the watchdog's logic in this process, on Go's clock and without a socket. Simulations use it as the watchdog
// of one machine, which outlives the Keeper. It is safe for concurrent use.
type MemoryWatchdog struct {
	Dir  string
	Kill func(containers []string) (killed int)

	mu      sync.Mutex
	host    *memoryHost // nil until the first start after a boot
	running *watchdog   // nil while it is stopped
	stop    context.CancelFunc
}

type memoryHost struct {
	boot   string
	booted time.Time
	kill   func([]string) int
}

func (h *memoryHost) now() (instant, error) { return instant{h.boot, time.Since(h.booted)}, nil }

// signal always kills, because only the shutdown of a watchdog's container counts processes.
func (h *memoryHost) signal(containers []string, _ bool) (int, error) { return h.kill(containers), nil }

// Start starts the watchdog, unless it is running.
func (m *MemoryWatchdog) Start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running != nil {
		return
	}
	if m.host == nil {
		m.host = &memoryHost{rand.Text(), time.Now(), m.Kill}
	}
	ctx, stop := context.WithCancel(context.Background())
	m.running, m.stop = &watchdog{dir: m.Dir, host: m.host, logger: slog.New(slog.DiscardHandler)}, stop
	m.running.grants.Store(&grants{})
	go every(ctx, checkInterval, m.running.enforce)
}

// Stop stops the watchdog. With powerOff, the machine's clock starts over, which expires all leases.
func (m *MemoryWatchdog) Stop(powerOff bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running != nil {
		m.stop()
	}
	if m.running = nil; powerOff {
		m.host = nil
	}
}

func (m *MemoryWatchdog) sync(context.Context, string) (instant, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == nil {
		return instant{}, errors.New("the watchdog is not running")
	}
	s := m.running.status()
	if s.Error != "" {
		return instant{}, errors.New(s.Error)
	}
	return s.Now, nil
}
