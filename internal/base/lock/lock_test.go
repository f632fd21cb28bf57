package lock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func take(t *testing.T, release func(), err error) func() {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	return release
}

// refused reports whether a lock is currently unavailable.
func refused(t *testing.T, lock func(context.Context, string, *Semaphore) (func(), error), key string, r *Semaphore) bool {
	t.Helper()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	release, err := lock(ended, key, r)
	if err == nil {
		release()
		return false
	}
	return errors.Is(err, context.Canceled)
}

func TestSharedLockBlocksExclusiveLock(t *testing.T) {
	var l Locks
	one, err := l.Shared(t.Context(), "blog", nil)
	one = take(t, one, err)
	two, err := l.Shared(t.Context(), "blog", nil)
	two = take(t, two, err)
	if !refused(t, l.Exclusive, "blog", nil) || refused(t, l.Exclusive, "shop", nil) {
		t.Error("in the same key only")
	}
	one()
	if !refused(t, l.Exclusive, "blog", nil) {
		t.Error("one still shares it")
	}
	two()
	alone, err := l.Exclusive(t.Context(), "blog", nil)
	alone = take(t, alone, err)
	if !refused(t, l.Exclusive, "blog", nil) || !refused(t, l.Shared, "blog", nil) {
		t.Error("who is alone keeps everybody out")
	}
	if alone(); l.Held() != 0 {
		t.Errorf("%d locks are left", l.Held())
	}
}

func TestSlotAndLockAreAcquiredTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Locks
		r := l.Semaphore(1)
		first, err := l.Exclusive(t.Context(), "blog", nil)
		first = take(t, first, err)
		waits := make(chan func())
		go func() {
			release, _ := l.Exclusive(t.Context(), "blog", r)
			waits <- release
		}()
		synctest.Wait()
		r.Do(t.Context(), func() {}) // a caller that waits for the lock holds no slot
		first()
		release := <-waits
		if !refused(t, l.Exclusive, "shop", r) {
			t.Error("its place is free")
		}
		if err := r.Yield(func() error {
			if refused(t, l.Exclusive, "shop", r) {
				t.Error("the place is kept aside")
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
		release()
	})
}

func TestNoWaiterIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Locks
		r := l.Semaphore(3)
		var done sync.WaitGroup
		var inside [4]atomic.Int32
		for i := range 200 {
			done.Go(func() {
				key, lock := i%4, l.Shared
				if i%7 == 0 {
					lock = l.Exclusive
				}
				release, err := lock(t.Context(), fmt.Sprint(key), r)
				if err != nil {
					t.Error(err)
					return
				}
				defer release()
				if n := inside[key].Add(1); i%7 == 0 && n != 1 || n > 3 {
					t.Errorf("%d hold key %d", n, key)
				}
				time.Sleep(time.Second)
				inside[key].Add(-1)
			})
		}
		done.Wait()
		if l.Held() != 0 || r.free != 3 {
			t.Errorf("%d locks and %d places are left", l.Held(), r.free)
		}
	})
}
