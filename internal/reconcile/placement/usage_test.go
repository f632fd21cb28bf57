package placement

import (
	"maps"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

func TestReportedUsageIsPassedOnForDeploymentsThatMayHaveServices(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"}, fsm.Node{ID: "n2", ClusterAddr: "n2:1"})
	usage := fsm.NodeUsage{Memory: 40, CPU: 10}
	of := func(source fsm.SourceType) map[string]fsm.NodeUsage {
		hosts := map[string]Host{"n1": Host{}.Next(inventory.Report{Usage: &usage}, time.Time{}, time.Time{})}
		return New(log.State(), hosts).Usage(&fsm.Deployment{Source: fsm.Source{Type: source}})
	}
	if got := of(fsm.SourceGit); got != nil {
		t.Errorf("below level 8: %v", got)
	}
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	if got := of(fsm.SourceGit); !maps.Equal(got, map[string]fsm.NodeUsage{"n1": usage}) || of(fsm.SourceImage) != nil {
		t.Errorf("a repository gets %v, and an image %v", got, of(fsm.SourceImage))
	}
}
