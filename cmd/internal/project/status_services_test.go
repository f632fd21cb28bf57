package project

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestTheStateOfAServiceIsShown(t *testing.T) {
	healthy := fsm.Condition{Status: fsm.HealthHealthy}
	on := func(node string) []fsm.Instance { return []fsm.Instance{{Node: node, Condition: healthy}} }
	nodes := []api.Peer{{ID: "n1", Engine: fsm.EngineDocker, Reachable: true}, {ID: "n2", Engine: fsm.EngineDocker}}
	for want, s := range map[[2]string]fsm.ServiceStatus{
		{"waiting", "for db to be healthy"}:              {Status: fsm.StatusRunning, WaitingFor: "db to be healthy"},
		{"building", ""}:                                 {Status: fsm.StatusRunning, Phase: fsm.PhaseBuilding},
		{"stopped", "waiting for the container to exit"}: {Status: fsm.StatusActive, Health: fsm.Condition{Status: fsm.HealthStopped}, Instances: on("n1")},
		{"completed", ""}:                                {Status: fsm.StatusCompleted, OneShot: true},
		{"healthy", "redis:7"}:                           {Status: fsm.StatusActive, Health: healthy, Instances: on("n1"), Image: "redis:7"},
		{"unknown", "the node is unreachable"}:           {Status: fsm.StatusActive, Health: healthy, Instances: on("n2")},
	} {
		if status, details := serviceState(s, nodes); [2]string{status, details} != want {
			t.Errorf("%+v is shown as %q, %q, want %q", s, status, details, want)
		}
	}
}

func TestStatusMarksTheLostNodeOfAService(t *testing.T) {
	nodes := []api.Peer{{ID: "n1", State: fsm.NodeReady}, {ID: "n2", State: fsm.NodeLost}}
	for node, want := range map[string]string{"n1": "n1", "n2": "n2 (lost)", "n3": "n3"} {
		if got := instanceNode(fsm.Instance{Node: node}, nodes); got != want {
			t.Errorf("%s is shown as %q, want %q", node, got, want)
		}
	}
}

func TestStatusShowsTLSPassthrough(t *testing.T) {
	var out strings.Builder
	d := fsm.Deployment{
		Services: []fsm.ServiceStatus{{Name: "proxy", Status: fsm.StatusCompleted, Routes: []fsm.Route{{}},
			Passthrough: []fsm.PassthroughRoute{{Host: "a.example.org"}, {Host: "b.example.org", Blocked: "the project has access rules"}}}}}
	if err := printServices(&cli.App{Out: &out}, d, nil); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"*/ tls://a.example.org tls://b.example.org", "  TLS passthrough for b.example.org is off: the project has access rules"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &out)
		}
	}
}

func TestStatusSaysWhereAStoppedProjectMayStillRun(t *testing.T) {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	l.Must(t, fsm.ProjectStop{Project: "shop"})
	for _, want := range []string{"may still be running on n1", "kontiki start shop"} {
		p := l.State().Project("shop")
		if got := fmt.Sprint(projectStatus{Project: api.Project{Project: *p}, Active: l.State().ActiveOf(p)}.rows(nil)); !strings.Contains(got, want) {
			t.Errorf("%q is missing in %s", want, got)
		}
		for r := range l.State().PendingRepairs("n1") {
			l.Must(t, fsm.RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt})
		}
	}
}
