package project

import (
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestPSShowsFinishedReplicas(t *testing.T) {
	for reason, want := range map[string]string{"": "healthy", fsm.ReasonFinished: "finished"} {
		if row := replicaRow(api.Replica{Node: "n1", Health: fsm.HealthHealthy, Reason: reason}); !slices.Contains(row, want) {
			t.Errorf("the row is %q, want the health %s", row, want)
		}
	}
}
