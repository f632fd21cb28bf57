package attach_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/deploy"
)

func databaseService(name, image string) fsm.Service {
	db := service(name)
	db.Image, db.Input = &fsm.Image{Reference: "docker.io/library/" + image}, image
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	return db
}

// deployTags deploys the service web and others. Each reference has its own image.
func (s shop) deployTags(others ...fsm.Service) *fsm.Deployment {
	s.t.Helper()
	b := s.createCommand(fsm.DefaultSpec())
	s.Must(s.t, b)
	return s.runTags(b.ID, others...)
}

func (s shop) runTags(id string, others ...fsm.Service) *fsm.Deployment {
	s.t.Helper()
	return s.Run(s.t, id, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		switch {
		case r.Artifact == nil:
		case w.Parent == "":
			r.Artifact, r.Services = nil, append(others, service("web"))
		case w.Source.Image != nil:
			digest := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(w.Source.Image.Reference)))
			r.Artifact.Image = &fsm.ImageRef{ID: digest, Reference: "docker.io/library/db@" + digest, Declares: r.Artifact.Image.Declares}
			if len(w.Spec.Container.Runtime.Mounts) > 0 {
				r.Artifact.Image.Declares = fsm.Declared([]string{"/data"})
			}
		}
	})
}

func TestRollbackToRetainedDataRequiresConfirmation(t *testing.T) {
	backup := service("backup")
	backup.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data", ReadOnly: true}}
	for name, tt := range map[string]struct {
		from, to, renamed                   string
		remaining                           []fsm.Service
		hostPath, live, keepVariables, safe bool
	}{
		"MariaDB":            {from: "mariadb:10.6", to: "mariadb:11.4"},
		"any other service":  {from: "gitea:1.20", to: "gitea:1.22"},
		"renamed":            {from: "mongo:6", to: "mongo:7", renamed: "2"},
		"still mounted":      {from: "mysql:8.0", to: "mysql:8.4", remaining: []fsm.Service{backup}},
		"current variables":  {from: "redis:6", to: "redis:7", keepVariables: true},
		"host path":          {from: "mariadb:10.6", to: "mariadb:11.4", hostPath: true},
		"live in host path":  {from: "mariadb:10.6", to: "mariadb:11.4", hostPath: true, live: true},
		"MySQL in host path": {from: "mysql:8.0", to: "mysql:8.4", hostPath: true, live: true},
		"same image":         {from: "mariadb:11.4", to: "mariadb:11.4", renamed: "2", safe: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			s.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/db"})
			database := func(name, image string) fsm.Service {
				db := databaseService(name, image)
				if tt.hostPath {
					db.Spec.Container.Volumes, db.Spec.Container.Runtime.Mounts = nil, []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/db", Target: "/data"}}
				}
				return db
			}
			old := database("db", tt.from)
			b := fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Target: s.deployTags(old).ID, KeepVariables: tt.keepVariables}
			if s.deployTags(database("db"+tt.renamed, tt.to)); !tt.live {
				s.deployTags(tt.remaining...)
			}
			if !tt.safe {
				s.requireRefused(b, errs.Conflict, "--confirm-stateful")
			}
			if !tt.safe && !tt.live {
				s.requireRefused(fsm.DeploymentRollback{ID: b.ID, Project: "shop", Target: b.Target, Automatic: true}, errs.Conflict, "--confirm-stateful")
			}
			b.ConfirmStateful = !tt.safe
			s.Must(t, b)
			warnings := strings.Join(deploy.Warnings(deploy.Changes(s.State(), s.State().Deployment(b.ID))), "\n")
			if strings.Contains(warnings, "may not be able to read") == tt.safe {
				t.Errorf("the plan warns of %q", warnings)
			}
			if d := s.run(b.ID, old, service("web")); d.Status != fsm.StatusActive {
				t.Errorf("the rollback is %s: %+v", d.Status, d.Failure)
			}
		})
	}
}

func TestDeploymentDoesNotDowngradeRetainedData(t *testing.T) {
	for _, tt := range []struct {
		from, to string
		refused  bool
	}{
		{"mariadb:11.4", "mariadb:10.11", true}, {"mysql:8.4", "mysql:8.0", true}, {"mongo:7", "mongo:6.0", true}, {"redis:7.4", "redis:7.2", true},
		{"mariadb:10.6", "mariadb:11.4", false}, {"mariadb:11.4.5", "mariadb:11.4.2", false}, {"redis:7.4", "redis:7", false},
		{"postgres:16.4", "postgres:16.2", false}, {"app:2", "app:1", false},
	} {
		t.Run(tt.from+" to "+tt.to, func(t *testing.T) {
			s := newShop(t)
			s.deployTags(databaseService("db", tt.from))
			s.deployTags()
			if tt.refused {
				for range 2 { // a refused deployment has not written the data
					s.requireFailed(s.deployTags(databaseService("db", tt.to)), "written by "+tt.from)
				}
				s.deployTags(databaseService("db", tt.from)) // as the hint says
			}
			if d := s.deployTags(databaseService("db", tt.to)); d.Status != fsm.StatusActive {
				t.Errorf("the deployment is %s: %+v", d.Status, d.Failure)
			}
		})
	}
}

func TestRetainedDataIsCheckedUntilItIsDeleted(t *testing.T) {
	s := newShop(t)
	first := s.deployTags(databaseService("db", "mysql:8.0"))
	s.deployTags(databaseService("db", "mysql:8.4"))
	s.deployTags()
	s.Must(t, fsm.VolumeDelete{Project: "shop", Name: "data"})
	s.rollback(fsm.DeploymentRollback{Target: first.ID})
}

func TestRetainedDataFromTheTrashIsNotDowngraded(t *testing.T) {
	s := newShop(t)
	s.deployImage("mariadb:11.4", "/var/lib/mysql", nil)
	s.Must(t, fsm.ProjectDelete{Name: "shop"})
	s.Must(t, s.restoreOldest())
	s.requireFailed(s.deployImage("mariadb:10.6", "/var/lib/mysql", nil), "written by mariadb:11.4")
}

func TestADowngradeCanKeepTheVolumeWithItsDumps(t *testing.T) {
	s := newShop(t)
	database := func(image, volume string) fsm.Service {
		db := databaseService("db", image)
		db.Spec.Container.Volumes = []fsm.Volume{{Name: "dumps", Path: "/dumps"}, {Name: volume, Path: "/var/lib/mysql"}}
		return db
	}
	s.deployTags(database("mariadb:11.4", "new"))
	s.deployTags()
	s.requireFailed(s.deployTags(database("mariadb:10.11", "new")), `"new" was written by`)
	if d := s.deployTags(database("mariadb:10.11", "old")); d.Status != fsm.StatusActive {
		t.Errorf("the deployment is %s: %+v", d.Status, d.Failure)
	}
}

func TestAServiceRestartsInTheHostPathOfAFormerDatabase(t *testing.T) {
	s := newShop(t)
	s.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/db"})
	for _, image := range []string{"mariadb:11.4", "custom:1"} {
		db := databaseService("db", image)
		db.Spec.Container.Volumes, db.Spec.Container.Runtime.Mounts = nil, []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/db", Target: "/data"}}
		s.deployTags(db)
	}
	restart := fsm.ProjectRestart{ID: fsm.NewID(), Project: "shop"}
	s.Must(t, restart)
	if d := s.run(restart.ID); d.Status != fsm.StatusActive {
		t.Errorf("the restart is %s: %+v", d.Status, d.Failure)
	}
}

func TestTheLastWriterOfADatabaseIsNotPruned(t *testing.T) {
	s := newShop(t)
	s.deployTags(databaseService("db", "mysql:8.4"))
	for range fsm.KeepDeployments + 5 {
		s.deployTags()
		for r := range s.State().PendingRepairs("n1") {
			s.Must(t, fsm.RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt})
		}
		s.Must(t, fsm.DeploymentCollect{ID: s.live().Replaced})
	}
	if s.State().DeploymentNamed("shop", "2") != nil {
		t.Fatal("nothing was pruned")
	}
	s.requireFailed(s.deployTags(databaseService("db", "mysql:8.0")), "written by mysql:8.4")
}

func TestARenamedServiceStopsBeforeItsHostPathIsMountedAgain(t *testing.T) {
	s := newShop(t)
	s.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/app"})
	old := service("old")
	old.Spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/app", Target: "/sqlite"}}
	s.deploy(old)
	renamed := old
	renamed.Name = "new"
	s.inspect("new", func(w *fsm.Deployment) {
		if displaced := s.State().Displaced(w); len(displaced) != 1 {
			t.Errorf("%d containers stop first, want 1", len(displaced))
		}
	}, renamed)
}

func TestAServiceStopsBeforeAnotherTakesOverItsHostPath(t *testing.T) {
	s := newShop(t)
	s.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/old"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/new"},
		fsm.HostRightGrant{Project: "shop", Right: "path:/srv/dumps"})
	database := func(name, path string) fsm.Service {
		db := databaseService(name, "mariadb:11.4")
		db.Input, db.Spec.Container.Volumes = path, nil
		db.Spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: path, Target: "/var/lib/mysql"}, {Type: fsm.MountHost, Source: "/srv/dumps", Target: "/dumps"}}
		return db
	}
	s.deploy(database("db", "/srv/old"))
	s.inspect("former", func(w *fsm.Deployment) {
		if displaced, nodes := s.State().Displaced(w), s.State().UnmanagedDataNodes(w); len(displaced) != 1 || len(nodes) != 1 {
			t.Errorf("%d containers stop first, and the data is on %v", len(displaced), nodes)
		}
	}, database("former", "/srv/old"), database("db", "/srv/new"))
}

func TestSharingOnlyTheHostNetworkDoesNotShareData(t *testing.T) {
	s := newShop(t)
	s.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/a"},
		fsm.HostRightGrant{Project: "shop", Right: "path:/srv/b"}, fsm.HostRightGrant{Project: "shop", Right: "host-network"})
	database := func(name string) fsm.Service {
		db := databaseService(name, "mariadb:11.4")
		db.Spec.Network, db.Spec.Container.Volumes, db.Spec.Container.Compose = fsm.Network{}, nil, &fsm.Compose{HostNetwork: true}
		db.Spec.Container.Compose.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/" + name, Target: "/var/lib/mysql"}}
		return db
	}
	s.deploy(database("a"))
	s.inspect("b", func(w *fsm.Deployment) {
		if displaced, nodes := s.State().Displaced(w), s.State().UnmanagedDataNodes(w); len(displaced) != 1 || len(nodes) > 0 {
			t.Errorf("%d containers stop first, and the data is on %v", len(displaced), nodes)
		}
	}, database("b"))
}

func TestAQueuedRedeploymentDoesNotRevertAnUpgrade(t *testing.T) {
	for _, b := range []fsm.DeploymentRollback{{Variables: true}, {ConfirmStateful: true}} {
		for image, want := range map[string]fsm.Status{"mariadb:10.11": fsm.StatusActive, "mariadb:11.4": fsm.StatusFailed} {
			s, old := newShop(t), databaseService("db", "mariadb:10.11")
			s.deployTags(old)
			s.deployTags(old, service("worker"))
			s.Must(t, fsm.ProjectEnv{Project: "shop", Set: seal(map[string]string{"X": "1"})})
			upgrade := s.createCommand(fsm.DefaultSpec())
			b.ID, b.Project = fsm.NewID(), "shop"
			settings := s.State().Settings()
			settings.Queue = "all"
			s.Must(t, fsm.SettingsPut{From: s.State().Cluster().ModifyIndex, Settings: settings}, upgrade, b)
			s.runTags(upgrade.ID, databaseService("db", image))
			if d := s.runTags(b.ID, old); d.Status != want || want == fsm.StatusFailed && !strings.Contains(d.Failure.Message, "older image") {
				t.Errorf("%+v behind %s is %s: %+v", b, image, d.Status, d.Failure)
			}
		}
	}
}
