package agent

import (
	"testing"
	"time"

	"kontiki/fsm"
)

// A request that takes longer than stop_grace completes on its container, even though another deployment is live by
// then.
func TestAContainerThatWasReplacedFinishesItsRequests(t *testing.T) {
	for _, c := range []struct {
		name      string
		busy, end time.Duration
	}{
		{"it ends", 2 * time.Minute, 2*time.Minute + time.Second},
		{"it ends never", 24 * time.Hour, fsm.DefaultSpec().DrainsFor() + time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.run(1)
				s.disk.set(func() { s.disk.busy = map[string]time.Time{id(1): time.Now().Add(c.busy)} })
				s.queueElsewhere(2)
				pass(time.Minute) // the switch has ordered the container to be retired
				s.wantRunning(1)
				pass(c.end - time.Minute)
				s.wantRunning()
				if n := count(s.f.State().PendingRepairs("n1")); n != 0 {
					t.Errorf("%d repairs are open", n)
				}
			})
		})
	}
}

func count[T any](seq func(yield func(*T) bool)) (n int) {
	for range seq {
		n++
	}
	return n
}
