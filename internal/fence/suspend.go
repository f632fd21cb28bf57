package fence

import (
	"context"
	"sync"

	"kontiki/internal/base/loop"
)

// Task runs while this node is the leader in a Raft term, until ctx is done.
type Task func(ctx context.Context, term uint64)

// Suspend runs the tasks until ctx is done, except while this node is fenced. A fence cancels their context, and they are started again
// when it is lifted.
func (s *Service) Suspend(ctx context.Context, term uint64, tasks ...Task) {
	for s.await(ctx, false); ctx.Err() == nil; s.await(ctx, false) {
		running, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		for _, task := range tasks {
			wg.Go(func() { task(running, term) })
		}
		s.await(ctx, true)
		cancel()
		wg.Wait()
	}
}

// await returns when the node is fenced or not, as specified, or when ctx is done.
func (s *Service) await(ctx context.Context, fenced bool) {
	changed := func() <-chan struct{} {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.changed
	}
	for range loop.Changes(ctx, changed) {
		if (s.Fence() != nil) == fenced {
			return
		}
	}
}
