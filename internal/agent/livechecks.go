package agent

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"
)

// maxCheckAge is how long a check's result may wait for a request, and how long a container keeps its health while a
// check is running. It exceeds the delay with which the leader asks again for a container that was omitted.
const maxCheckAge = time.Minute

// liveChecks runs the health checks of live containers, at most one at a time for each. A check outlives the request
// that started it, so it gets its full timeout, and a later request receives its result.
type liveChecks struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu sync.Mutex
	of map[containerStart]*liveCheck // checks that are running, or whose result nobody has received
}

// containerStart identifies one start of a deployment's container.
type containerStart struct {
	deployment string
	started    time.Time
}

type liveCheck struct {
	began time.Time
	done  chan struct{} // closed once ended and err are set
	ended time.Time
	err   error
}

func newLiveChecks() *liveChecks {
	ctx, cancel := context.WithCancel(context.Background())
	return &liveChecks{ctx: ctx, cancel: cancel, of: map[containerStart]*liveCheck{}}
}

// await returns the result of the container's check, and starts one if there is none. It returns errCheckRunning if ctx
// is done first.
func (l *liveChecks) await(ctx context.Context, of containerStart, check func(context.Context) error) (began time.Time, err error) {
	c := l.start(of, check)
	if c == nil {
		return time.Now(), l.ctx.Err()
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		return c.began, errCheckRunning
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of[of] == c {
		delete(l.of, of)
	}
	return c.began, cmp.Or(l.ctx.Err(), c.err) // a canceled check says nothing about the container
}

// start returns the container's current check or a new one. It returns nil after stop.
func (l *liveChecks) start(of containerStart, check func(context.Context) error) *liveCheck {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return nil
	}
	maps.DeleteFunc(l.of, func(_ containerStart, c *liveCheck) bool {
		return !c.ended.IsZero() && time.Since(c.ended) > maxCheckAge
	})
	if c := l.of[of]; c != nil {
		return c
	}
	c := &liveCheck{began: time.Now(), done: make(chan struct{})}
	l.of[of] = c
	l.wg.Go(func() {
		err := check(l.ctx)
		l.mu.Lock()
		defer l.mu.Unlock()
		c.ended, c.err = time.Now(), err
		close(c.done)
	})
	return c
}

// stop cancels the running checks and waits for them.
func (l *liveChecks) stop() {
	l.mu.Lock()
	l.cancel()
	l.mu.Unlock()
	l.wg.Wait()
}
