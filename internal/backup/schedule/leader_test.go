package schedule

import (
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
)

func TestLaterAttemptsMayStallForLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for attempt, limit := range map[uint64]time.Duration{1: 15 * time.Minute, 3: time.Hour, 100: 8 * time.Hour} {
			w, b := watch{}, &fsm.Backup{ID: "b", Attempt: attempt}
			w.stalled(b)
			time.Sleep(limit - time.Second)
			early := w.stalled(b)
			if time.Sleep(time.Second); early || !w.stalled(b) {
				t.Errorf("attempt %d does not stall after %s", attempt, limit)
			}
		}
	})
}
