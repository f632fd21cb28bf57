package reconcile

import (
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

func TestOutagesChangeOnlyTheHealth(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	id := log.State().Project("shop").Active
	for _, c := range []struct {
		requests, service string
		status            fsm.HealthStatus
		reason            string
	}{
		{"", "cannot reach db", fsm.HealthDegraded, "n1: cannot reach db"},
		{"status 500", "cannot reach db", fsm.HealthUnhealthy, "requests are failing: status 500; cannot reach db"},
		{"status 500", "", fsm.HealthUnhealthy, "requests are failing: status 500"},
		{"", "", fsm.HealthHealthy, ""},
	} {
		h := inventory.Holding{Project: "shop", Deployment: id, Release: true, Current: true, Webroot: true, Server: true, FailingRequests: c.requests, UnreachableService: c.service}
		// The second pass has no report, like the first pass of a new leader.
		for _, reports := range []map[string]inventory.Report{{"n1": {Holdings: []inventory.Holding{h}}}, nil} {
			for _, b := range Plan(log.State(), Observation{Silent: map[string]time.Duration{"n1": 0}, Inventories: reports}) {
				if _, ok := b.(fsm.HealthNote); !ok {
					t.Errorf("the leader orders %+v", b)
				}
				log.Must(t, b)
			}
			if got := log.State().Project("shop").Health; got.Status != c.status || got.Reason != c.reason {
				t.Errorf("the health is %+v, want %s (%s)", got, c.status, c.reason)
			}
			if i := log.State().Deployment(id).Instances[0]; !i.Status.Serving() {
				t.Errorf("the replica gets no traffic: %+v", i)
			}
		}
	}
}
