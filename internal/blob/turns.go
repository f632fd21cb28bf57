package blob

import (
	"context"
	"sync"
	"time"
)

const (
	// maxTurns limits how many nodes fetch large blobs from this one at a time, which leaves processor time, disk and bandwidth
	// for Raft.
	maxTurns = 2
	// maxTurn is how long a transfer counts toward that limit, because its receiver may be frozen, and a long
	// transfer must not hold up other deployments.
	maxTurn = 10 * time.Second
)

// turns limits the transfers from this node.
type turns struct {
	slots chan struct{}

	mu    sync.Mutex
	named map[string]context.CancelFunc // ends a turn, by the name that its receiver chose
}

func newTurns() *turns {
	return &turns{slots: make(chan struct{}, maxTurns), named: map[string]context.CancelFunc{}}
}

// await waits for a turn, or until ctx is done. The caller calls sent after the transfer. That ends a turn without a name. One with a
// name lasts until the receiver has stored the content and calls end: socket buffers can hold a whole blob.
func (t *turns) await(ctx context.Context, name string) (sent func()) {
	select {
	case t.slots <- struct{}{}:
	case <-ctx.Done():
		return func() {}
	}
	turn, end := context.WithTimeout(context.Background(), maxTurn)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.named[name] = end
	context.AfterFunc(turn, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.named, name)
		<-t.slots
	})
	if name == "" {
		return end
	}
	return func() {}
}

// end ends the turn with that name, if it still lasts.
func (t *turns) end(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if end := t.named[name]; end != nil {
		end()
	}
}
