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

// checkResults holds the times at which checks began.
type checkResults struct {
	passed time.Time // the last check that passed
	failed time.Time // the first check that failed after it
}

// pass records that a check passed.
func (h *checkHistory) pass(deployment string, began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.set(deployment, checkResults{passed: began})
}

// fail records that a check failed, and returns since when the checks have been failing. Failures from before the
// container's start do not count.
func (h *checkHistory) fail(deployment string, began, started time.Time) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.of[deployment]
	if r.failed.IsZero() || r.failed.Before(started) {
		r.failed = began
		h.set(deployment, r)
	}
	return r.failed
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
