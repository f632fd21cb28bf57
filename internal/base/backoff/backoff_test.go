package backoff

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesDoubleUpToTheLongest(t *testing.T) {
	for try, want := range map[int]time.Duration{0: 1, 1: 1, 2: 2, 3: 4, 4: 8, 5: 10, 100: 10, math.MaxInt: 10} {
		if got := Exponential(time.Second, try, 10*time.Second); got != want*time.Second {
			t.Errorf("after try %d it is %s", try, got)
		}
	}
	if got := Exponential(math.MaxInt64, 3, time.Minute); got != time.Minute {
		t.Errorf("a long first pause gives %s", got)
	}
}

func TestForEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if err := For(t.Context(), time.Minute); err != nil || time.Since(began) != time.Minute {
			t.Errorf("it took %s: %v", time.Since(began), err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := For(ctx, time.Hour); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Minute+time.Second {
			t.Errorf("it took %s: %v", time.Since(began), err)
		}
	})
}

// For any valid setting, the delay neither overflows nor decreases.
func TestPausesNeverShrink(t *testing.T) {
	for _, first := range []time.Duration{time.Millisecond, 500 * time.Millisecond, time.Hour, 30 * 24 * time.Hour} {
		before := time.Duration(1)
		for attempt := 1; attempt <= 100; attempt++ {
			wait := Exponential(first, attempt, time.Minute)
			if wait < before || wait > time.Minute {
				t.Errorf("%s, attempt %d: %s after %s", first, attempt, wait, before)
			}
			before = wait
		}
	}
	if got := Exponential(500*time.Millisecond, 3, time.Minute); got != 2*time.Second {
		t.Errorf("the third attempt's is %s", got)
	}
}
