package deploy

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestADeploymentWarnsThatSupervisionEnds(t *testing.T) {
	log := fsmtest.NewReplicated(t, 1)
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1")...)
	s := log.State()
	for mode, want := range map[fsm.PostgresMode]bool{"": true, fsm.PostgresArchived: false, fsm.PostgresReplicated: false} {
		var uses []fsm.VolumeUse
		for _, service := range fsmtest.PostgresServices(mode, "1", "1") {
			service.Name += "-renamed"
			uses = append(uses, service.VolumeUses()...)
		}
		got := strings.Join(Warnings(ServiceVolumes(s, s.ActiveOf(s.Project("shop")), uses, nil)), "; ")
		if strings.Contains(got, "stop archiving the WAL of service db") != want {
			t.Errorf("with the mode %q, the warnings are %q", mode, got)
		}
	}
}

func TestRenamingAReplicatedDatabaseIsAWarning(t *testing.T) {
	log, services := fsmtest.NewReplicated(t, 3), fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1")
	live, db := log.Deploy(services), services[1]
	for name, want := range map[string]int{db.Name: 0, "postgres": 1} {
		if db.Name = name; len(lostSupervision(log.State(), live, db.VolumeUses())) != want {
			t.Errorf("with the name %s, there are not %d warnings", name, want)
		}
	}
}

func TestASharedVolumeDoesNotHideThatAnArchiveEnds(t *testing.T) {
	databases := func(mode fsm.PostgresMode) []fsm.Service {
		first, second := fsmtest.PostgresServices(mode, "1", "1")[1], fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1")[1]
		second.Name, second.Spec.Container.Volumes[0].Name = "other", "other"
		for _, s := range []*fsm.Service{&first, &second} {
			s.Spec.Container.Volumes = append(s.Spec.Container.Volumes, fsm.Volume{Name: "dumps", Path: "/dumps"})
		}
		return []fsm.Service{first, second}
	}
	log := fsmtest.NewReplicated(t, 1)
	live, next := log.Deploy(databases(fsm.PostgresArchived)), databases("")
	got := Warnings(lostSupervision(log.State(), live, append(next[0].VolumeUses(), next[1].VolumeUses()...)))
	if len(got) != 1 || !strings.Contains(got[0], "WAL of service db") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestAHookThatReplacesSeveralVolumesIsAWarning(t *testing.T) {
	withVolumes := func(names ...string) (spec fsm.Spec, uses []fsm.VolumeUse) {
		spec = fsm.DefaultSpec()
		spec.Snapshots = fsm.SnapshotPolicy{Every: 60_000, Hook: &fsm.SnapshotHook{Command: []string{"dump"}, Volume: "dumps"}}
		for _, name := range append(names, "dumps") {
			spec.Container.Volumes = append(spec.Container.Volumes, fsm.Volume{Name: name, Path: "/" + name})
		}
		return spec, fsm.Service{Spec: spec}.VolumeUses()
	}
	log := fsmtest.NewReplicated(t, 1)
	for _, step := range []struct {
		volumes []string
		warns   bool
	}{{[]string{"data"}, false}, {[]string{"data", "uploads"}, true}, {[]string{"data", "uploads"}, false}} {
		spec, uses := withVolumes(step.volumes...)
		if got := OmittedByHook(log.State(), log.State().ActiveOf(log.State().Project("shop")), spec, uses); (got != nil) != step.warns {
			t.Errorf("with %v, the changes are %+v", step.volumes, got)
		}
		log.DeployImage(t, "shop", "n1", spec)
	}
}

func TestLosingSnapshotsOrFailoverIsAWarning(t *testing.T) {
	scheduled := fsm.Spec{Snapshots: fsm.SnapshotPolicy{Every: 60_000}}
	failover := fsm.Spec{Snapshots: scheduled.Snapshots, Failover: fsm.FailoverPolicy{MaxLoss: 300_000}}
	for _, tt := range []struct {
		byDefault     bool
		before, after fsm.Spec
		want          string
	}{
		{true, fsm.Spec{}, fsm.Spec{}, ""},
		{false, fsm.Spec{}, fsm.Spec{}, ""},
		{true, scheduled, failover, ""},
		{true, failover, scheduled, "turn off automatic failover"},
		{true, scheduled, fsm.Spec{}, "replace the snapshot schedule with the default one"},
		{true, fsm.Spec{}, fsm.Spec{Snapshots: fsm.SnapshotPolicy{Off: true}}, "turn off scheduled snapshots"},
		{false, failover, fsm.Spec{}, "turn off scheduled snapshots; turn off automatic failover"},
	} {
		p := &fsm.Project{DefaultSnapshots: tt.byDefault, Volumes: []fsm.VolumeRecord{{Name: "data", Node: "n1"}}}
		if got := strings.Join(Warnings(lostProtection(p, tt.before, tt.after)), "; "); got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

func TestAnAutomaticRollbackKeepsTheArchiveOfARenamedDatabase(t *testing.T) {
	log := fsmtest.NewReplicated(t, 1)
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.PostgresServices("", "1", "1")...)
	renamed := fsmtest.PostgresServices("", "2", "1")
	renamed[1].Name, renamed[1].Spec.Container.Postgres = "postgres", fsm.PostgresArchived
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), renamed...)
	s := log.State()
	next, err := s.Redeployment(s.Project("shop"), fsm.DeploymentRollback{Automatic: true})
	if err == nil {
		err = s.CheckAutomatic(next)
	}
	if err == nil || !strings.Contains(err.Error(), "WAL archive") {
		t.Errorf("got %v", err)
	}
}
