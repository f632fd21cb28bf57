package loop

import (
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPasses(t *testing.T) {
	const s = time.Second
	var changed chan struct{}
	watch := func() <-chan struct{} { changed = make(chan struct{}); return changed }
	pace := func(ctx context.Context, interval time.Duration) iter.Seq[*Pace] {
		return Pace{Interval: interval, MinDelay: s, Changed: watch}.Passes(ctx)
	}
	for _, c := range []struct {
		name   string
		passes func(context.Context, time.Duration) iter.Seq[*Pace]
		first  func(*Pace) // what the first pass does
		want   []time.Duration
	}{
		{"every", Every, func(*Pace) {}, []time.Duration{0, 10 * s, 20 * s}},
		{"after every", AfterEvery, func(*Pace) {}, []time.Duration{10 * s, 20 * s}},
		{"a slow pass", Every, func(*Pace) { time.Sleep(12 * s) }, []time.Duration{0, 12 * s, 22 * s}},
		{"a change during a pass", pace, func(*Pace) { close(changed) }, []time.Duration{0, s, 11 * s, 21 * s}},
		{"a pass sets the next", pace, func(p *Pace) { p.Interval = 3 * s }, []time.Duration{0, 3 * s, 13 * s, 23 * s}},
		{"woken", pace, func(p *Pace) { p.Wake = closedAfter(2 * s) }, []time.Duration{0, 2 * s, 12 * s, 22 * s}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 25*s)
			defer cancel()
			var got []time.Duration
			began := time.Now()
			for p := range c.passes(ctx, 10*s) {
				if got = append(got, time.Since(began)); len(got) == 1 {
					c.first(p)
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: passes at %v, want %v", c.name, got, c.want)
			}
		})
	}
}

func closedAfter(d time.Duration) <-chan struct{} {
	c := make(chan struct{})
	time.AfterFunc(d, func() { close(c) })
	return c
}

func TestAwaitReturnsOnChangeOrTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var changes atomic.Int32
		changed := func() <-chan struct{} { // one change per second
			c := make(chan struct{})
			time.AfterFunc(time.Second, func() { changes.Add(1); close(c) })
			return c
		}
		start := time.Now()
		Await(t.Context(), time.Hour, changed, func() bool { return changes.Load() == 3 })
		if took := time.Since(start); took != 3*time.Second {
			t.Errorf("returned after %s, want the third change", took)
		}
		start = time.Now()
		Await(t.Context(), time.Minute, func() <-chan struct{} { return nil }, func() bool { return false })
		if took := time.Since(start); took != time.Minute {
			t.Errorf("returned after %s, want the timeout", took)
		}
	})
}
