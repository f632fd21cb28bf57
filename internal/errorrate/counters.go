// Package errorrate compares the share of 5xx responses of a new deployment with that of its predecessor, and rolls it back if
// it is clearly worse. Each node counts the responses of its own ingress in memory, and the leader adds them up.
//
// Counters and Watcher are safe for concurrent use.
package errorrate

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"kontiki/fsm"
)

// Counts are a number of responses, and how many of them had a 5xx status.
type Counts struct {
	Responses uint64 `json:"responses"`
	Errors    uint64 `json:"errors"`
}

const (
	minResponses = 100  // of the new deployment
	minIncrease  = 0.05 // between the two rates, after allowing for chance
	confidence   = 3    // standard deviations
)

// Rate returns the share of errors.
func (c Counts) Rate() float64 { return float64(c.Errors) / float64(max(c.Responses, 1)) }

// bounds returns the Wilson score interval of the rate. Without responses it is 0 to 1.
func (c Counts) bounds() (low, high float64) {
	const z2 = confidence * confidence
	n, errors := float64(c.Responses), float64(c.Errors)
	center, spread := (errors+z2/2.0)/(n+z2), confidence*math.Sqrt(errors*(1-c.Rate())+z2/4.0)/(n+z2)
	return center - spread, center + spread
}

// WorseThan reports whether c has so many more errors than before that chance does not explain it.
func (c Counts) WorseThan(before Counts) bool {
	low, _ := c.bounds()
	_, high := before.bounds()
	return c.Responses >= minResponses && low > high+minIncrease
}

// inconclusive reports whether c may be worse than before, but there are too few responses to tell.
func (c Counts) inconclusive(before Counts) bool {
	return c.Responses < minResponses || before.Responses < minResponses && c.Rate() > minIncrease
}

// Counter counts the responses of one release.
type Counter struct {
	release           string
	responses, errors atomic.Uint64
}

// Add counts a response.
func (c *Counter) Add(status int) {
	c.responses.Add(1)
	if status >= 500 {
		c.errors.Add(1)
	}
}

// releaseOf returns the ID of the deployment that last changed the code or settings of d, so that a restart continues the count.
func releaseOf(d *fsm.Deployment) string { return cmp.Or(d.Base, d.ID) }

// Counters holds a node's counters of the last two releases of each project that got requests. The zero value is ready to use.
type Counters struct {
	mu        sync.Mutex
	byProject map[string][]*Counter // newest first
}

// Of returns the counter of a live deployment.
func (c *Counters) Of(s *fsm.State, live *fsm.Deployment) *Counter {
	c.mu.Lock()
	defer c.mu.Unlock()
	known, release := c.byProject[live.Project], releaseOf(live)
	if i := slices.IndexFunc(known, func(x *Counter) bool { return x.release == release }); i >= 0 {
		return known[i]
	}
	if c.byProject == nil {
		c.byProject = map[string][]*Counter{}
	}
	if n := len(c.byProject); known == nil && n&(n-1) == 0 { // each time the map has doubled
		maps.DeleteFunc(c.byProject, func(project string, _ []*Counter) bool { return s.Project(project) == nil })
	}
	counter := &Counter{release: release}
	c.byProject[live.Project] = append([]*Counter{counter}, known[:min(len(known), 1)]...)
	return counter
}

// Report returns a project's counts by release.
func (c *Counters) Report(project string) map[string]Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[string]Counts{}
	for _, x := range c.byProject[project] {
		errors := x.errors.Load() // first, so that it never exceeds the responses
		out[x.release] = Counts{Responses: x.responses.Load(), Errors: errors}
	}
	return out
}
