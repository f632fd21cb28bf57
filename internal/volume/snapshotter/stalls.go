package snapshotter

import (
	"context"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// stallAfter is how long a failed download must have taken for its source to count as stalled. A quick failure delays nothing.
// The source is then avoided for copyRetry, and no longer, because a late copy can exceed a project's max_loss.
const stallAfter = 10 * time.Second

// stalls records the sources of snapshot files that have stalled. The zero value is ready to use.
type stalls struct {
	mu       sync.Mutex
	bySource map[string]stall
}

type stall struct {
	err     error
	until   time.Time
	stateAt fsm.Time // of the source's node
}

func stateAt(s *fsm.State, source string) fsm.Time {
	if n := s.Node(source); n != nil {
		return n.StateAt
	}
	return 0
}

// check returns the last error of a source that should be avoided, or nil. A node whose state has changed since is tried again.
func (x *stalls) check(s *fsm.State, source string) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if last := x.bySource[source]; time.Now().Before(last.until) && last.stateAt == stateAt(s, source) {
		return last.err
	}
	return nil
}

// watch calls download, and records whether the source has stalled.
func (x *stalls) watch(ctx context.Context, s *fsm.State, source string, download func() error) error {
	start := time.Now()
	err := download()
	x.mu.Lock()
	defer x.mu.Unlock()
	switch code := errs.CodeOf(err); {
	case err == nil:
		delete(x.bySource, source)
	case ctx.Err() == nil && time.Since(start) >= stallAfter && code != errs.NotFound && code != errs.Digest && code != errs.DiskFull:
		if x.bySource == nil {
			x.bySource = map[string]stall{}
		}
		avoid := copyRetry
		if source == sourceS3 { // its retries take minutes, during which the copies from other nodes wait
			avoid = max(avoid, min(4*time.Since(start), 15*time.Minute))
		}
		x.bySource[source] = stall{err, time.Now().Add(avoid), stateAt(s, source)}
	}
	return err
}
