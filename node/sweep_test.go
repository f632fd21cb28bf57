package node

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestSweepsRepeatAndAreRetriedSoonerAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*sweepInterval)
		defer cancel()
		n, start := &Node{cfg: Config{Logger: slog.New(slog.DiscardHandler)}}, time.Now()
		var times []time.Duration
		n.sweepContainers(ctx, "test", func(context.Context) error {
			if times = append(times, time.Since(start)); len(times) == 1 {
				return io.ErrUnexpectedEOF
			}
			return nil
		})
		if len(times) != 3 || times[0] != 0 || times[1] > time.Minute || times[2]-times[1] != sweepInterval {
			t.Errorf("the sweeps ran after %v", times)
		}
	})
}
