package logs

import (
	"context"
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

func TestAServicesOutputMasksTheVariablesWithinItsOwn(t *testing.T) {
	log := fsmtest.NewReplicated(t, 1)
	spec, web := fsm.DefaultSpec(), fsmtest.Service("web", "1")
	spec.Env = map[string]fsm.Sealed{"PASSWORD": {Key: "k", Box: []byte("tr0ub4dor-and-3")}}
	web.Spec.Env = map[string]fsm.Sealed{"JAVA_OPTS": {Key: "k", Box: []byte("-Xmx1g -Dpassword=tr0ub4dor-and-3")}}
	id := log.DeployServices(t, "shop", "n1", spec, web, fsmtest.Service("proxy", "1"))
	var masked []string
	l := &Logs{cfg: Config{State: log.State,
		Mask: func(values []string) func(string) string { masked = values; return strings.Clone },
		Env: func(_ context.Context, sealed map[string]fsm.Sealed) (map[string]string, error) {
			env := map[string]string{}
			for name, value := range sealed {
				env[name] = string(value.Box)
			}
			return env, nil
		}}}
	for _, service := range []string{"web", "proxy"} { // the proxy has no variables
		masked = nil
		if _, err := l.maskFor(t.Context(), log.State().Deployment(fsm.ChildID(id, service))); err != nil || !slices.Contains(masked, "tr0ub4dor-and-3") {
			t.Errorf("the masked values of %s are %q: %v", service, masked, err)
		}
	}
	passwords := []string{"tr0ub4dor-and-3"}
	for _, next := range []string{"correct-horse-2", "battery-staple-3"} { // the proxy keeps running
		passwords, spec.Env = append(passwords, next), map[string]fsm.Sealed{"PASSWORD": {Key: "k", Box: []byte(next)}}
		log.DeployServices(t, "shop", "n1", spec, fsmtest.Service("web", next), fsmtest.Service("proxy", "1"))
		masked = nil
		_, err := l.maskFor(t.Context(), log.State().Deployment(fsm.ChildID(id, "proxy")))
		if err != nil || !slices.Equal(slices.Sorted(slices.Values(masked)), slices.Sorted(slices.Values(passwords))) {
			t.Errorf("the masked values are %q, want %q: %v", masked, passwords, err)
		}
	}
}
