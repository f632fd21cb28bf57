package monitor

import (
	"testing"

	"kontiki/api"
)

func TestFrequentLeaderChangesRaiseAnAlert(t *testing.T) {
	for changes, want := range map[int]int{0: 0, flapThreshold - 1: 0, flapThreshold: 1} {
		l := newLog(t)
		o := View{State: l.State(), Group: api.ClusterStatus{Leader: "n1"}, Leader: &api.LeaderStatus{Leader: "n1"}, Changes: changes}
		found := 0
		for _, a := range o.Alerts() {
			if a.Kind == "leadership_flaps" && a.Hint != "" && a.Severity == api.SeverityWarning {
				found++
			}
		}
		if found != want {
			t.Errorf("%d changes: %d alerts", changes, found)
		}
	}
}
