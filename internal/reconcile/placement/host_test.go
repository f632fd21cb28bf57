package placement

import (
	"testing"
	"time"

	"kontiki/inventory"
)

func TestAnEngineRestartBetweenTwoReportsIsNoticed(t *testing.T) {
	var h Host
	now := time.Unix(0, 0)
	for i, step := range []struct {
		recoveries uint64
		unstable   bool
	}{{3, false}, {3, false}, {4, true}, {4, false}, {0, false}, {1, true}} { // 0 follows a restart of the node
		now = now.Add(time.Hour)
		if h = h.Next(inventory.Report{Recoveries: step.recoveries}, now, now); h.Unstable(now, time.Minute) != step.unstable {
			t.Errorf("report %d: unstable is %t", i, !step.unstable)
		}
	}
}
