package monitor

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestJobAlerts(t *testing.T) {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	spec, ref := fsm.DefaultSpec(), fsm.JobRef{Project: "shop", Job: "report"}
	spec.Jobs = []fsm.JobSpec{{Name: "report", Command: []string{"report"}, Retries: 1}}
	l.DeployImage(t, "shop", "n1", spec)
	start := func() { l.Must(t, fsm.JobStart{JobRef: ref, ID: fsm.NewID()}) }
	finish := func(status fsm.JobRunStatus) {
		l.Must(t, fsm.JobReport{JobRef: ref, ID: l.State().Job("shop", "report").Unfinished().ID, Node: "n1", Status: status})
	}
	want := func(after, want string) {
		t.Helper()
		var kinds []string
		for _, a := range (View{State: l.State(), Now: l.State().LogTime + 2*jobStartLimit}).jobAlerts() {
			if kinds = append(kinds, a.Kind); a.Project != "shop" || !strings.Contains(a.Hint, "shop report") {
				t.Errorf("after %s: %+v", after, a)
			}
		}
		if got := strings.Join(kinds, " "); got != want {
			t.Errorf("after %s the alerts are %q, want %q", after, got, want)
		}
	}
	start()
	finish(fsm.JobFailed)
	want("a failure with a retry left", "")
	finish(fsm.JobUnknown)
	want("the last retry", "job_failed")
	l.Must(t, fsm.JobTrigger{JobRef: ref, ID: fsm.NewID(), To: 1, Missed: 1, MissedAt: 1})
	start()
	want("a missed run", "job_failed job_missed")
	finish(fsm.JobSucceeded)
	want("a success", "")
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	start()
	want("waiting for a node", "job_missed")
}
