package api

import (
	"maps"
	"testing"

	"kontiki/fsm"
)

// After a rollback, applying variables reads the project file of the rollback's target again.
func TestRebuildKeepsTheSchedule(t *testing.T) {
	d := &fsm.Deployment{Spec: fsm.DefaultSpec()}
	d.Spec.Snapshots.Every, d.Spec.Failover.MaxLoss = 60_000, 300_000
	d.SetBy = fsm.SetBy{"snapshots.every": fsm.SetByFile, "failover.max_loss": fsm.SetByFile}
	file := Spec{Snapshots: &fsm.SnapshotPolicy{}}
	if spec, _ := (Spec{}).OverFile(file, d); spec.Snapshots.Enabled() || spec.Failover.Enabled() {
		t.Errorf("a new deployment has %+v and %+v", spec.Snapshots, spec.Failover)
	}
	d.Rebuilds = fsm.NewID()
	if spec, setBy := (Spec{}).OverFile(file, d); spec.Snapshots != d.Spec.Snapshots || spec.Failover != d.Spec.Failover || !maps.Equal(setBy, d.SetBy) {
		t.Errorf("a rebuild has %+v and %+v, set by %v", spec.Snapshots, spec.Failover, setBy)
	}
}

func TestRebuildDoesNotRestoreRevokedAccess(t *testing.T) {
	d := &fsm.Deployment{Spec: fsm.DefaultSpec()}
	d.Rebuilds, d.SetBy, d.Spec.Edge.Access.Networks = fsm.NewID(), fsm.SetBy{"access.networks": fsm.SetByFile}, []string{"10.0.0.0/8"}
	file := Spec{Edge: &EdgeSpec{Access: &fsm.Access{Networks: []string{"10.0.0.0/8", "192.0.2.0/24"}}}}
	if spec, _ := (Spec{}).OverFile(file, d); len(spec.Edge.Access.Networks) != 1 {
		t.Errorf("a rebuild allows %v", spec.Edge.Access.Networks)
	}
}
