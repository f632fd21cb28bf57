package node

import (
	"context"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/coalesce"
)

const (
	barrierInterval = 20 * time.Millisecond // minimum interval between requests to the leader
	barrierTimeout  = time.Second           // timeout for one request, including catching up
)

// readBarrier lets a request that did not find an object locally wait until this node has caught up, because the object may
// just have been created through another node. Any client can trigger the barrier at any rate, so concurrent callers share
// one rate-limited request to the leader.
type readBarrier struct {
	catchUp func(ctx context.Context) error
	calls   coalesce.Group[struct{}, struct{}]
}

func newReadBarrier(catchUp func(ctx context.Context) error) *readBarrier {
	b := &readBarrier{catchUp: catchUp}
	b.calls.Interval = barrierInterval
	return b
}

// wait returns once everything committed before the call has been applied locally. It fails if the commit index cannot
// be obtained.
func (r *readBarrier) wait(ctx context.Context) error {
	_, err := r.calls.Do(ctx, struct{}{}, func() (struct{}, error) {
		ctx, cancel := context.WithTimeout(context.Background(), barrierTimeout)
		defer cancel()
		return struct{}{}, r.catchUp(ctx)
	})
	return err
}

// Renew returns once this node has applied everything that was committed before the call. It fails at once if there is
// no leader.
func (n *Node) Renew(ctx context.Context) error {
	if leader, _, _ := n.cluster.Leader(); leader == "" {
		return errs.New(errs.NoLeader, "node %q has no contact with a leader", n.ID())
	}
	return n.readBarrier.wait(ctx)
}
