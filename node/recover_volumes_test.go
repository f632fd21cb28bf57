package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// liveOnN2 returns the log of a two-node cluster in which project shop runs an image on n2.
func liveOnN2(t *testing.T, level fsm.Level, spec fsm.Spec) *fsmtest.Log {
	t.Helper()
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker},
		fsm.Node{ID: "n2", ClusterAddr: "127.0.0.1:2", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: level}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	log.DeployImage(t, "shop", "n2", spec)
	return log
}

func TestRecoverReportsLostVolumesAtEveryLevel(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level6, fsm.Level7, fsm.Level8} {
		t.Run(fmt.Sprint(level), func(t *testing.T) {
			spec := fsm.DefaultSpec()
			plain := liveOnN2(t, level, spec)
			plain.Must(t, recoveryCommands(plain.State(), "n1")...)
			if got := plain.State().Level(); got != level {
				t.Errorf("a recovery that loses no volume raised the level to %d", got)
			}

			spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
			log := liveOnN2(t, level, spec)
			log.Must(t, recoveryCommands(log.State(), "n1")...)
			s := log.State()
			if _, err := s.SelectMissing("shop", "data", "n2"); err != nil {
				t.Errorf("the volume is not reported as missing: %v", err)
			}
			if s.CheckVolumePlacement(s.ActiveOf(s.Project("shop")), "n1") == nil {
				t.Error("the service may start on n1 with an empty volume")
			}
		})
	}
}

func TestRecoverReportsAVolumeThatNoDeploymentMounts(t *testing.T) {
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log := liveOnN2(t, fsm.Level9, spec)
	log.Must(t, fsm.ProjectDelete{Name: "shop"})
	log.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{log.State().Trash()[0].ID}})
	if lost := describeRecovery(log.State(), "n1").Volumes; len(lost) != 1 {
		t.Errorf("the lost volumes are %v", lost)
	}
}

func TestRecoverReportsSurvivingDatabases(t *testing.T) {
	c := fsmtest.NewReplicated(t, 4)
	c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	c.Protect("n2", "n3")
	want := func(want, self string, kept ...string) {
		t.Helper()
		r := describeRecovery(c.State(), self, kept...)
		if got := fmt.Sprintf("surviving %v, volumes lost: %t", r.Databases, len(r.Volumes) > 0); got != want {
			t.Errorf("on %s with %v: %s, want %s", self, kept, got, want)
		}
	}
	want("surviving [shop], volumes lost: false", "n2")
	want("surviving [shop], volumes lost: false", "n4", "n3")
	want("surviving [], volumes lost: false", "n1", "n2", "n3") // no member is lost
	want("surviving [], volumes lost: true", "n4")
	want("surviving [shop], volumes lost: false", "n1")
	name := c.Group().Volume
	c.Must(t, fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: name, Generation: c.State().Project("shop").VolumeGeneration(name, "n1")}}})
	if r := describeRecovery(c.State(), "n1"); len(r.Databases) > 0 {
		t.Errorf("%v survives on a member whose volume is missing", r.Databases)
	}
}

func TestARecoveredDatabaseContinuesOnlyOnRequest(t *testing.T) {
	for _, kept := range [][]string{nil, {"n2"}} {
		c := fsmtest.NewReplicated(t, 4)
		c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		c.Protect("n2", "n3")
		c.Must(t, recoveryCommands(c.State(), "n1", kept...)...)
		g := c.Group()
		if g.Unverified != (kept == nil) || (g.CheckJoin(g.MemberOn("n3").Name, "n5") != nil) != g.Unverified {
			t.Fatalf("with %v: %+v", kept, g)
		}
		c.Must(t, fsm.DatabaseAcceptLoss{Group: g.Ref(), Member: g.Primary})
		if after := c.Group(); after.Unverified || (after.Branch != g.Branch) != g.Unverified {
			t.Errorf("with %v, after the promotion: %+v", kept, after)
		}
	}
}

func TestEndingReplicationDoesNotBypassThePromotionAfterARecovery(t *testing.T) {
	for name, end := range map[string]func(*fsmtest.Replicated){
		"turn it off":        func(c *fsmtest.Replicated) { c.Deploy(fsmtest.PostgresServices("", "1", "1")) },
		"remove the service": func(c *fsmtest.Replicated) { c.Deploy(fsmtest.PostgresServices("", "2", "1")[:1]) },
		"delete the volume": func(c *fsmtest.Replicated) {
			c.Must(t, fsm.ProjectStop{Project: "shop"})
			c.Repair()
			_ = c.Try(fsm.VolumeDelete{Project: "shop", Name: "data"}) // the group shows the result
		},
	} {
		for _, promoted := range []bool{false, true} {
			c := fsmtest.NewReplicated(t, 3)
			c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
			c.Protect("n2", "n3")
			c.Must(t, recoveryCommands(c.State(), "n1")...)
			if promoted {
				c.Must(t, fsm.DatabaseAcceptLoss{Group: c.Group().Ref(), Member: c.Group().Primary})
				c.Promote("n1")
			}
			if end(c); (c.Group() == nil) != promoted {
				t.Errorf("%s: with promoted = %t, the group is %+v", name, promoted, c.Group())
			}
		}
	}
}

func TestRecoverCountsLostSnapshots(t *testing.T) {
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log := liveOnN2(t, fsm.LevelNewest, spec)
	snapshot := func() fsm.SnapshotRef {
		log.Must(t, fsm.SnapshotCreate{Project: "shop"})
		ref := log.State().VolumeSnapshot("shop", log.State().Project("shop").LastSnapshot).Ref()
		log.Must(t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64)})
		return ref
	}
	snapshot()
	log.Must(t, fsm.SnapshotCopy{Ref: snapshot(), Node: "n1"})
	log.Must(t, fsm.SnapshotS3Copy{Ref: snapshot(), S3: "s3://bucket/shop"})
	log.Must(t, fsm.SnapshotCreate{Project: "shop"}) // a pending one has no data to lose
	for i, url := range []string{"s3://bucket", ""} {
		log.SetSnapshotsTo(t, url)
		alone, both := describeRecovery(log.State(), "n1"), describeRecovery(log.State(), "n1", "n2")
		if alone.LostSnapshots != 1+i || both.LostSnapshots != 0 || alone.S3 != (url != "") {
			t.Errorf("snapshots_to=%s: the recovery is %+v without n2, and %+v with it", url, alone, both)
		}
	}
}

func TestRecoverListsStaleVolumesAndTrash(t *testing.T) {
	c := fsmtest.NewReplicated(t, 3)
	c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	c.Protect("n2", "n3")
	want := func(want, self string, kept ...string) {
		t.Helper()
		if r := describeRecovery(c.State(), self, kept...); fmt.Sprint(r.Stale, r.Trash) != want {
			t.Errorf("on %s with %v, the stale volumes are %v and the trash is %v, want %s", self, kept, r.Stale, r.Trash, want)
		}
	}
	c.Deploy(fsmtest.PostgresServices("", "1", "1")) // the standbys' volumes become stale
	want("[{shop n2 [data]} {shop n3 [data]}] []", "n1")
	want("[{shop n2 [data]}] []", "n1", "n3")
	v := c.State().Project("shop").StaleVolumes[0]
	c.Must(t, fsm.StaleVolumeDelete{Project: "shop", Name: v.Name, Node: v.Node, Generation: v.Generation})
	want("[{shop n3 [data]}] []", "n1")
	c.Must(t, fsm.ProjectDelete{Name: "shop"})
	want("[] [{shop n3 [data]}]", "n1")
	want("[] [{shop n1 [data]}]", "n3")
}

func TestRecoverStopsServicesWithUnmanagedData(t *testing.T) {
	for _, deploying := range []bool{false, true} {
		log := fsmtest.NewReplicated(t, 3)
		spec := fsm.DefaultSpec()
		spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}
		create := func(project string) string {
			id := fsm.NewID()
			log.Must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "postgres:17"}}})
			return id
		}
		for _, node := range []string{"n1", "n2", "n3"} {
			log.DeployImage(t, "on-"+node, node, fsm.DefaultSpec())
			log.Must(t, fsm.HostRightGrant{Project: "on-" + node, Right: "path:/srv/pg"})
			if d := log.Run(t, create("on-"+node), node, nil); !d.HasUnmanagedData() || !d.Live() {
				t.Fatalf("the deployment is %s: %+v", d.Status, d.Failure)
			}
		}
		log.DeployImage(t, "stateless", "n2", fsm.DefaultSpec())
		if deploying {
			log.Must(t, fsm.DeploymentStart{ID: create("on-n2"), Builder: "n2", Targets: []string{"n2"}, PlaceLater: true})
			create("on-n2")
		}
		want := []UnmanagedService{{Project: "on-n2", Node: "n2"}}
		for range 2 { // an interrupted recovery is repeated
			if got := describeRecovery(log.State(), "n1", "n3").Unmanaged; !slices.Equal(got, want) {
				t.Errorf("the plan lists %v", got)
			}
			if got, err := stopUnmanagedServices(t.Context(), log.Propose, log.State, "n1", "n3"); err != nil || !slices.Equal(got, want) {
				t.Fatalf("stopped %v: %v", got, err)
			}
		}
		log.Must(t, recoveryCommands(log.State(), "n1", "n3")...)
		s := log.State()
		for p := range s.Projects("") {
			if stopped := s.ActiveOf(p).Stopped; stopped != (p.Name == "on-n2") {
				t.Errorf("%s: stopped is %t", p.Name, stopped)
			}
		}
		id := fsm.NewID()
		log.Must(t, fsm.ProjectStart{ID: id, Project: "on-n2"})
		if d := log.Run(t, id, "n1", nil); !d.Live() || !d.Serves("n1") {
			t.Errorf("the start is %s: %+v", d.Status, d.Failure)
		}
	}
}

func TestASecondRecoveryNamesTheGenerationThatTheFirstHasLeft(t *testing.T) {
	c := fsmtest.NewReplicated(t, 3)
	put := fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: c.State().Settings()}
	put.Settings.BackupCredential, put.Settings.SnapshotsTo = "s3", "s3://bucket"
	c.Must(t, put)
	original, first := c.State().Cluster().Generation, describeRecovery(c.State(), "n1", "n2")
	c.Must(t, fsm.SnapshotsDisown{})
	if second := describeRecovery(c.State(), "n1"); first.FormerGeneration != "" || original == "" || second.FormerGeneration != original {
		t.Errorf("the recoveries name %q and %q, want none and %q", first.FormerGeneration, second.FormerGeneration, original)
	}
}
