package plantext

import (
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestPlansDescribeServiceChanges(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	db := fsmtest.Service("db", "1")
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), db, fsmtest.Service("web", "1"))

	image := &fsm.Deployment{Project: "shop", Source: fsm.Source{Type: fsm.SourceImage}, Spec: fsm.DefaultSpec()}
	if got, want := Warnings(Changes(log.State(), image)), []string{"remove service db; its volumes are kept", "remove service web; its volumes are kept"}; !slices.Equal(got, want) {
		t.Errorf("an image in place of the services warns of %q", got)
	}

	id := fsm.NewID()
	log.Must(t, fsm.DeploymentRollback{ID: id, Project: "shop", Variables: true}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	changes := Changes(log.State(), log.State().Deployment(id))
	if len(Warnings(changes)) > 0 || !slices.ContainsFunc(changes, func(c api.PlanChange) bool { return c.Kind == api.ChangeService && c.Name == "db" }) {
		t.Errorf("applying variables must say that the database may stop first, without warnings: %+v", changes)
	}
}
