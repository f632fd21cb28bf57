// Package watchdog provides an idle timeout for long operations.
package watchdog

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"kontiki/internal/base/iofunc"
)

// Watchdog cancels an operation that stops making progress. Transfers and builds use it instead of a fixed timeout.
type Watchdog struct {
	limit   time.Duration
	timer   *time.Timer
	cancel  context.CancelFunc
	expired atomic.Bool
}

// New returns a context that is canceled if Reset is not called within the limit. The caller must call Stop.
func New(ctx context.Context, limit time.Duration) (context.Context, *Watchdog) {
	ctx, cancel := context.WithCancel(ctx)
	w := &Watchdog{limit: limit, cancel: cancel}
	w.timer = time.AfterFunc(limit, func() {
		w.expired.Store(true)
		cancel()
	})
	return ctx, w
}

// Reset records progress.
func (w *Watchdog) Reset() {
	if !w.expired.Load() {
		w.timer.Reset(w.limit)
	}
}

// Pause suspends the watchdog until the next Reset.
func (w *Watchdog) Pause() { w.timer.Stop() }

// Stop stops the watchdog and cancels its context.
func (w *Watchdog) Stop() {
	w.timer.Stop()
	w.cancel()
}

// Expired reports whether the context was canceled for lack of progress.
func (w *Watchdog) Expired() bool { return w.expired.Load() }

// Reader returns a reader that resets the watchdog on every read.
func (w *Watchdog) Reader(r io.Reader) io.Reader {
	return iofunc.AfterRead(r, func(int64) { w.Reset() })
}
