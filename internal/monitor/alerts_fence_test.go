package monitor

import (
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

func TestANewLeaderKeepsTheAlertUntilItHasCheckedTheFormerNode(t *testing.T) {
	open := &fsm.Alert{Kind: api.AlertFormerNode, Object: "n2"}
	for state, want := range map[api.FormerState]struct{ alert, certain bool }{
		"": {}, api.FormerUnknown: {}, api.FormerAbsent: {false, true}, api.FormerUnwatched: {false, true}, api.FormerFenced: {true, true}, api.FormerUnfenced: {true, true},
	} {
		o := View{Leader: &api.LeaderStatus{}}
		if state != "" {
			o.Leader.Former = []api.FormerNode{{ID: "n2", State: state}}
		}
		if alerts, certain := o.fenceAlerts(), o.canResolve(open, time.Second); (len(alerts) == 1) != want.alert || certain != want.certain {
			t.Errorf("%q: alerts %+v, certain: %t", state, alerts, certain)
		}
	}
}
