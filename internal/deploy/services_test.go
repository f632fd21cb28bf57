package deploy

import (
	"slices"
	"strings"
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

func TestARollbackWarnsThatArchivingEnds(t *testing.T) {
	for _, keepVariables := range []bool{false, true} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.PostgresServices("", "1", "1")...)
		log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.PostgresServices(fsm.PostgresArchived, "2", "2")...)
		id := fsm.NewID()
		log.Must(t, fsm.DeploymentRollback{ID: id, Project: "shop", KeepVariables: keepVariables, ConfirmStateful: true})
		if got := Warnings(Changes(log.State(), log.State().Deployment(id))); !slices.Contains(got, "stop archiving the WAL of service db: point-in-time recovery ends") {
			t.Errorf("the warnings are %q", got)
		}
	}
}

// The service is scaled while an earlier version has allowed overlap without a request.
func TestPlansSayWhenAScaledServiceIsReset(t *testing.T) {
	for _, rollback := range []bool{false, true} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
		services := func(version string, overlap bool) (all []fsm.Service) {
			for _, name := range []string{"web", "worker"} {
				s := fsmtest.Service(name, version)
				s.Spec.Container.Volumes, s.Spec.Container.Overlap = []fsm.Volume{{Name: "data", Path: "/data"}}, overlap
				all = append(all, s)
			}
			return all
		}
		start := func(id string) fsm.Body { return fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}} }
		first := log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), services("1", true)...)
		log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), services("2", true)...)
		scale, id := fsm.NewID(), fsm.NewID()
		log.Must(t, fsm.ProjectConfigure{ID: scale, Project: "shop", Services: []fsm.ServiceUpdate{{Name: "web", Replicas: new(fsm.Replicas(2))}}}, start(scale))
		log.FinishServices(t, scale)
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})

		next, want := fsm.DeploymentRollback{ID: id, Project: "shop", Variables: true}, "otherwise reset it to the file's replica count"
		if rollback {
			next, want = fsm.DeploymentRollback{ID: id, Project: "shop", Target: first, ConfirmStateful: true}, "reset service web (now 2 replicas)"
		}
		log.Must(t, next)
		if got := strings.Join(Warnings(Changes(log.State(), log.State().Deployment(id))), "\n"); !strings.Contains(got, want) {
			t.Errorf("the plan warns of %q, want %q", got, want)
		}
		log.Must(t, start(id))
		log.FinishServices(t, id, services("3", false)...)
		if got := log.State().ReplicasOf(log.State().Deployment(id), "web"); got != 1 {
			t.Errorf("rollback %t: web has %d replicas", rollback, got)
		}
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

func TestPlansDescribeSharedFolders(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	deploy := func(version, shared string) *fsm.Deployment {
		s := fsmtest.Service("web", version)
		s.Spec.Container.Compose = &fsm.Compose{Files: "sha256:" + strings.Repeat("0", 64), Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: "site", Target: "/out", Shared: shared}}}
		id := log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), s)
		return log.State().Deployment(id)
	}
	site := fsm.NewID()
	changed, unchanged := deploy("1", fsm.NewID()), deploy("2", site)
	deploy("3", site)
	for next, want := range map[*fsm.Deployment]string{
		changed:           "service web: the changes to the shared copy of site at /out are moved to the trash",
		unchanged:         "",
		{Project: "shop"}: "service web: if site has changed in the source, the changes to its shared copy at /out are moved to the trash",
	} {
		if got := strings.Join(Warnings(replacedFolders(log.State(), next, nil)), "\n"); got != want {
			t.Errorf("the plan warns of %q, want %q", got, want)
		}
	}
}

func TestARollbackWarnsOfADeletedVolume(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	db := fsmtest.Service("db", "1")
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), db, fsmtest.Service("web", "1"))
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "1"))
	for r := range log.State().PendingRepairs("n1") {
		log.Must(t, fsm.RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt})
	}
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	for _, deleted := range []bool{false, true} {
		if deleted {
			log.Must(t, fsm.VolumeDelete{Project: "shop", Name: "data"})
		}
		s := log.State()
		next, err := s.Redeployment(s.Project("shop"), fsm.DeploymentRollback{Automatic: true})
		if err != nil {
			t.Fatal(err)
		}
		if warnings := strings.Join(Warnings(Changes(s, next)), "\n"); strings.Contains(warnings, "without the earlier data of data") != deleted || (s.CheckAutomatic(next) != nil) != deleted {
			t.Errorf("deleted: %t; the warnings are %q, and an automatic rollback gets %v", deleted, warnings, s.CheckAutomatic(next))
		}
	}
}

func TestAnAutomaticRollbackDoesNotTakeAServicesVolume(t *testing.T) {
	for _, service := range []string{"web", "cache"} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
		with := fsmtest.Service(service, "2")
		with.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
		log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "1"), fsmtest.Service("worker", "1"))
		log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), with, fsmtest.Service("worker", "1"))
		s := log.State()
		next, err := s.Redeployment(s.Project("shop"), fsm.DeploymentRollback{Automatic: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.CheckAutomatic(next); (err != nil) != (service == "web") {
			t.Errorf("if %s has the new volume, an automatic rollback gets %v", service, err)
		}
	}
}

func TestAnAutomaticRollbackToAnotherShapeKeepsTheVolume(t *testing.T) {
	spec, web, db := fsm.DefaultSpec(), fsmtest.Service("web", "1", fsm.Route{}), fsmtest.Service("db", "1")
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	stateful := web
	stateful.Spec, db.Spec = spec, spec
	for name, tt := range map[string]struct {
		service fsm.Service
		other   []fsm.Service
		refused bool
	}{"to a container": {stateful, nil, true}, "to services": {web, nil, true}, "without a new database": {web, []fsm.Service{db}, false}} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
		log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
		log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), append(tt.other, tt.service)...)
		if name == "to services" {
			log.DeployImage(t, "shop", "n1", spec)
		}
		s := log.State()
		next, err := s.Redeployment(s.Project("shop"), fsm.DeploymentRollback{Automatic: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.CheckAutomatic(next); (err != nil) != tt.refused || err != nil && !strings.Contains(err.Error(), "without the data in data") {
			t.Errorf("%s: an automatic rollback gets %v", name, err)
		}
	}
}

func TestChangingTheReplicasOfAContainerWithAVolumeWarns(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "shop", "n1", spec)
	for replicas, want := range map[fsm.Replicas]bool{fsm.ReplicasAuto: false, 1: false, 2: true, fsm.ReplicasAll: true} {
		spec.Replicas = replicas
		if got := Warnings(Changes(log.State(), &fsm.Deployment{Project: "shop", Spec: spec})); slices.Contains(got, separateVolumes) != want {
			t.Errorf("with %d replicas, the warnings are %q", replicas, got)
		}
	}
}

func TestARollbackWarnsOfWhatItPublishesOrReverts(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	db, web := fsmtest.Service("db", "1"), fsmtest.Service("web", "1", fsm.Route{Path: "/api"}, fsm.Route{Path: "/admin"})
	db.Spec.Network = fsm.Network{Private: true, Ports: []fsm.PublishedPort{{Port: 5432, Target: 5432, Protocol: "tcp"}}}
	first := log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), db, web)
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("db", "2"), fsmtest.Service("web", "1", fsm.Route{Path: "/api"}))
	warnings := func() []string {
		next, err := log.State().Redeployment(log.State().Project("shop"), fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Target: first})
		if err != nil {
			t.Fatal(err)
		}
		return Warnings(Changes(log.State(), next))
	}
	if got := warnings(); !slices.Equal(got, []string{"service db: publish port 5432/tcp again", "service web: publish route */admin again"}) {
		t.Errorf("warnings %q", got)
	}

	id := fsm.NewID()
	log.Must(t, fsm.DeploymentRollback{ID: id, Project: "shop", Variables: true}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	if got := warnings(); len(got) != 3 || !strings.HasPrefix(got[2], "revert deployment #3") || !strings.Contains(got[2], "redeployment of #1") {
		t.Errorf("during a deployment: warnings %q", got)
	}
}
