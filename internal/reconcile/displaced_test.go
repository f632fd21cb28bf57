package reconcile

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/network"
)

// healthWithout commits and returns the health of the live service db, given the nodes on which none of its containers is running.
func healthWithout(t *testing.T, r *fsmtest.Replicated, nodes ...string) fsm.HealthStatus {
	t.Helper()
	live := r.Workload("db").ID
	o := Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}, Interrupted: map[InstanceID]bool{}}
	for _, node := range nodes {
		o.Interrupted[InstanceID{node, live}] = true
	}
	for _, b := range Plan(r.State(), o) {
		if note, ok := b.(fsm.HealthNote); ok {
			r.Must(t, note)
		}
	}
	return r.State().Deployment(live).Health.Status
}

func copiesDatabase(w *fsm.Deployment, _ fsm.StepReport) bool {
	return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
}

func TestADisplacedServiceWithoutVolumesIsNotHealthyWhileItIsDown(t *testing.T) {
	r, first := fsmtest.NewReplicated(t, 1), fsmtest.PostgresServices("", "1", "1")
	first[1].Spec.Container.Volumes = nil
	r.Deploy(first)
	r.Advance(r.Create(), fsmtest.PostgresServices("", "1", "2"), copiesDatabase)
	if up, down := healthWithout(t, r), healthWithout(t, r, "n1"); up != fsm.HealthHealthy || down != fsm.HealthStarting {
		t.Errorf("the service is %s while it runs, and %s while it does not", up, down)
	}
}

func TestAStandbyThatIsDownDuringAnUpdateIsNotHealthy(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	r.Must(t, fsm.HealthNote{Deployment: r.Workload("db").ID, Status: fsm.HealthHealthy,
		Instances: []fsm.InstanceNote{{Node: "n2", Status: fsm.HealthHealthy}, {Node: "n3", Status: fsm.HealthHealthy}}})
	r.Advance(r.Create(), fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), copiesDatabase)
	want := func(status fsm.HealthStatus, down ...string) {
		t.Helper()
		if got := healthWithout(t, r, down...); got != status {
			t.Errorf("without %v the database is %s, want %s", down, got, status)
		}
	}
	want(fsm.HealthDegraded, "n3")
	want(fsm.HealthUnhealthy, "n2", "n3")
	want(fsm.HealthHealthy)

	// The primary keeps waiting while the new container fails on n2.
	_, next := r.State().GroupWorkloads(r.Group())
	r.Must(t, fsm.NetworkAttach{Node: "n2", Deployment: next.ID})
	want(fsm.HealthDegraded, "n2", "n3")
	if order := r.State().UpdateOrder(next); len(order) != 3 || order[0] != "n2" {
		t.Errorf("the order is %v", order)
	}
}

func TestAServiceIsHealthyWhileItsReplacementStandsIn(t *testing.T) {
	services := func(input string, port int) []fsm.Service {
		all := fsmtest.PostgresServices("", input, input)
		if port != 0 {
			all[1].Spec.Network.Ports = []fsm.PublishedPort{{Port: port, Target: 5432, Protocol: fsm.TCP}}
		}
		return all
	}
	for name, c := range map[string]struct {
		live, next int
		want       fsm.HealthStatus
	}{
		"no port":        {0, 0, fsm.HealthHealthy},
		"a kept port":    {5432, 5432, fsm.HealthHealthy},
		"a changed port": {5432, 5433, fsm.HealthStarting},
	} {
		r := fsmtest.NewReplicated(t, 1)
		r.Deploy(services("1", c.live))
		next := r.ReplaceDatabase(services("2", c.next))
		if down, up := healthWithout(t, r, "n1"), healthWithout(t, r); up != c.want || down != fsm.HealthStarting {
			t.Errorf("%s: the service is %s while its replacement runs, and %s while it does not", name, up, down)
		}
		if c.next == 0 {
			continue
		}
		plan, endpoints := network.PlanFor(r.State(), "n1"), r.State().Network().Nodes["n1"].Endpoints
		var want []netip.Addr
		for _, e := range endpoints {
			if e.Deployment == next.ID {
				want = append(want, plan.Pool.Addr(e.Offset))
			}
		}
		if len(want) != 1 || len(plan.Ports) != 1 || plan.Ports[0].Port != c.next || !slices.Equal(plan.Ports[0].Backends, want) {
			t.Errorf("%s: the ports are %+v, want port %d with the backends %v", name, plan.Ports, c.next, want)
		}
	}
}

func TestAServiceIsNotHealthyWhileItRestartsAfterAFailedDeployment(t *testing.T) {
	for replaced, want := range map[bool]fsm.HealthStatus{true: fsm.HealthStarting, false: fsm.HealthHealthy} {
		r := fsmtest.NewReplicated(t, 1)
		r.Deploy(fsmtest.PostgresServices("", "1", "1"))
		var id string
		if next := fsmtest.PostgresServices("", "2", "2"); replaced {
			db := r.ReplaceDatabase(next)
			id = r.State().Owner(db).ID
		} else { // the old container may still run, for example while the node fetches the image
			id = r.Create()
			r.Advance(id, next, copiesDatabase)
		}
		before := healthWithout(t, r)
		r.Must(t, fsm.DeploymentCancel{ID: id})
		if after := healthWithout(t, r); before != fsm.HealthHealthy || after != want {
			t.Errorf("replaced: %t: the service is %s before the cancellation, and %s after it; want %s", replaced, before, after, want)
		}
	}
}

func TestAnInferredStatusIsFollowedByAPoll(t *testing.T) {
	for reason, polls := range map[string]bool{reasonRestarting + "#2 did not go live": true, "the container is starting": false} {
		r := fsmtest.NewReplicated(t, 1)
		r.Deploy(fsmtest.PostgresServices("", "1", "1"))
		note := fsm.HealthNote{Deployment: r.Workload("db").ID, Status: fsm.HealthStarting, Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthStarting, Reason: reason}}}
		r.Must(t, note)
		var schedule pollSchedule
		schedule.recordHealth(note, r.Workload("db").ModifyIndex)
		if schedule.pollChanged(r.Workload("db"), time.Now()); (len(schedule.at) > 0) != polls {
			t.Errorf("%s: the polls are %v", reason, schedule.at)
		}
	}
}
