package fsm

import (
	"testing"
)

func TestRestartCountSurvivesARecreatedContainer(t *testing.T) {
	m := docked(t)
	m.ok(ClusterLevel{Level: Level8})
	id := m.serve(ofImage(1, "blog"), "n1")
	run := ContainerRun{Container: "old", StartedAt: 1000, Restarts: 3}
	m.ok(HealthNote{Deployment: id, Status: HealthUnhealthy, Instances: []InstanceNote{{Node: "n1", Status: HealthUnhealthy, Restarts: 7, Run: run}}})
	r := m.order(RepairOrder{Repair: RepairRestart, Node: "n1", Project: "blog", Deployment: id, Reason: "unhealthy"})
	m.ok(RepairReport{ID: r, Node: "n1", Attempt: 1, Instance: Instance{Node: "n1", Container: "new"}})
	if got := m.deployment(id).Instances[0]; got.Container != "new" || got.Restarts != 7 || got.Run != run {
		t.Errorf("instance is %+v", got)
	}
}

func TestEndedAtDoesNotChangeWhenADeploymentIsReplaced(t *testing.T) {
	m := docked(t)
	id := m.serve(ofImage(1, "blog"), "n1")
	live := m.deployment(id).FinishedAt
	m.serve(ofImage(2, "blog"), "n1")
	if d := m.deployment(id); d.FinishedAt == live || d.EndedAt() != live {
		t.Errorf("live at %d; after its replacement FinishedAt is %d and EndedAt %d", live, d.FinishedAt, d.EndedAt())
	}
}
