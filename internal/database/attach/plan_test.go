package attach_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/database/attach"
	"kontiki/internal/deploy"
)

func (s shop) planRollback(b fsm.DeploymentRollback) []api.PlanChange {
	s.t.Helper()
	d, err := s.State().Redeployment(s.State().Project("shop"), b)
	if err != nil {
		s.t.Fatal(err)
	}
	return deploy.Redeployment(d).Changes(s.State())
}

func TestPlanKeepsTheServicesThatAPreviewOmits(t *testing.T) {
	for _, procfile := range []bool{false, true} {
		s, web, worker := newShop(t), service("web"), service("worker")
		web.Spec.Build.Auto, worker.Spec.Build.Auto, worker.ZeroReplicas = procfile, procfile, !procfile
		s.deploy(web, worker)
		preview := s.createCommand(fsm.DefaultSpec())
		preview.Preview = true
		s.apply(preview, preview.ID, web)
		if got := deploy.Warnings(s.planRollback(fsm.DeploymentRollback{Target: preview.ID})); len(got) > 0 {
			t.Errorf("Procfile %t: the warnings are %q", procfile, got)
		}
	}
}

func TestPlanOfARebuildListsTheRemovedServices(t *testing.T) {
	s, web, files := newShop(t), service("web"), service("files")
	web.Spec.Container.Volumes, files.Spec.Container.Volumes = []fsm.Volume{{Name: "web", Path: "/data"}}, []fsm.Volume{{Name: "files", Path: "/data"}}
	first, preview := s.deploy(web), s.createCommand(fsm.DefaultSpec())
	preview.Preview = true
	s.apply(preview, preview.ID, web)
	s.add(attach.Options{})
	s.deploy(web, files)
	const removal = "remove service files; its volumes are kept"
	for _, tt := range []struct {
		rollback fsm.DeploymentRollback
		want     []string
	}{
		{fsm.DeploymentRollback{Target: first.ID, KeepVariables: true}, []string{removal, "service files: unmount volume files from /data: its data stays on the node"}},
		{fsm.DeploymentRollback{Target: preview.ID}, []string{removal}},
		{fsm.DeploymentRollback{Variables: true}, nil},
	} {
		if got := deploy.Warnings(s.planRollback(tt.rollback)); !slices.Equal(got, tt.want) {
			t.Errorf("%+v: the warnings are %q, want %q", tt.rollback, got, tt.want)
		}
	}
}

// follower returns a service that is restarted whenever web is replaced.
func follower(env ...string) fsm.Service {
	s := service("proxy", env...)
	s.DependsOn = []fsm.Dependency{{Service: "web", Condition: fsm.ServiceHealthy, Restart: true}}
	return s
}

func TestPlanOfARollbackListsTheReplacedServices(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(shop) (target *fsm.Deployment)
		want   []string
	}{
		"a changed dependency": {func(s shop) *fsm.Deployment {
			target, web := s.live(), service("web")
			web.Input = "changed"
			s.deploy(web, follower(), service("worker"))
			return target
		}, []string{"proxy", "web"}},
		"an added database": {func(s shop) *fsm.Deployment {
			target := s.live()
			s.add(attach.Options{})
			return target
		}, nil},
		"a removed database": {func(s shop) *fsm.Deployment {
			s.add(attach.Options{})
			target := s.live()
			s.remove("")
			return target
		}, []string{"proxy", "web", "worker"}},
	} {
		s := newShop(t)
		s.deploy(service("web"), follower(), service("worker"))
		b := fsm.DeploymentRollback{Target: tt.change(s).ID}
		var planned, replaced []string
		for _, c := range s.planRollback(b) {
			if c.Kind == api.ChangeService {
				planned = append(planned, c.Name)
			}
		}
		d := s.rollback(b)
		for _, m := range d.Members {
			if d.Replaces(m) {
				replaced = append(replaced, m.Name)
			}
		}
		if !slices.Equal(planned, tt.want) || !slices.Equal(replaced, tt.want) {
			t.Errorf("after %s, the plan lists %q and the rollback replaces %q, want %q", name, planned, replaced, tt.want)
		}
	}
}

func TestPlanOfAnAddListsDowntimeAndDependentServices(t *testing.T) {
	s, web := newShop(t), service("web")
	web.Spec.Container.Compose = &fsm.Compose{Files: "sha256:" + strings.Repeat("0", 64), Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: "site", Target: "/out"}}}
	s.deploy(web, follower("DATABASE_URL", "own"))
	requireChanges(t, s.planAdd(attach.Options{})[1:4], "service proxy sets its own", "service web will be stopped and started", "replace the containers of service proxy")
}
