package logs

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAQuerySelectsServices(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	var live string
	for _, version := range []string{"1", "2"} {
		live = log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", version), fsmtest.Service("db", "1"))
	}
	for want, q := range map[string]Query{
		"#1 #2 db#1 web#1 web#2": {},
		"web#1 web#2":            {Service: "web"},
		"#2 db#1 web#2":          {Deployment: live},
		"db#1":                   {Deployment: live, Service: "db"},
		"web#2":                  {Deployment: fsm.ChildID(live, "web")},
	} {
		q.Project = "shop"
		var got []string
		for _, d := range selected(log.State(), q) {
			got = append(got, fmt.Sprintf("%s#%d", d.Service, d.Number))
		}
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("%+v selects %v, want %s", q, got, want)
		}
	}
}
