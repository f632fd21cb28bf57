package deploy

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/fsm"
)

// A step is pending in the API until its node reports. The CLI shows it as running.
func TestPendingStepIsShownAsRunning(t *testing.T) {
	want := [][]string{{"pulling_source", "n1", "1", "done", "3", "1.5s", "2 files"}, {"building", "n1", "2", "running", "3", "-", ""}}
	got := StepRows([]fsm.Step{{Phase: fsm.PhasePullingSource, Node: "n1", Attempt: 1, State: fsm.StepDone, Term: 3, StartedAt: 1000, FinishedAt: 2500, Message: "2 files"},
		{Phase: fsm.PhaseBuilding, Node: "n1", Attempt: 2, State: fsm.StepPending, Term: 3, StartedAt: 2500}})
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestOnDemandDeploymentsAreListed(t *testing.T) {
	d := fsm.Deployment{ID: "D1", Status: fsm.StatusSuperseded, WantedAt: fsm.Now() - 90*60_000}
	if got := (&deploymentsCmd{}).status(d); got != "superseded, on-demand" {
		t.Errorf("its status is %q", got)
	}
}
