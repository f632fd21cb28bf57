package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Each caller gets the result of a request sent after it arrived, and concurrent callers share that request.
func TestReadBarrierCoalescesRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int32
		answer := make(chan error)
		r := newReadBarrier(func(context.Context) error { asked.Add(1); return <-answer })
		first := make(chan error, 1)
		go func() { first <- r.wait(t.Context()) }()
		synctest.Wait()
		var late sync.WaitGroup
		for range 1000 {
			late.Go(func() {
				if err := r.wait(t.Context()); err == nil {
					t.Error("it has the answer to an earlier question")
				}
			})
		}
		synctest.Wait()
		answer <- nil
		if err := <-first; err != nil {
			t.Error(err)
		}
		answer <- errors.New("no leader")
		late.Wait()
		if n := asked.Load(); n != 2 {
			t.Errorf("the leader was asked %d times", n)
		}
	})
}

// Requests to the leader are rate-limited.
func TestReadBarrierIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		r := newReadBarrier(func(context.Context) error { asked++; return nil })
		began := time.Now()
		for time.Since(began) < time.Minute {
			if err := r.wait(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if most := int(time.Minute/barrierInterval) + 1; asked > most || asked < 2 {
			t.Errorf("the leader was asked %d times in a minute, over %d", asked, most)
		}
	})
}

// A caller that cancels does not affect the others, and a request to an unresponsive leader times out.
func TestReadBarrierTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReadBarrier(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
		gone, leave := context.WithCancel(t.Context())
		left := make(chan error, 1)
		go func() { left <- r.wait(gone) }()
		synctest.Wait()
		leave()
		if err := <-left; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		if err := r.wait(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}
