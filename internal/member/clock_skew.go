package member

import (
	"context"
	"net/http"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/loop"
	"kontiki/internal/peer"
)

const (
	// clockInterval is how often a leader asks the other nodes for the time.
	clockInterval = 20 * time.Second
	// maxRoundTrip is the longest round trip that still gives a useful reading, because the Date header may be from any
	// moment within it.
	maxRoundTrip = 2 * time.Second
)

// Clocks tracks how far other nodes' clocks are ahead of this node's, using the Date header that every version sends.
// The zero value is ready to use.
type Clocks struct {
	mu       sync.Mutex
	readings map[string]reading
}

type reading struct {
	ahead time.Duration // rounded to a second
	at    time.Time
}

// Record records the Date header of a response, given the times of the request and the response.
func (c *Clocks) Record(node string, sent, received time.Time, header http.Header) {
	date, err := http.ParseTime(header.Get("Date"))
	took := received.Sub(sent)
	if err != nil || took > maxRoundTrip {
		return
	}
	date = date.Add(time.Second / 2) // the header truncates to a second, so add the mean error
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readings == nil {
		c.readings = map[string]reading{}
	}
	c.readings[node] = reading{date.Sub(sent.Add(took / 2)).Round(time.Second), received}
}

// Offsets returns the recently measured clock offsets, by node.
func (c *Clocks) Offsets() map[string]fsm.Millis {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[string]fsm.Millis{}
	for node, r := range c.readings {
		if time.Since(r.at) < 3*clockInterval {
			out[node] = fsm.Millis(r.ahead.Milliseconds())
		}
	}
	return out
}

// Poll sends a request to each other node periodically, until ctx is cancelled. peers must pass its responses to
// Record.
func (c *Clocks) Poll(ctx context.Context, self string, state func() *fsm.State, peers peer.Members) {
	for range loop.Every(ctx, clockInterval) {
		var wg sync.WaitGroup
		for node := range state().Nodes() {
			if node.ID != self {
				wg.Go(func() {
					_ = peers.Do(ctx, node.ID, peer.Call{Path: "/cluster/status", Within: peer.Timeout}, nil) // an unreachable node has no reading
				})
			}
		}
		wg.Wait()
	}
}
