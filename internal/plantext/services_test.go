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
	if got, want := Warnings(Changes(log.State(), image)), []string{"remove service db; its volumes are kept", "remove service web; its volumes are kept",
		"service db: unmount volume data from /data: its data stays on the node"}; !slices.Equal(got, want) {
		t.Errorf("an image in place of the services warns of %q", got)
	}

	id := fsm.NewID()
	log.Must(t, fsm.DeploymentRollback{ID: id, Project: "shop", Variables: true}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	changes := Changes(log.State(), log.State().Deployment(id))
	if len(Warnings(changes)) > 0 || !slices.ContainsFunc(changes, func(c api.PlanChange) bool { return c.Kind == api.ChangeService && c.Name == "db" }) {
		t.Errorf("applying variables must say that the database may stop first, without warnings: %+v", changes)
	}
}

func TestPlansDescribeJobChanges(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	job := fsmtest.Service("report", "1")
	job.OneShot, job.Spec.Jobs = true, []fsm.JobSpec{{Name: "report"}}
	job.Spec.Container.Compose = &fsm.Compose{Worker: true, Restart: fsm.RestartNo}
	first := log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "1"))
	live := log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "2"), job)
	id := fsm.NewID()
	log.Must(t, fsm.DeploymentRollback{ID: id, Project: "shop", Target: first})
	s, want := log.State(), []string{"remove job report"}
	if got := Warnings(Changes(s, s.Deployment(id))); !slices.Equal(got, want) {
		t.Errorf("a rollback warns of %q", got)
	}
	if got := Warnings(WithServices(s, nil, s.Deployment(live), []string{"web"})); !slices.Equal(got, want) {
		t.Errorf("a compose file without the job warns of %q", got)
	}

	var got []string
	for _, c := range Diff(fsm.Spec{Jobs: []fsm.JobSpec{{Name: "a"}, {Name: "b"}}}, fsm.Spec{Jobs: []fsm.JobSpec{{Name: "b", Retries: 1}, {Name: "c"}}}) {
		got = append(got, c.Message)
	}
	if !slices.Equal(got, []string{"add job c", "remove job a", "update job b"}) {
		t.Errorf("the changes are %q", got)
	}
}
