package attach_test

import (
	"slices"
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
