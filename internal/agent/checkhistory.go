package agent

import (
	"sync"
	"time"
)

// checkHistory records the recent health checks of each deployment's container. The zero value is ready to use.
type checkHistory struct {
	mu sync.Mutex
	of map[string]checkResults // keyed by deployment ID
}

// checkResults is the history of one deployment's container.
type checkResults struct {
	reported time.Time // the container's start, by the engine's clock
	started  time.Time // the same, by this process's monotonic clock
	passed   time.Time // when the last check that passed began
	failed   time.Time // when the first failure after that check and the start was recorded
}

// observeStart records the start time that the engine reports for a container, and returns it on the monotonic clock, so
// that a change of the system time does not affect the start period. A start in the future counts as now.
func (h *checkHistory) observeStart(deployment string, reported time.Time) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.of[deployment]
	if !r.reported.Equal(reported) {
		now := time.Now()
		r = checkResults{reported: reported, started: now.Add(-max(0, now.Sub(reported))), passed: r.passed}
		h.set(deployment, r)
	}
	return r.started
}

// pass records that a check passed.
func (h *checkHistory) pass(deployment string, began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.of[deployment]
	r.passed, r.failed = began, time.Time{}
	h.set(deployment, r)
}

// fail records that a check failed, and returns the time since the first of the consecutive failures.
func (h *checkHistory) fail(deployment string) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.of[deployment]
	if r.failed.IsZero() {
		r.failed = time.Now()
		h.set(deployment, r)
	}
	return time.Since(r.failed)
}

// passedSince reports whether a check that began at or after t has passed.
func (h *checkHistory) passedSince(deployment string, t time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	passed := h.of[deployment].passed
	return !passed.IsZero() && !passed.Before(t)
}

func (h *checkHistory) set(deployment string, r checkResults) {
	if _, known := h.of[deployment]; !known && (h.of == nil || len(h.of) >= maxCopied) {
		h.of = map[string]checkResults{}
	}
	h.of[deployment] = r
}
