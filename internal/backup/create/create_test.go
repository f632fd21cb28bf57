package create

import (
	"context"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
	"kontiki/internal/blob"
	"kontiki/internal/engine"
	"kontiki/internal/volume/transfer"
	"kontiki/pki"
)

// A backup without volume data is valid but reports what it lacks. Otherwise users would only find out when restoring
// it.
func TestDescribeMissing(t *testing.T) {
	volumes := []backup.Volume{{Project: "shop", Path: "/a"}, {Project: "shop", Path: "/b"}, {Project: "docs", Path: "/a"}}
	for want, m := range map[string]backup.Manifest{
		"":                                      {Volumes: volumes, Data: []backup.VolumeData{{Project: "shop"}, {Project: "docs"}}},
		"the data of the volumes of shop, docs": {Volumes: volumes},
		"the volumes of project docs on node n1: gone; the blob abc": {Volumes: volumes, Data: []backup.VolumeData{{Project: "shop"}},
			DataMissing: []string{"project docs on node n1: gone"}, Missing: []string{"abc"}},
	} {
		if got := DescribeMissing(m); got != want {
			t.Errorf("it lacks %q, should be %q", got, want)
		}
	}
}

func TestABackupIsComparedWithTheRecordedVolumes(t *testing.T) {
	present, missing := fsm.VolumeRecord{Name: "b", Node: "n1"}, fsm.VolumeRecord{Name: "b", Node: "n1", Missing: "gone"}
	for name, tt := range map[string]struct {
		record  fsm.VolumeRecord
		kept    []fsm.KeptVolumes
		read    []string
		problem string
		dropped bool
	}{
		"complete":             {record: present, read: []string{"a", "b"}},
		"on another node":      {record: fsm.VolumeRecord{Name: "b", Node: "n2"}, read: []string{"a"}},
		"not yet reported":     {record: present, read: []string{"a"}, problem: "the node's Docker engine does not have volume b"},
		"missing":              {record: missing, read: []string{"a"}, problem: "volume b is missing: gone"},
		"replaced":             {record: missing, read: []string{"a", "b"}, problem: "none is included because one was replaced, volume b is missing: gone", dropped: true},
		"waiting for its data": {record: missing, kept: []fsm.KeptVolumes{{From: "n1", Names: []string{"b"}}}},
	} {
		data, problem := backup.VolumeData{Node: "n1", Names: tt.read, Digest: "digest"}, ""
		if err := checkExpected(&fsm.Project{Kept: tt.kept}, []fsm.VolumeRecord{tt.record}, &data); err != nil {
			problem = errs.From(err).Message
		}
		if problem != tt.problem || (data.Digest == "") != tt.dropped {
			t.Errorf("%s: problem %q, data %+v", name, problem, data)
		}
	}
}

// A rollback to a deployment without the missing volume must not let a backup replace the last one that has its data.
func TestAMissingVolumeThatIsNotMountedMakesABackupIncomplete(t *testing.T) {
	mounted := fsm.VolumeRecord{Name: "mounted", Node: "n1", Missing: "gone"}
	p := &fsm.Project{Name: "db", Kept: []fsm.KeptVolumes{{From: "n1", Names: []string{"restoring"}}}, Volumes: []fsm.VolumeRecord{
		mounted, {Name: "old", Node: "n1", Missing: "gone"}, {Name: "present", Node: "n1"}, {Name: "restoring", Node: "n1", Missing: "gone"}}}
	got := missingUnused(p, []fsm.VolumeRecord{mounted})
	if len(got) != 1 || !strings.Contains(got[0], "project db on node n1: unused volume old is missing") {
		t.Errorf("the backup lacks %q", got)
	}
}

// bareEngine is an engine without volumes, as after a change of docker_host.
type bareEngine struct{ engine.Engine }

func (bareEngine) ReadVolumes(context.Context, string, io.Writer, func()) ([]string, error) {
	return nil, nil
}

// An engine that has none of a container's volumes has either lost them or is a different engine.
func TestVolumesThatTheEngineDoesNotHaveAreMissing(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker})
	for project, volumes := range map[string][]fsm.Volume{"plain": nil, "shop": {{Name: "data", Path: "/data"}}} {
		spec := fsm.DefaultSpec()
		spec.Container.Volumes = volumes
		log.DeployImage(t, project, "n1", spec)
	}
	volumes := &transfer.Volumes{Node: "n1", Replica: log.FSM, Engine: bareEngine{}, Read: bareEngine{}.ReadVolumes}
	var c backup.Content
	if err := AddVolumes(t.Context(), volumes, log.State(), nil, &c, false, func() {}); err != nil {
		t.Fatal(err)
	}
	if missing := DescribeMissing(c.Manifest); len(c.DataMissing) != 1 || !strings.Contains(missing, "the volumes of project shop on node n1: the node's Docker engine has none") {
		t.Errorf("it lacks %q", missing)
	}
	c = backup.Content{}
	if err := AddVolumes(t.Context(), volumes, log.State(), nil, &c, false, func() {}, "shop"); err != nil || len(c.DataMissing) > 0 {
		t.Errorf("a project that is omitted on purpose makes the backup incomplete: %q, %v", c.DataMissing, err)
	}
}

func TestUnreadablePreviewVolumesDoNotMakeABackupIncomplete(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "shop", "n1", spec)
	id, commit, digest := fsm.NewID(), strings.Repeat("a", 40), "sha256:"+strings.Repeat("0", 64)
	step := func(phase fsm.Phase) fsm.StepKey {
		return fsm.StepKey{Deployment: id, Phase: phase, Attempt: 1, Node: "n1"}
	}
	log.Must(t, fsm.ProjectHook{Project: "shop", Hook: &fsm.Hook{Secret: fsm.Sealed{Key: "k1", Box: []byte("sealed")}, Git: fsm.Git{URL: "https://git.example.org/shop.git"}}},
		fsm.PreviewsEnable{Project: "shop"},
		fsm.PullRequestUpdate{ID: id, Project: "shop", Info: fsm.PullRequestInfo{Provider: fsm.GitHub, Number: 7, Commit: commit, UpdatedAt: 1}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}},
		fsm.StepReport{StepKey: step(fsm.PhasePullingSource), Resolved: &fsm.Resolved{Commit: commit, Digest: digest, Format: "tar"}},
		fsm.StepReport{StepKey: step(fsm.PhaseBuilding), Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: digest}}})
	log.FinishImage(t, id, "n1")
	s := log.State()
	if p := s.Project("pr7--shop"); len(nodesWithVolumes(s, p, s.ExpectedVolumes(p))) != 1 {
		t.Fatalf("the preview has no volumes: %+v", s.Deployment(id))
	}
	volumes := &transfer.Volumes{Node: "n1", Replica: log.FSM, Engine: bareEngine{}, Read: bareEngine{}.ReadVolumes}
	var c backup.Content
	if err := AddVolumes(t.Context(), volumes, s, nil, &c, false, func() {}); err != nil {
		t.Fatal(err)
	}
	if len(c.DataMissing) != 1 || !strings.HasPrefix(c.DataMissing[0], "project shop ") {
		t.Errorf("the backup lacks %q, want only the volumes of shop", c.DataMissing)
	}
}

type noSecrets struct{ Secrets }

func (noSecrets) Needed(context.Context, *fsm.State) (map[string][]byte, error) { return nil, nil }

type localBlobs struct {
	Blobs
	store *blob.Store
}

func (b localBlobs) Hold() (*blob.Hold, error) { return b.store.Hold() }

func (localBlobs) Pin(_ context.Context, _ *blob.Hold, digest string, _ func()) (blob.Ref, error) {
	return blob.Ref{}, errs.New(errs.BlobMissing, "no node has %s", digest)
}

// newCreator returns a Creator that keeps its blobs in dir, and a recipient for its backups.
func newCreator(t *testing.T, log *fsmtest.Log, dir string) (*Creator, string) {
	t.Helper()
	store, err := blob.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := pki.NewCA(fsm.NewID())
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := pki.Issue([]*pki.CA{ca}, "n1", nil)
	if err != nil {
		t.Fatal(err)
	}
	recipient, _, err := backup.NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return &Creator{Replica: log.FSM, CatchUp: func(context.Context) error { return nil }, Term: func() uint64 { return 1 },
		Bundle: func() *pki.Bundle { return bundle }, Secrets: noSecrets{}, Blobs: localBlobs{store: store}}, recipient
}

// switchingVolumes promotes the member on n2 before the first read.
type switchingVolumes struct {
	nodeVolumes
	log *fsmtest.Replicated
}

func (v switchingVolumes) Open(ctx context.Context, node, project string, progress func()) (io.ReadCloser, func() []string, error) {
	if v.log.Group().PrimaryNode() == "n1" {
		v.log.Fence()
		v.log.Promote("n2")
	}
	return v.nodeVolumes.Open(ctx, node, project, progress)
}

func TestABackupStartsOverAfterASwitchover(t *testing.T) {
	log := fsmtest.NewSharingNode(t, fsm.SnapshotPolicy{})
	c, recipient := newCreator(t, log.Log, t.TempDir())
	c.Volumes = switchingVolumes{nodeVolumes{t: t, of: map[string][]string{"n1": {"uploads"}, "n2": {"data"}}}, log}
	p, err := c.prepare(t.Context(), api.Backup{Volumes: true, Recipients: []string{recipient}}, false, func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer p.release()
	if len(p.DataMissing) > 0 || len(p.Data) != 2 {
		t.Errorf("the backup has %+v, and lacks %q", p.Data, p.DataMissing)
	}
}

func TestABackupLacksADatabaseWhosePrimaryWasRemoved(t *testing.T) {
	log := fsmtest.NewReplicated(t, 3)
	log.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "v1", "v1"))
	log.Protect("n2", "n3")
	log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"})
	if c := backUp(t, log.State(), nil); len(c.DataMissing) != 1 || !strings.Contains(c.DataMissing[0], "no standby has taken over") {
		t.Errorf("the backup has %+v, and lacks %q", c.Data, c.DataMissing)
	}
	if err := log.Try(fsm.SnapshotCreate{Project: "shop"}); err == nil || !strings.Contains(err.Error(), "has no primary") {
		t.Errorf("a snapshot: %v", err)
	}
}

// A request can fail between preparing and writing, for example if its audit record cannot be committed.
func TestABackupThatIsNeverWrittenIsReleased(t *testing.T) {
	dir := t.TempDir()
	c, recipient := newCreator(t, fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1"}), dir)
	holds := func() []string {
		found, _ := fs.Glob(os.DirFS(dir), "*/held-*") // the pattern is valid
		return found
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if _, _, err := c.Backup(ctx, api.Backup{Recipients: []string{recipient}}); err != nil || len(holds()) != 1 {
			t.Fatalf("holds %v: %v", holds(), err)
		}
		cancel()
		synctest.Wait()
		if left := holds(); len(left) > 0 {
			t.Errorf("%v was not released", left)
		}
	})
}
