package groups

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

// pollInterval is how often the leader refreshes the status that alerts and metrics use.
const pollInterval = 2 * time.Second

// Poller keeps the status of all live groups, so that readers need not wait for their nodes. The zero value is ready to use.
type Poller struct {
	latest atomic.Pointer[[]api.Replication]
}

// Run polls the groups' members through link until ctx is done.
func (p *Poller) Run(ctx context.Context, link *Link) {
	defer p.latest.Store(nil)
	for range loop.Every(ctx, pollInterval) {
		s := link.Replica.State()
		var live []*fsm.DatabaseGroup
		for g := range s.DatabaseGroups() {
			if w, _ := s.GroupWorkloads(g); w != nil && w.Live() {
				live = append(live, g)
			}
		}
		all := make([]api.Replication, len(live))
		var wg sync.WaitGroup
		for i, g := range live {
			wg.Go(func() { all[i] = link.Status(ctx, s, g) })
		}
		wg.Wait()
		p.latest.Store(&all)
	}
}

// Latest returns the result of the last poll, or nil if Run is not running. The caller must not modify it.
func (p *Poller) Latest() []api.Replication {
	if all := p.latest.Load(); all != nil {
		return *all
	}
	return nil
}
