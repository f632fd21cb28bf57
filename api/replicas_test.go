package api

import (
	"testing"

	"kontiki/fsm"
)

func TestOnlyReplicasThatServeAreCounted(t *testing.T) {
	for _, tt := range []struct {
		health    fsm.HealthStatus
		reachable bool
		want      string
		confirmed fsm.HealthStatus
	}{
		{fsm.HealthHealthy, true, "1 of 1", fsm.HealthHealthy},
		{fsm.HealthDegraded, true, "1 of 1", fsm.HealthDegraded},
		{fsm.HealthStarting, true, "0 of 1", fsm.HealthStarting},
		{fsm.HealthUnhealthy, true, "0 of 1", fsm.HealthUnhealthy},
		{fsm.HealthHealthy, false, "? of 1", fsm.HealthUnknown},
	} {
		var d fsm.Deployment
		d.Instances = []fsm.Instance{{Node: "n1", Status: tt.health}}
		got := CountReplicas(d, []Peer{{ID: "n1", State: fsm.NodeReady, Reachable: tt.reachable}})
		if got.String() != tt.want || got.Confirm(tt.health) != tt.confirmed {
			t.Errorf("%+v: %s, %s", tt, got, got.Confirm(tt.health))
		}
	}
}
