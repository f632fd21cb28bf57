package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// exportAndDelete deletes the project "db", and returns the command that restores it.
func (l snapshotLog) exportAndDelete() fsm.ProjectImport {
	l.t.Helper()
	b, err := l.State().ExportProject("db")
	if err == nil {
		b, err = fsm.DecodeProjectImport(b.Encode())
	}
	if err != nil {
		l.t.Fatal(err)
	}
	b.ID = fsm.NewID()
	l.refuse(errs.Exists, b)
	l.Must(l.t, fsm.ProjectDelete{Name: "db"})
	l.refuse(errs.Conflict, b)
	for n := range l.State().Nodes() {
		for _, r := range slices.Collect(l.State().PendingRepairs(n.ID)) {
			l.Must(l.t, fsm.RepairReport{ID: r.ID, Node: n.ID, Attempt: r.Attempt})
		}
	}
	return b
}

// catalogOf returns the import of snapshots of the volume "data" on n1, which were taken at the given times.
func catalogOf(times ...fsm.Time) fsm.SnapshotsImport {
	b := fsm.SnapshotsImport{Project: "db", Key: fsm.Sealed{Key: "k1", Box: []byte("box")}, Last: uint64(len(times)), Recover: true}
	for i, at := range times {
		b.Snapshots = append(b.Snapshots, fsm.VolumeSnapshot{Number: uint64(i + 1), Node: "n1", Volumes: []string{"data"}, Trigger: fsm.SnapshotManual,
			CreatedAt: at, Root: fmt.Sprintf("sha256:%064x", i), S3: "s3://bucket/db"})
	}
	return b
}

func TestProjectImportWaitsForTheNewestData(t *testing.T) {
	for _, compose := range []bool{false, true} {
		for _, backupAt := range []fsm.Time{1500, 2500} {
			l := newSnapshotLog(t, fsm.SnapshotPolicy{}, compose)
			l.Must(t, fsm.ProjectUpdate{Name: "db", Domains: &[]string{"db.example.org"}})
			before := l.State().ActiveWorkloads(l.project())
			b, snapshots := l.exportAndDelete(), catalogOf(1000, 2000)
			snapshots.BackupAt, b.Snapshots = backupAt, &snapshots
			b.Data = []fsm.KeptVolumes{{Digest: "sha256:" + strings.Repeat("b", 64), Size: 1, Names: []string{"data"}, From: "n1", Holder: "n2"}}

			l.Must(t, fsm.ProjectCreate{Name: "other", Domains: b.Project.Domains})
			l.refuse(errs.Exists, b)
			if l.project() != nil {
				t.Fatal("a refused import created the project")
			}
			l.Must(t, fsm.ProjectDelete{Name: "other"}, b)

			s, p := l.State(), l.project()
			after := s.ActiveWorkloads(p)
			if !slices.EqualFunc(before, after, func(a, b *fsm.Deployment) bool {
				return a.ID != b.ID && a.Service == b.Service && a.Artifact.Image.ID == b.Artifact.Image.ID && b.Live() && len(b.Instances) == 0
			}) {
				t.Errorf("the workloads are %+v", after)
			}
			next, recovers := s.NextRecovery(p)
			if r := p.Volumes[0]; r.Missing == "" || recovers != (backupAt < 2000) || p.Restoring(r) == recovers || recovers && next.Snapshot != 2 {
				t.Errorf("backup at %d: the recovery is %+v, and the project is %+v", backupAt, next, p)
			}
		}
	}
}

func TestProjectImportRejectsInconsistentDeployments(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	b := l.exportAndDelete()
	all := b.Deployments
	for _, b.Deployments = range [][]fsm.Deployment{all[:2], all[1:], append(slices.Clone(all), all[1])} {
		l.refuse(errs.BadCommand, b)
	}
}

func TestARecoveryHappensOnce(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, catalogOf(1000))
	if p := l.project(); len(p.Recoveries) > 0 {
		t.Fatalf("a volume that exists would be overwritten: %+v", p.Recoveries)
	}
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"}, fsm.NodeRemove{ID: "n1"}, catalogOf(1000))
	b, ok := l.State().NextRecovery(l.project())
	if b.ID = fsm.NewID(); !ok {
		t.Fatal("the missing volume is not recovered")
	}
	l.Must(t, b)
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreWriting)
	l.report("", fsm.RestoreComplete)
	if p := l.project(); len(p.Recoveries) > 0 || p.Volumes[0].Missing != "" {
		t.Errorf("the project is %+v", p)
	}
}

func TestSnapshotImportKeepsNumbersUnique(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	own := l.finish(0, "")
	b := catalogOf(make([]fsm.Time, 250)...)
	b.Catalog = "s3://bucket/db"
	for range 2 {
		for i, part := range b.Split() {
			if l.Must(t, part); (l.project().UnfinishedImport == "") != (i == 2) {
				t.Errorf("after part %d, the unfinished import is %q", i, l.project().UnfinishedImport)
			}
		}
	}
	s := l.State()
	if all := s.VolumeSnapshots("db"); len(all) != 251 || all[0].Ref() != own || all[250].Root != b.Snapshots[0].Root || l.project().LastSnapshot != 251 {
		t.Errorf("%d snapshots, and the last number is %d", len(all), l.project().LastSnapshot)
	}
	b.Key.Box = []byte("another")
	l.refuse(errs.Conflict, b)
}

func TestARecoveryFollowsAMoveButNotAnotherReplica(t *testing.T) {
	for _, c := range []struct {
		nodes []string // of the volume, according to the catalog
		want  uint64
	}{{[]string{"n2"}, 2}, {[]string{"n1", "n2"}, 1}, {[]string{"n2", "n3"}, 0}} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
		b := catalogOf(1000, 2000)
		b.Snapshots[1].Node = "n2"
		for _, node := range c.nodes {
			b.Volumes = append(b.Volumes, fsm.VolumeRecord{Name: "data", Node: node})
		}
		l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"}, fsm.NodeRemove{ID: "n1"}, b)
		if next, ok := l.State().NextRecovery(l.project()); ok != (c.want != 0) || next.Snapshot != c.want {
			t.Errorf("on %v: the recovery is %+v", c.nodes, next)
		}
	}
}

func TestARecoveryThatCannotSucceedIsNotShownAsProgress(t *testing.T) {
	for _, fail := range []func(l snapshotLog){
		func(l snapshotLog) { l.Must(t, fsm.SnapshotS3Copy{Ref: l.State().VolumeSnapshot("db", 1).Ref()}) },
		func(l snapshotLog) { l.Must(t, restoreOf(1)); l.report("damaged", fsm.RestoreFailed) },
	} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
		l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"}, fsm.NodeRemove{ID: "n1"}, catalogOf(1000))
		recovering := func() bool { return l.State().Recovering(l.project(), l.project().Volumes[0]) }
		before := recovering()
		if fail(l); !before || recovering() {
			t.Errorf("recovering is %t before the failure, and %t after it", before, recovering())
		}
	}
}

func TestARecoveryIncludesAVolumeThatIsNewerThanTheBackup(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	b := catalogOf(1000)
	b.Snapshots[0].Volumes, b.Volumes = []string{"data", "later"}, []fsm.VolumeRecord{{Name: "data", Node: "n1"}, {Name: "later", Node: "n1"}}
	b.Snapshots[0].Node, b.Volumes[0].Node, b.Volumes[1].Node = "n9", "n9", "n9" // it has also moved
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"}, fsm.NodeRemove{ID: "n1"}, b)
	for next, ok := l.State().NextRecovery(l.project()); ok; next, ok = l.State().NextRecovery(l.project()) {
		next.ID = fsm.NewID()
		l.Must(t, next)
		l.report("", fsm.RestoreStopping)
		l.report("", fsm.RestoreWriting)
		l.report("", fsm.RestoreComplete)
	}
	if v := l.project().Volumes; len(v) != 2 || v[0].Missing+v[1].Missing != "" || v[0].Node != v[1].Node || l.project().Stopped() {
		t.Errorf("the volumes are %+v", v)
	}
}

func TestProjectExportOmitsFormerReplicas(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	exports := func(want ...string) {
		t.Helper()
		b, err := l.State().ExportProject("db")
		if err != nil || !slices.EqualFunc(b.Project.Volumes, want, func(r fsm.VolumeRecord, node string) bool { return r.Node == node }) {
			t.Errorf("exported %+v (%v), want the volumes of %s", b.Project.Volumes, err, want)
		}
	}
	one := l.State().ActiveOf(l.project()).Spec
	two := one
	two.Replicas, two.Container.Overlap = 2, true
	l.DeployReplicas(t, "db", two, "n1", "n2")
	exports("n1", "n2")
	l.DeployImage(t, "db", "n2", one)
	exports("n2")
	l.Must(t, fsm.ProjectStop{Project: "db"})
	exports("n2")
	l.Must(t, fsm.NodeRemove{ID: "n2"}, fsm.NodeLeft{ID: "n2"})
	exports("n1", "n2") // the former replica has the only data that is left
}

func TestProjectImportRemembersTheOriginalData(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	two := l.State().ActiveOf(l.project()).Spec
	two.Replicas, two.Container.Overlap = 2, true
	l.DeployReplicas(t, "db", two, "n1", "n2")
	l.Must(t, l.exportAndDelete())
	if nodes := l.State().OriginalNodes(l.State().ActiveOf(l.project()), []string{"n1", "n2"}); !slices.Equal(nodes, []string{"n1"}) {
		t.Errorf("the original data is on %v", nodes)
	}
}

func TestProjectImportStopsServicesWithUnmanagedData(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level8, fsm.Level9} {
		for _, compose := range []bool{false, true} {
			l := newSnapshotLog(t, fsm.SnapshotPolicy{}, compose)
			if level > fsm.Level8 {
				l.Must(t, fsm.ClusterLevel{Level: level})
			}
			b := l.exportAndDelete()
			for i := range b.Deployments {
				if d := &b.Deployments[i]; d.HasVolumes() {
					d.Artifact.Image.Declares, d.Spec.Container.Volumes = fsm.Declared([]string{"/data"}), nil
					d.Spec.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/db", Target: "/data"}}}
				}
			}
			b.Project.Volumes = nil
			l.Must(t, b)
			s, stops := l.State(), level == fsm.Level9
			for _, w := range s.ActiveWorkloads(l.project()) {
				want := stops && w.Service != "web"
				if nodes := s.UnmanagedDataNodes(w); w.Stopped != want || slices.Equal(nodes, []string{"n1"}) != want {
					t.Errorf("level %d: service %q has stopped = %t and must run on %q", level, w.Service, w.Stopped, nodes)
				}
			}
			if l.project().Stopped() != (stops && !compose) {
				t.Errorf("level %d, compose %t: the project is %+v", level, compose, l.project().Health)
			}
		}
	}
}

func TestProjectImportKeepsTheSnapshotKey(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.SnapshotKey{Project: "db", Key: fsm.Sealed{Key: "k1", Box: []byte("box")}})
	if l.Must(t, l.exportAndDelete()); l.project().SnapshotKey == nil {
		t.Error("the project would get a new key")
	}
}

func TestAnImportedSnapshotIsFoundAfterAnUnknownMove(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	b, catalog := l.exportAndDelete(), catalogOf(1000, 2000)
	catalog.Snapshots[1].Node, catalog.Recover = "n2", false
	l.SetSnapshotsTo(t, "s3://bucket")
	l.Must(t, b, catalog)
	if v := l.State().LatestSnapshot("db", "data", l.project().Volumes[0].Node); v == nil || v.Number != 2 {
		t.Errorf("the newest snapshot is %+v", v)
	}
}

func TestAProjectIsImportedStoppedOnRequest(t *testing.T) {
	for _, compose := range []bool{false, true} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, compose)
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		b := l.exportAndDelete()
		b.Stop()
		l.Must(t, b)
		running := func(w *fsm.Deployment) bool { return !w.Stopped }
		if !l.project().Stopped() || slices.ContainsFunc(l.State().ActiveWorkloads(l.project()), running) {
			t.Errorf("compose %t: the project is %+v", compose, l.project().Health)
		}
	}
}

func TestAnImportedServiceKeepsTheTimeOfItsStop(t *testing.T) {
	for _, compose := range []bool{false, true} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, compose)
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ProjectStop{Project: "db"})
		application, project := l.State().StoppedSince(l.project())
		l.tryLater(60_000, l.exportAndDelete())
		if a, p := l.State().StoppedSince(l.project()); a != application || (a != 0) != compose || p <= project {
			t.Errorf("compose %t: the times %d and %d have become %d and %d", compose, application, project, a, p)
		}
	}
}

func TestAnImportedImageStaysPrivate(t *testing.T) {
	for _, credential := range []string{"", "registry"} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
		l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest},
			fsm.CredentialSet{Name: "registry", Type: fsm.CredentialRegistry, Server: "registry.example.org", Secret: fsm.Sealed{Key: strings.Repeat("k", 16), Box: make([]byte, 64)}})
		id := fsm.NewID() // another deployment of the same image
		l.Must(t, fsm.DeploymentCreate{ID: id, Project: "other", Create: true, Spec: fsm.DefaultSpec(),
			Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1", Credential: credential}}},
			fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		l.FinishImage(t, id, "n1")
		l.Must(t, l.exportAndDelete())
		if got := l.State().ActiveOf(l.project()).HasPrivateImage(); got != (credential != "") {
			t.Errorf("with the credential %q, the image is private: %t", credential, got)
		}
	}
}

func TestProjectImportRejectsInconsistentSpecs(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	b := l.exportAndDelete()
	one, first := make([]fsm.Spec, 1), []int{0}
	for _, b.Specs = range []*fsm.ImportedSpecs{{}, {Of: first}, {Of: first, Specs: one}, {Of: first, Specs: one, Variables: [][]int{{-1}}},
		{Of: first, Specs: one, Variables: [][]int{first}, Names: []string{"A"}}} {
		l.refuse(errs.BadCommand, b)
	}
}

func TestAnImportedDeploymentRemembersThatItInherits(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	b := l.exportAndDelete()
	b.Deployments[0].Inherits = fsm.NewID()
	if l.Must(t, b); l.State().ActiveOf(l.project()).Inherits == "" {
		t.Error("the import has dropped the origin")
	}
}

func TestAnImportedDeploymentRemembersHowItWasBuilt(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	b := l.exportAndDelete()
	b.Deployments[0].PhaseMetadata = map[string]string{fsm.MetadataGenerated: "true", fsm.MetadataComposeFiles: "a.yaml, b.yaml"}
	l.Must(t, b)
	l.Must(t, l.exportAndDelete())
	if got := l.State().RecordedGenerated(l.State().ActiveOf(l.project())); got != "true" {
		t.Errorf("after two restores, the record is %q", got)
	}
	if got := l.State().RecordedComposeFiles(l.State().ActiveOf(l.project())); got != "a.yaml, b.yaml" {
		t.Errorf("after two restores, the compose files are %q", got)
	}
}

func TestAVolumeIsRecoveredIfManySnapshotsOfOthersFollowItsLast(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	b, snapshots := l.exportAndDelete(), catalogOf(slices.Repeat([]fsm.Time{2000}, 250)...)
	for i := range snapshots.Snapshots[1:] {
		snapshots.Snapshots[i+1].Volumes = []string{"other"}
	}
	snapshots.BackupAt = 1000
	parts := snapshots.Split()
	b.Snapshots, b.Data = &parts[0], []fsm.KeptVolumes{{Digest: "sha256:" + strings.Repeat("b", 64), Size: 1, Names: []string{"data"}, From: "n1", Holder: "n2"}}
	l.Must(t, b)
	for _, part := range parts[1:] {
		l.Must(t, part)
	}
	if next, recovers := l.State().NextRecovery(l.project()); !recovers || next.Snapshot != 1 || len(l.State().VolumeSnapshots("db")) != 250 {
		t.Errorf("the recovery is %+v, and the project is %+v", next, l.project())
	}
}

func TestSplitLimitsTheSizeOfImports(t *testing.T) {
	b, total := catalogOf(make([]fsm.Time, 100)...), 0
	for i := range b.Snapshots {
		b.Snapshots[i].Volumes = []string{strings.Repeat("v", 12_000)}
	}
	for _, part := range b.Split() {
		if total += len(part.Snapshots); len(fsm.NewCommand(part, "test").Encode()) > 256<<10 {
			t.Errorf("a command with %d snapshots is too large", len(part.Snapshots))
		}
	}
	if total != len(b.Snapshots) {
		t.Errorf("the commands have %d snapshots", total)
	}
}

func TestTheFirstPartOfAnImportHasTheNewestSnapshotByTime(t *testing.T) {
	b := catalogOf(slices.Repeat([]fsm.Time{1000}, 250)...)
	b.Snapshots[1].CreatedAt, b.Snapshots[0].Discarded = 2000, []string{"data"}
	if first := b.Split()[0]; first.Snapshots[0].Number != 2 || !first.Marked {
		t.Errorf("the first part begins with snapshot %d, and is marked: %t", first.Snapshots[0].Number, first.Marked)
	}
}

func TestARenumberedImportKeepsTheOrderOfANode(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	var times []fsm.Time
	for i := range fsm.Time(150) {
		times = append(times, 1000+i)
	}
	b := catalogOf(times...)
	for i := range b.Snapshots {
		b.Snapshots[i].Node, b.Snapshots[i].Volumes = "n2", []string{"other"}
	}
	for _, part := range b.Split() {
		l.Must(t, part)
	}
	if v := l.State().ChooseSnapshot(fsm.SnapshotQuery{Project: "db", Volumes: []string{"other"}, Node: "n2"}).Snapshot; v == nil || v.CreatedAt != times[149] {
		t.Errorf("got %+v", v)
	}
}

func TestARestoreFromABackupNamesTheSnapshotOfAMovedReplica(t *testing.T) {
	for readAt, want := range map[fsm.Time]bool{1500: true, 2500: false} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
		b, snapshots := l.exportAndDelete(), catalogOf(1000, 2000)
		snapshots.Snapshots[1].Node, snapshots.Volumes = "n4", []fsm.VolumeRecord{{Name: "data", Node: "n4"}, {Name: "data", Node: "n5"}}
		snapshots.BackupAt, b.Snapshots = readAt, &snapshots
		b.Data = []fsm.KeptVolumes{{Digest: "sha256:" + strings.Repeat("b", 64), Size: 1, Names: []string{"data"}, From: "n1", Holder: "n2", ReadAt: readAt}}
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, b)
		got := api.ImportedProjectOf(l.State(), l.project())
		if !got.Volumes[0].Backup || strings.Contains(strings.Join(got.Warnings, ""), "kontiki volume restore db --snapshot 2 --volume data") != want {
			t.Errorf("with data that was read at %d, the result is %+v", readAt, got)
		}
	}
}
