package attach_test

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/attach"
)

func (s shop) reuse(o attach.Options) fsm.DatabaseAdd {
	s.t.Helper()
	b := s.addCommand(o)
	b.ReuseVolume = true
	return b
}

// restoreOldest restores the oldest entry of the trash.
func (s shop) restoreOldest() fsm.TrashRestore {
	return fsm.TrashRestore{Project: "shop", IDs: []string{s.State().Trash()[0].ID}}
}

func TestReuseChecksTheImageThatWroteTheData(t *testing.T) {
	for _, c := range []struct {
		engine                  fsm.DatabaseEngine
		wrote, refused, allowed string
	}{
		{fsm.EnginePostgres, "postgres:17-alpine", "postgres:17-bookworm", "postgres:17.6-alpine3.22"},
		{fsm.EnginePostgres, "postgres:17-bookworm", "postgres:17-trixie", "pgvector:pg17-bookworm"},
		{fsm.EnginePostgres, "postgres:17.2", "postgres:17.6", "postgres:17.2"},
		{fsm.EnginePostgres, "postgres:16-bookworm", "postgres:17-bookworm", "postgres:16.9-bookworm"},
		{fsm.EngineMariaDB, "mariadb:11.8", "mariadb:11.4-noble", "mariadb:11.8.2"},
		{fsm.EngineRedis, "redis:8.0", "redis:7.4-bookworm", "redis:8.2"},
	} {
		for _, how := range []string{"removed", "deleted"} {
			t.Run(c.wrote+" "+how, func(t *testing.T) {
				s := newShop(t)
				s.deploy()
				if s.add(attach.Options{Engine: c.engine, Image: c.wrote}); how == "removed" {
					s.remove("")
				} else {
					s.Must(t, fsm.ProjectDelete{Name: "shop"})
				}
				s.Must(t, s.restoreOldest())
				s.requireRefused(s.reuse(attach.Options{Engine: c.engine, Image: c.refused}), errs.Exists, "written by "+c.wrote)
				b := s.reuse(attach.Options{Engine: c.engine, Image: c.allowed})
				s.apply(b, b.ID)
			})
		}
	}
}

func TestReuseRefusesTheDataOfADeletedComposeService(t *testing.T) {
	s, declared := newShop(t), postgresService("postgres:17-bookworm")
	declared.Spec.Container.Volumes[0].Name = "db-data"
	s.deploy(service("web"), declared)
	s.Must(t, fsm.ProjectDelete{Name: "shop"})
	s.Must(t, s.restoreOldest())
	s.requireRefused(s.reuse(attach.Options{}), errs.Exists, "not added with kontiki db add")
}

func TestReuseAfterAFailedAddChecksItsImage(t *testing.T) {
	s := newShop(t)
	s.deploy()
	b := s.addCommand(attach.Options{Image: "postgres:17-alpine"})
	s.Must(t, b)
	s.Run(t, b.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Phase == fsm.PhaseHealthCheck {
			r.Instance, r.Failure = nil, &fsm.Failure{Code: errs.Unhealthy, Message: "no response"}
		}
	})
	s.Must(t, fsm.VolumeKeep{Project: "shop", Deployment: fsm.ChildID(b.ID, "db"), Name: "db-data", Node: "n1"})
	s.requireRefused(s.reuse(attach.Options{}), errs.Exists, "written by postgres:17-alpine")
}

func TestReuseOfUnknownDataRequiresAnImage(t *testing.T) {
	s := newShop(t)
	s.Must(t, fsm.TrashAdd{Project: "shop", Name: "db-data", Node: "n1", Reason: "found on the node"})
	s.Must(t, s.restoreOldest())
	if _, err := (attach.Options{Engine: fsm.EnginePostgres}).Reusing(s.State().Project("shop")); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("without an image: %v", err)
	}
	s.Must(t, s.reuse(attach.Options{Image: "postgres:17-alpine"}))
}

func TestReturnToTheOldVersionAfterAnUpgrade(t *testing.T) {
	s, old := newShop(t), attach.Options{Image: "postgres:16-bookworm"}
	s.deploy()
	s.add(old)
	s.remove("")
	s.add(attach.Options{})
	s.remove("")
	s.Must(t, s.restoreOldest())
	b := s.reuse(old)
	if _, err := b.Derive(s.State()); err != nil {
		t.Fatal(err)
	}
	s.requireRefused(s.reuse(attach.Options{}), errs.Exists, "written by postgres:16-bookworm")
	s.apply(b, b.ID)
}

func TestARestoredDatabaseKeepsItsVariable(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{Engine: fsm.EnginePostgres, Service: "crm", Variable: "CRM_DSN"})
	s.Must(t, fsm.ProjectDelete{Name: "shop"})
	s.Must(t, s.restoreOldest())
	const command = "kontiki db add shop postgres --name crm --reuse-volume"
	deploy := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "app:1"}}}
	s.Must(t, deploy)
	if err := s.State().CheckRestoredDatabases(s.State().Deployment(deploy.ID)); errs.CodeOf(err) != errs.Conflict || !strings.Contains(errs.From(err).Hint, command) {
		t.Errorf("a deployment without the database: %v", err)
	}
	s.Must(t, fsm.DeploymentCancel{ID: deploy.ID})
	s.requireRefused(s.addCommand(attach.Options{Engine: fsm.EnginePostgres, Variable: "CRM_DSN"}), errs.Exists, command)
	o, err := attach.Options{Engine: fsm.EnginePostgres, Service: "crm"}.Reusing(s.State().Project("shop"))
	if err != nil || o.Variable != "CRM_DSN" {
		t.Fatalf("the variable is %q: %v", o.Variable, err)
	}
	b := s.reuse(o)
	s.apply(b, b.ID)
	s.requireRefused(s.reuse(o), errs.Exists, "cannot reuse volume crm-data") // without offering an empty database
	deploy.ID = fsm.NewID()
	s.Must(t, deploy)
	if err := s.State().CheckRestoredDatabases(s.State().Deployment(deploy.ID)); err != nil {
		t.Errorf("a deployment with the database: %v", err)
	}
}

func TestAFirstDeploymentReportsTheRestoredVolumesThatItOmits(t *testing.T) {
	for volume, want := range map[string]int{"uploads": 0, "files": 1} {
		s := newShop(t)
		spec := fsm.DefaultSpec()
		spec.Container.Volumes = []fsm.Volume{{Name: "uploads", Path: "/uploads"}}
		s.DeployImage(t, "shop", "n1", spec)
		s.Must(t, fsm.ProjectDelete{Name: "shop"})
		s.Must(t, s.restoreOldest())
		spec.Container.Volumes = []fsm.Volume{{Name: volume, Path: "/uploads"}}
		b := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "app:1"}}}
		s.Must(t, b)
		if got := s.State().UnmountedVolumes(s.State().Deployment(b.ID)); len(got) != want {
			t.Errorf("with volume %s, it omits %+v", volume, got)
		}
	}
}

func TestADatabaseCannotHideItsApplication(t *testing.T) {
	s := newShop(t)
	s.deploy()
	s.requireRefused(s.addCommand(attach.Options{Service: "shop"}), errs.Exists, "--name shop2")
}
