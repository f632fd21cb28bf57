package reconcile

import (
	"context"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Timeouts for inventory requests. A deep poll reads all content at a limited rate.
const (
	pollTimeout = 15 * time.Second
	deepTimeout = time.Hour
)

// lane is the purpose of a poll. Each node has at most one poll in flight per lane, so that a poll of single projects
// does not wait for a full poll.
type lane string

const (
	laneFull  lane = "full"
	lanePoll  lane = "look"
	laneDeep  lane = "deep"
	laneAgain lane = "again" // a repeated full poll of one node
)

// pollResult is the result of a poll.
type pollResult struct {
	node   string
	lane   lane
	report inventory.Report
	err    error
	sentAt time.Time
	index  uint64 // of the state at that time
}

// pollKey identifies a poll in flight.
type pollKey struct {
	node string
	lane lane
}

// poller polls nodes in the background, so that an unresponsive node delays neither a pass nor the other nodes'
// responses. Only the loop's goroutine may use it.
type poller struct {
	cfg     *Config
	results chan pollResult
	busy    map[pollKey]bool
	due     map[string]bool // nodes that need another full poll after their current poll ends
	wg      sync.WaitGroup
}

func newPoller(cfg *Config) poller {
	return poller{cfg: cfg, results: make(chan pollResult), busy: map[pollKey]bool{}, due: map[string]bool{}}
}

// begin starts a full poll of every reachable node and returns their IDs.
func (v *poller) begin(ctx context.Context, s *fsm.State) (asked []string) {
	for n := range s.Nodes() {
		if polled(s, n) && v.cfg.Inventory != nil {
			asked = append(asked, n.ID)
			if !v.poll(ctx, n.ID, laneFull, inventory.Query{}) {
				v.due[n.ID] = true
			}
		}
	}
	return asked
}

// poll starts a poll. It returns false if the node already has a poll in flight in that lane.
func (v *poller) poll(ctx context.Context, node string, l lane, q inventory.Query) bool {
	id := pollKey{node, l}
	if v.cfg.Inventory == nil || v.busy[id] {
		return false
	}
	v.busy[id] = true
	limit := pollTimeout
	if l == laneDeep {
		limit = deepTimeout
	}
	asked, index := time.Now(), v.cfg.Replica.State().Index
	v.wg.Go(func() {
		asking, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		r, err := v.cfg.Inventory(asking, node, q)
		select {
		case v.results <- pollResult{node, l, r, err, asked, index}:
		case <-ctx.Done():
		}
	})
	return true
}

// ended records a finished poll, and starts another poll if one was requested in the meantime.
func (v *poller) ended(ctx context.Context, a pollResult) {
	delete(v.busy, pollKey{a.node, a.lane})
	if a.err != nil && ctx.Err() == nil {
		v.cfg.Logger.Debug("failed to get the list of containers and files from a node", "peer", a.node, "lane", a.lane, "error", a.err)
	}
	if a.lane == laneFull && v.due[a.node] {
		delete(v.due, a.node)
		v.poll(ctx, a.node, laneFull, inventory.Query{})
	}
}

// pollAll polls all reachable nodes concurrently and waits for their responses.
func pollAll(ctx context.Context, cfg *Config, s *fsm.State) (reports map[string]inventory.Report, silent map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	reports, silent = map[string]inventory.Report{}, map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for n := range s.Nodes() {
		if n.State != fsm.NodeReady || cfg.Inventory == nil {
			silent[n.ID] = "the node is " + string(n.State)
			continue
		}
		wg.Go(func() {
			r, err := cfg.Inventory(ctx, n.ID, inventory.Query{})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent[n.ID] = err.Error()
				return
			}
			reports[n.ID] = r
		})
	}
	wg.Wait()
	return reports, silent
}
