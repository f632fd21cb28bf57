package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
)

func TestARestoreRequiresOnlyCurrentVolumes(t *testing.T) {
	log, spec := fsmtest.NewReplicated(t, 2), fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	current := map[string]string{"first": "n1", "second": "n2", "trashed": "n1"}
	var m backup.Manifest
	for project, node := range current {
		if project == "trashed" { // it has a volume and no deployment
			log.DeployImage(t, project, node, spec)
			log.Must(t, fsm.ProjectDelete{Name: project})
			log.Must(t, fsm.TrashRestore{Project: project, IDs: []string{log.State().Trash()[0].ID}})
		} else {
			two := spec
			two.Replicas, two.Container.Overlap = 2, true
			log.DeployReplicas(t, project, two, "n1", "n2")
			log.DeployImage(t, project, node, spec)
		}
		m.Data = append(m.Data, backup.VolumeData{Project: project, Node: node, Names: []string{"data"}, Digest: "sha256:" + strings.Repeat("b", 64), Size: 1})
	}
	id := identityOf(Config{ClusterAddr: "n3:1", APIAddr: "n3:2", IngressAddr: "n3:3"}, log.State().Cluster().ID, "n3", "")
	log.Must(t, restoreCommands(log.State(), id, m)...)
	for project, node := range current {
		p := log.State().Project(project)
		if !slices.EqualFunc(p.Volumes, []string{node}, func(r fsm.VolumeRecord, node string) bool { return r.Node == node && p.Restoring(r) }) {
			t.Errorf("%s has the volumes %+v, want one that is restored from %s", project, p.Volumes, node)
		}
	}
}

func TestARestoreStopsADatabaseInAHostPath(t *testing.T) {
	log, spec, deployment := fsmtest.NewReplicated(t, 1), fsm.DefaultSpec(), fsm.NewID()
	spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}
	log.DeployImage(t, "db", "n1", fsm.DefaultSpec())
	log.Must(t, fsm.HostRightGrant{Project: "db", Right: "path:/srv/pg"},
		fsm.DeploymentCreate{ID: deployment, Project: "db", Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "postgres:17"}}})
	log.Run(t, deployment, "n1", nil)
	id := identityOf(Config{ClusterAddr: "n3:1", APIAddr: "n3:2", IngressAddr: "n3:3"}, log.State().Cluster().ID, "n3", "")
	stopped, err := commitRestore(t.Context(), log.Propose, log.State, id, backup.Manifest{})
	if s := log.State(); err != nil || !slices.Equal(stopped, []UnmanagedService{{Project: "db", Node: "n1"}}) || !s.Deployment(deployment).Stopped || s.Node("n3") == nil {
		t.Errorf("stopped %v: %v", stopped, err)
	}
}

func TestARestoreNamesTheVolumesThatStayMissing(t *testing.T) {
	log, spec, digest := fsmtest.NewReplicated(t, 1), fsm.DefaultSpec(), "sha256:"+strings.Repeat("b", 64)
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "files", Path: "/files"}}
	for _, project := range []string{"backup", "neither", "snapshot"} {
		log.DeployImage(t, project, "n1", spec)
	}
	m := backup.Manifest{Data: []backup.VolumeData{{Project: "backup", Node: "n1", Names: []string{"data", "files"}, Digest: digest, Size: 1}}}
	id := identityOf(Config{ClusterAddr: "n3:1", APIAddr: "n3:2", IngressAddr: "n3:3"}, log.State().Cluster().ID, "n3", "")
	log.Must(t, restoreCommands(log.State(), id, m)...)
	log.Must(t, fsm.SnapshotsImport{Project: "snapshot", Key: fsm.Sealed{Key: "k1", Box: []byte("sealed")}, Last: 1, Recover: true,
		Snapshots: []fsm.VolumeSnapshot{{Number: 1, Node: "n1", Volumes: []string{"data"}, Root: digest, S3: "s3://bucket/snapshot"}}})
	if got := fmt.Sprint(volumesWithoutSource(log.State())); got != "[{neither n1 [data files]} {snapshot n1 [files]}]" {
		t.Errorf("got %s", got)
	}
}

func TestADrillReportsToNoOutsideService(t *testing.T) {
	log, sealed := fsmtest.NewReplicated(t, 1), fsm.Sealed{Key: "k1", Box: []byte("sealed")}
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	log.Must(t, fsm.CredentialSet{Name: "s3", Type: fsm.CredentialS3, Server: "s3.example.org", Username: "key", Secret: sealed},
		fsm.CredentialSet{Name: "forge", Type: fsm.CredentialGit, Server: "git.example.org", Username: "bot", Secret: sealed},
		fsm.ProjectHook{Project: "shop", Hook: &fsm.Hook{Secret: sealed, Git: fsm.Git{URL: "https://git.example.org/a/b.git"}, StatusCredential: "forge"}},
		fsm.ChannelSet{Name: "ops", Type: fsm.ChannelChat, Secrets: map[string]fsm.Sealed{"url": sealed}, Host: "chat.example.org", Events: []string{fsm.EventsAlerts}})
	settings := log.State().Settings()
	settings.ACMEEmail, settings.APIDomain = "admin@example.org", "kontiki.example.org"
	settings.BackupSettings = fsm.BackupSettings{BackupEvery: 86_400_000, BackupTo: "s3://bucket/backups", BackupCredential: "s3", SnapshotsTo: "s3://bucket/snapshots",
		BackupRecipients: []string{"age1qqqqqqqqqqqqqqqqqqqqqqqqq"}}
	log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})

	log.Must(t, drillCommands(log.State())...)
	s := log.State()
	if got := s.Settings(); s.NextBackup(fsm.Now()) != 0 || got.BackupTo != "" || got.ACMEEmail != "" || got.APIDomain != "" || got.SnapshotsTo != settings.SnapshotsTo {
		t.Errorf("the settings are %+v", got)
	}
	if s.Channel("ops") != nil || s.Project("shop").Hook.StatusCredential != "" {
		t.Errorf("the channel is %+v, and the webhook is %+v", s.Channel("ops"), s.Project("shop").Hook)
	}
}
