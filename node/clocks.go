package node

import (
	"context"
	"net/http"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/peer"
)

const (
	// clockEvery is how often a leader asks the other nodes for the time.
	clockEvery = 20 * time.Second
	// clockHurry is the longest round trip that still gives a useful reading, because the Date header may be from any
	// moment within it.
	clockHurry = 2 * time.Second
)

// clocks tracks how far other nodes' clocks are ahead of this node's, using the Date header that every version sends.
// The zero value is ready to use.
type clocks struct {
	mu sync.Mutex
	by map[string]reading
}

type reading struct {
	ahead time.Duration // rounded to a second
	at    time.Time
}

// note records the Date header of a response, given the times of the request and the response.
func (c *clocks) note(node string, asked, answered time.Time, header http.Header) {
	date, err := http.ParseTime(header.Get("Date"))
	took := answered.Sub(asked)
	if err != nil || took > clockHurry {
		return
	}
	date = date.Add(time.Second / 2) // the header truncates to a second, so add the mean error
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.by == nil {
		c.by = map[string]reading{}
	}
	c.by[node] = reading{date.Sub(asked.Add(took / 2)).Round(time.Second), answered}
}

// ahead returns the recently measured clock offsets, by node.
func (c *clocks) ahead() map[string]fsm.Millis {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[string]fsm.Millis{}
	for node, r := range c.by {
		if time.Since(r.at) < 3*clockEvery {
			out[node] = fsm.Millis(r.ahead.Milliseconds())
		}
	}
	return out
}

// compareClocks polls the other nodes periodically to measure their clocks, until ctx is cancelled.
func (n *Node) compareClocks(ctx context.Context) {
	tick := time.NewTicker(clockEvery)
	defer tick.Stop()
	for {
		var wg sync.WaitGroup
		for node := range n.fsm.State().Nodes() {
			if node.ID != n.ID() {
				wg.Go(func() {
					_ = n.askPeer(ctx, node.ID, peer.Call{Path: "/cluster/status", Within: peer.Timeout}, nil) // an unreachable node has no reading
				})
			}
		}
		wg.Wait()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
