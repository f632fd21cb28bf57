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
	// clockHurry is how soon an answer has to come to say anything of a clock: its date is of a moment between question and answer.
	clockHurry = 2 * time.Second
)

// clocks is by how much the other nodes' clocks are ahead of this one's, by the dates of their answers. Every version gives those.
// The zero value is ready.
type clocks struct {
	mu sync.Mutex
	by map[string]reading
}

type reading struct {
	ahead time.Duration // to the second
	at    time.Time
}

// note takes the date of a node's answer, which came between two moments.
func (c *clocks) note(node string, asked, answered time.Time, header http.Header) {
	date, err := http.ParseTime(header.Get("Date"))
	took := answered.Sub(asked)
	if err != nil || took > clockHurry {
		return
	}
	date = date.Add(time.Second / 2) // what is left out of it is between nothing and a second
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.by == nil {
		c.by = map[string]reading{}
	}
	c.by[node] = reading{date.Sub(asked.Add(took / 2)).Round(time.Second), answered}
}

// ahead gives the clocks that were read lately, by node.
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

// compareClocks has the other nodes tell the time, now and then, until ctx ends.
func (n *Node) compareClocks(ctx context.Context) {
	tick := time.NewTicker(clockEvery)
	defer tick.Stop()
	for {
		var wg sync.WaitGroup
		for node := range n.fsm.State().Nodes() {
			if node.ID != n.ID() {
				wg.Go(func() {
					_ = n.askPeer(ctx, node.ID, peer.Call{Path: "/cluster/status", Within: shortly}, nil) // of one that does not answer the clock is not known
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
