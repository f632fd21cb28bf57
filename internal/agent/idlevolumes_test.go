package agent

import (
	"context"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAVolumeThatIsNotMountedIsChecked(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level8, fsm.Level9} {
		onStage(t, nil, func(s *stage) {
			s.must(fsm.ClusterLevel{Level: level})
			s.run(1, withVolume)
			pass(time.Minute)
			checks := s.disk.count("FindVolumes")
			if pass(idleCheckInterval); s.disk.count("FindVolumes") != checks {
				s.t.Error("a mounted volume was checked")
			}
			s.must(fsm.ProjectStop{Project: "shop"})
			pass(time.Minute)
			index := s.f.State().Index
			if pass(idleCheckInterval); s.f.State().Index != index {
				s.t.Error("an unchanged volume was reported")
			}

			original := s.disk.volumes
			s.disk.set(func() { s.disk.volumes = nil })
			s.disk.failing("FindVolumes", 1, errs.New(errs.DockerError, "the engine fails"))
			pass(idleCheckInterval)
			s.wantMissing(false)
			pass(idleCheckInterval)
			s.wantMissing(true)
			s.disk.set(func() { s.disk.volumes = original })
			pass(idleCheckInterval)
			s.wantMissing(false)
		})
	}
}

func TestAnIdleVolumeIsReportedMissingOnlyIfThatIsCertain(t *testing.T) {
	identify := fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", ID: "first"}}}
	next := fsm.NewID()
	deploying := []fsm.Body{fsm.DeploymentRollback{ID: next, Project: "shop"}, fsm.DeploymentStart{ID: next, Builder: "n1", Targets: []string{"n1"}}}
	for name, tt := range map[string]struct {
		before, during []fsm.Body
		missing        bool
	}{
		"kept for a rollback":           {before: []fsm.Body{identify}, missing: true},
		"never seen":                    {},
		"during a deployment":           {before: append([]fsm.Body{identify}, deploying...)},
		"a deployment starts meanwhile": {before: []fsm.Body{identify}, during: deploying},
		"the record changes meanwhile":  {during: []fsm.Body{identify}},
		"deleted meanwhile":             {before: []fsm.Body{identify}, during: []fsm.Body{fsm.ProjectDelete{Name: "shop"}}},
	} {
		t.Run(name, func(t *testing.T) {
			log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
			log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
			spec := fsm.DefaultSpec()
			withVolume(&spec)
			log.DeployImage(t, "shop", "n1", spec)
			log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
			log.Must(t, tt.before...)
			index := log.State().Index
			a := New(Config{Node: "n1", Replica: log.FSM, Proposer: log, Apps: Apps{FindVolumes: func(context.Context, string, []string) ([]fsm.FoundVolume, error) {
				log.Must(t, tt.during...)
				index = log.State().Index
				return []fsm.FoundVolume{{Name: "data"}}, nil
			}}})
			if err := a.checkIdleVolumes(t.Context(), "shop"); err != nil {
				t.Fatal(err)
			}
			if s := log.State(); (s.Index != index) != tt.missing || tt.missing && s.Project("shop").Volumes[0].Missing == "" {
				t.Errorf("the records are %+v", s.Volumes(s.Project("shop")))
			}
		})
	}
}

func TestTheIdleVolumesIncludeAJobsButNotAFormerReplicas(t *testing.T) {
	log, spec := fsmtest.NewReplicated(t, 2), fsm.DefaultSpec()
	withVolume(&spec)
	two := spec
	two.Replicas, two.Container.Overlap = 2, true
	log.DeployReplicas(t, "shop", two, "n1", "n2")
	log.DeployImage(t, "shop", "n1", spec)
	log.Must(t, fsm.ProjectStop{Project: "shop"})
	for r := range log.State().PendingRepairs("n1") {
		log.Must(t, fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
	}
	log.DeployServices(t, "tasks", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "1"), fsmtest.Job("dump", "dumps"))
	log.Must(t, log.StartRun(t, "tasks", "dump"))
	for _, project := range []string{"shop", "tasks"} {
		for node, want := range map[string]int{"n1": 1, "n2": 0} {
			if got := New(Config{Node: node, Replica: log.FSM}).idleRecords(log.State(), project); len(got) != want {
				t.Errorf("%s on %s: %+v", project, node, got)
			}
		}
	}
}
