package coalesce

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLateCallersShareTheNextCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		results := make(chan int)
		var callers sync.WaitGroup
		expect := func(want int) {
			callers.Go(func() {
				if got, err := g.Do(t.Context(), "a", func() (int, error) { return <-results, nil }); got != want || err != nil {
					t.Errorf("got %d, %v; want the result of call %d", got, err, want)
				}
			})
		}
		expect(1)
		synctest.Wait()
		for range 10 {
			expect(2)
		}
		synctest.Wait()
		if got, err := g.Do(t.Context(), "b", func() (int, error) { return 7, nil }); got != 7 || err != nil {
			t.Errorf("another key: got %d, %v", got, err)
		}
		results <- 1
		results <- 2
		callers.Wait()
		if len(g.next) > 0 {
			t.Errorf("%d idle keys are kept", len(g.next))
		}
	})
}

func TestCallersShareTheWaitForTheInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := Group[string, time.Duration]{Interval: time.Second}
		start := time.Now()
		expect := func(want time.Duration) {
			if got, err := g.Do(t.Context(), "", func() (time.Duration, error) { return time.Since(start), nil }); got != want || err != nil {
				t.Errorf("the call started after %s, %v; want %s", got, err, want)
			}
		}
		expect(0)
		time.AfterFunc(time.Second/2, func() { expect(time.Second) })
		expect(time.Second)
		time.Sleep(time.Minute)
		expect(time.Minute + time.Second)
	})
}

func TestCallOutlivesACanceledCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		finished := false
		_, err := g.Do(ctx, "", func() (int, error) {
			time.Sleep(time.Minute)
			finished = true
			return 1, nil
		})
		if g.Wait(); !errors.Is(err, context.DeadlineExceeded) || !finished {
			t.Errorf("got %v; the call finished: %t", err, finished)
		}
	})
}
