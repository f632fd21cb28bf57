package reconcile

import (
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	// forgetAfter is how long a part of an instance, such as its container or release, must stay healthy before its failures
	// are forgotten.
	forgetAfter = 10 * time.Minute
	// firstPause is the delay between the first and the second repair of a part. It doubles up to longestPause.
	firstPause   = time.Second
	longestPause = 5 * time.Minute
	// outagePause is the longest delay before a member of a replicated database that is not serving is started again.
	outagePause = 5 * time.Second
	// healthyFor is the minimum time that a part must stay healthy to reset its repair backoff.
	healthyFor = 30 * time.Second
	// crashLoopFailures is the number of recent failures at which an instance counts as being in a crash loop.
	crashLoopFailures = 5
)

// pause returns the delay before the next repair, based on the number of consecutive failures.
func (f Failures) pause() time.Duration {
	if f.Consecutive == 0 {
		return 0
	}
	return backoff.Exponential(firstPause, f.Consecutive, longestPause)
}

// resetAfter returns how long a part must stay healthy before its next failure counts as the first.
func (f Failures) resetAfter() time.Duration { return min(max(healthyFor, 4*f.pause()), forgetAfter) }

// record tracks the failures and repairs of an instance.
type record struct {
	parts   map[string]*part
	ordered time.Time // time of the last repair of any part
}

// part tracks the failures and repairs of one part of an instance, such as its container or its release.
type part struct {
	Failures
	last     time.Time // when the part was last unhealthy or under repair
	ordered  time.Time // time of the last repair
	startsBy time.Time // end of the start period after the last restart
	wrong    bool      // whether the latest report shows the part as unhealthy
}

// failed counts n failures of a part at time now.
func (f *record) failed(name string, n int, now time.Time) *part {
	if f.parts == nil {
		f.parts = map[string]*part{}
	}
	p := f.parts[name]
	if p == nil {
		p = &part{}
		f.parts[name] = p
	}
	p.expire(now)
	p.Count, p.Consecutive, p.last = p.Count+n, p.Consecutive+n, now
	return p
}

// repaired records a repair of a part, ordered at time now, and counts it as a failure.
func (f *record) repaired(name string, now time.Time) { f.failed(name, 1, now).ordered = now }

// recordUnhealthy records which part a node has just reported as unhealthy; name is "" if all parts are healthy.
func (f *record) recordUnhealthy(name string, now time.Time) {
	for of, p := range f.parts {
		if p.wrong = of == name; p.wrong {
			p.last = now
		}
	}
}

// expire forgets old failures.
func (p *part) expire(now time.Time) {
	healthy := now.Sub(p.last)
	if healthy > forgetAfter {
		p.Count = 0
	}
	if healthy > p.resetAfter() {
		p.Consecutive = 0
	}
}

// partOf returns the part of an instance that a repair fixes, or "" if the repair was not caused by a failure.
func partOf(kind fsm.RepairKind, object string) string {
	switch {
	case kind == fsm.RepairRestart:
		return fsm.ObjectContainer
	case kind != fsm.RepairPlace:
		return ""
	case object == fsm.ObjectDeep:
		return fsm.ObjectRelease
	}
	return object
}
