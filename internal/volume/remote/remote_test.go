package remote

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
	"kontiki/internal/blob"
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote/layout"
	"kontiki/internal/volume/snapshot"
)

// service is an S3 server, and what all clusters of a test share.
type service struct {
	clock skewedClock
	*s3mem.Backend
	t      *testing.T
	keys   *secret.Keyring
	denied atomic.Bool
	// intercept, if set, sees each request first, and returns true if it has responded.
	intercept atomic.Pointer[func(w http.ResponseWriter, r *http.Request, s3 http.Handler) bool]
	uploads   atomic.Int64      // uploads of snapshot files
	files     map[string][]byte // the snapshot files on the nodes, by digest
}

// cluster has the project "db", with the volume "data" on n1.
type cluster struct {
	*service
	*fsmtest.Log
	uploader *Uploader
	progress map[string]*progress
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// skewedClock is the S3 service's clock.
type skewedClock struct{ ahead atomic.Int64 }

func (c *skewedClock) Now() time.Time                  { return time.Now().Add(time.Duration(c.ahead.Load())).UTC() }
func (c *skewedClock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }

func newCluster(t *testing.T) *cluster {
	s := &service{t: t, files: map[string][]byte{}}
	s.Backend = s3mem.New(s3mem.WithTimeSource(&s.clock))
	must(t, s.CreateBucket("bucket"))
	s3 := gofakes3.New(s.Backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.denied.Load() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		if f := s.intercept.Load(); f != nil && (*f)(w, r, s3) {
			return
		}
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/files/") {
			s.uploads.Add(1)
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	var id string
	var err error
	s.keys, id, err = secret.Create(t.TempDir())
	must(t, err)
	c := s.cluster(fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}))
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.SecretKey{Key: id})
	c.Must(t, fsm.CredentialSet{Name: "s3", Type: fsm.CredentialS3, Server: "s3.example.org", Username: "access", Secret: c.seal("credential/s3", "secret")})
	settings := c.State().Settings()
	settings.BackupCredential, settings.BackupEndpoint, settings.SnapshotsTo = "s3", server.URL, "s3://bucket/snapshots/"
	c.Must(t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: settings})
	c.deploy("db")
	return c
}

func (s *service) cluster(log *fsmtest.Log) *cluster {
	storage := &Storage{State: log.State, Secrets: secret.NewSealer(secret.Config{Keys: s.keys, State: log.State}), Key: layout.ClusterKey("key of the cluster")}
	return &cluster{s, log, &Uploader{Storage: storage, Node: "n1", Replica: log.FSM, Propose: log.Propose, Logger: slog.New(slog.DiscardHandler),
		CatchUp: func(context.Context) error { return nil },
		OpenFile: func(_ context.Context, _, digest string) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(s.files[digest])), nil
		}}, map[string]*progress{}}
}

// restored returns the cluster that is restored from a backup at the log index, with the node n2.
func (c *cluster) restored(index uint64) *cluster {
	next := c.cluster(c.Until(index))
	token := strings.Repeat("a", 64)
	next.Must(c.t, fsm.JoinTokenCreate{ID: token, ExpiresAt: 1 << 50}, fsm.NodeJoin{TokenID: token, Node: fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker}},
		fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.SnapshotsDisown{}, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "restored"}, fsm.NodeRemove{ID: "n1"})
	return next
}

func (c *cluster) seal(scope, value string) fsm.Sealed {
	sealed, err := c.uploader.Secrets.SealSecret(c.t.Context(), scope, value)
	must(c.t, err)
	return sealed
}

func (c *cluster) deploy(project string) {
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	c.DeployImage(c.t, project, "n1", spec)
}

func (s *service) file(content []byte) blob.Ref {
	ref := blob.Ref{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(content)), Size: int64(len(content))}
	s.files[ref.Digest] = content
	return ref
}

// snapshot creates a snapshot that consists of a root, a manifest and one pack.
func (c *cluster) snapshot(project, pack string) {
	c.snapshotBy(fsm.SnapshotCreate{Project: project}, project, pack)
}

func (c *cluster) snapshotBy(request fsm.Body, project, pack string, bases ...fsm.DatabaseBase) {
	root, err := json.Marshal(snapshot.Root{Version: snapshot.Version, Manifest: c.file([]byte(rand.Text())), Packs: []snapshot.Pack{{Ref: c.file([]byte(pack))}}})
	must(c.t, err)
	c.Must(c.t, fsm.SnapshotKey{Project: project, Key: c.seal(secret.ScopeSnapshots(project), rand.Text())}, request)
	s := c.State()
	c.Must(c.t, fsm.SnapshotReport{Ref: s.VolumeSnapshot(project, s.Project(project).LastSnapshot).Ref(), Root: c.file(root).Digest, Bases: bases})
}

func (c *cluster) progressOf(project string) *progress {
	name := projectDir(c.State().Project(project))
	if c.progress[name] == nil {
		c.progress[name] = &progress{}
	}
	return c.progress[name]
}

func (c *cluster) sync(project string) error {
	return c.uploader.sync(c.t.Context(), project, c.progressOf(project))
}

func (c *cluster) importSnapshots(generation string) (api.ImportedSnapshots, error) {
	return c.uploader.ImportSnapshots(c.t.Context(), api.ImportSnapshots{Generation: generation, Restore: true}, nil, c.Try)
}

// objects returns the keys that contain part.
func (s *service) objects(part string) (keys []string) {
	all, err := s.ListBucket("bucket", &gofakes3.Prefix{}, gofakes3.ListBucketPage{})
	must(s.t, err)
	for _, o := range all.Contents {
		if strings.Contains(o.Key, part) {
			keys = append(keys, o.Key)
		}
	}
	return keys
}

func (s *service) overwrite(key, content string) {
	_, err := s.PutObject("bucket", key, map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)}, strings.NewReader(content), int64(len(content)), nil)
	must(s.t, err)
}

// want checks which of a project's snapshots are in S3, and how many files the bucket has.
func (c *cluster) want(project string, files int, numbers ...uint64) {
	c.t.Helper()
	var got []uint64
	for _, v := range c.State().VolumeSnapshots(project) {
		if v.S3 != "" {
			got = append(got, v.Number)
		}
	}
	if stored := c.objects("/files/"); !slices.Equal(got, numbers) || len(stored) != files {
		c.t.Fatalf("S3 has the snapshots %v and %d files, want %v and %d", got, len(stored), numbers, files)
	}
}

func TestUploadsAreIncrementalAndFollowRetention(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "shared")
	c.snapshot("db", "shared")
	must(t, c.sync("db"))
	c.want("db", 5, 1, 2)
	if got := c.uploads.Load(); got != 5 {
		t.Errorf("%d uploads, want 5", got)
	}

	c.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1}, fsm.SnapshotCreate{Project: "db"})
	must(t, c.sync("db"))
	c.want("db", 5, 2) // the pending snapshot may use any file
	c.Must(t, fsm.SnapshotDelete{Project: "db", Number: 3})
	must(t, c.sync("db"))
	c.want("db", 3, 2)
}

func TestErrorsDeleteNothingAndAreReported(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	c.denied.Store(true)
	for i := range reportAfter {
		if reported := c.State().Project("db").SnapshotUploadError; reported != "" {
			t.Fatalf("reported after %d failures: %s", i, reported)
		}
		c.uploader.attempt(t.Context(), "db", c.progressOf("db"))
	}
	if reported := c.State().Project("db").SnapshotUploadError; !strings.Contains(reported, "access key") {
		t.Errorf("the error is %q", reported)
	}
	c.want("db", 3, 1)
	if _, err := c.restored(c.Applied()).importSnapshots(""); err == nil {
		t.Error("an unreadable bucket was taken for an empty one")
	}
	c.denied.Store(false)
	c.uploader.attempt(t.Context(), "db", c.progressOf("db"))
	if reported := c.State().Project("db").SnapshotUploadError; reported != "" {
		t.Errorf("the error remains: %s", reported)
	}

	c.snapshot("db", "damaged on the node")
	c.files[c.file([]byte("damaged on the node")).Digest] = []byte("DAMAGED on the node")
	if err := c.sync("db"); errs.CodeOf(err) != errs.Digest {
		t.Errorf("got %v", err)
	}
	c.want("db", 4, 1)
}

func TestAnUnreadableFormerDestinationDoesNotBlockUploads(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "pack")
	c.Must(t, fsm.SnapshotS3Copy{Ref: c.State().VolumeSnapshot("db", 1).Ref(), S3: "s3://deleted-bucket/db"})
	if c.sync("db") == nil {
		t.Error("the unreadable copy is not reported")
	}
	c.want("db", 3, 1)
	must(t, c.sync("db"))
}

func TestDamageIsRepairedOrWithdrawn(t *testing.T) {
	c := newCluster(t)
	var pack string
	for i := 0; pack == "" || !sampled(c.file([]byte(pack)).Digest, time.Now()); i++ {
		pack = fmt.Sprintf("pack %06d", i)
	}
	c.snapshot("db", pack)
	must(t, c.sync("db"))
	digest := c.file([]byte(pack)).Digest
	key := c.objects(fileName(digest))[0]
	for _, damage := range []func(){
		func() { c.overwrite(key, strings.ToUpper(pack)) },
		func() { _, err := c.DeleteObject("bucket", key); must(t, err) },
	} {
		damage()
		c.progressOf("db").verified = time.Time{}
		must(t, c.sync("db"))
		if !sampled(digest, time.Now()) {
			return // the day has changed
		}
		must(t, c.uploader.Download(t.Context(), c.State().VolumeSnapshot("db", 1).S3, digest, func(r io.Reader) error { return copyVerified(io.Discard, r, digest) }))
	}

	// Without another copy, the snapshot is no longer offered, and its other files are kept in case the damage is undone.
	c.Must(t, fsm.SnapshotCopy{Ref: c.State().VolumeSnapshot("db", 1).Ref(), Node: "n1", Lost: true})
	delete(c.files, digest)
	c.overwrite(key, "short")
	must(t, c.sync("db"))
	c.want("db", 3)
	c.overwrite(key, pack)
	must(t, c.sync("db"))
	c.want("db", 3, 1)
}

func TestAWithdrawnCopyRepairsTheOneInS3(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	v, pack := c.State().VolumeSnapshot("db", 1), c.file([]byte("pack")).Digest
	files, err := snapshot.Files(c.files[v.Root])
	must(t, err)
	c.files[files[0].Digest] = []byte("damaged on the node")
	c.Must(t, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n1", Lost: true})
	_, err = c.DeleteObject("bucket", c.objects(fileName(pack))[0])
	must(t, err)
	must(t, c.sync("db"))
	c.want("db", 3, 1)
}

func TestNothingIsDeletedWhileTheNodeOfAWithdrawnCopyIsAway(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	v := c.State().VolumeSnapshot("db", 1)
	c.Must(t, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n1", Lost: true}, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	_, err := c.DeleteObject("bucket", c.objects(fileName(v.Root))[0])
	must(t, err)
	clear(c.progress) // a new leader has not read the root
	for range 2 {
		if err := c.sync("db"); err == nil || len(c.objects(fileName(c.file([]byte("pack")).Digest))) == 0 {
			t.Fatalf("the pass ends with %v, and leaves %v", err, c.objects(""))
		}
	}
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	must(t, c.sync("db"))
	c.want("db", 2)
}

func TestAnInterruptedUploadIsNotListed(t *testing.T) {
	for _, point := range []string{"snapshot.s3.upload.after", "snapshot.s3.catalog.before", "snapshot.s3.report.before"} {
		c := newCluster(t)
		c.snapshot("db", "pack")
		must(t, fault.Arm(point+"=error", t.TempDir()))
		err := c.sync("db")
		must(t, fault.Arm("", ""))
		if err == nil || c.State().VolumeSnapshot("db", 1).S3 != "" {
			t.Fatalf("%s: the copy is recorded: %v", point, err)
		}
		must(t, c.sync("db"))
		c.want("db", 3, 1)
		if got := c.uploads.Load(); got != 3 {
			t.Errorf("%s: %d uploads, want 3", point, got)
		}
	}
}

func TestAnOlderBackupFindsNewerSnapshots(t *testing.T) {
	c := newCluster(t)
	withoutKey := c.Applied()
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	withKey := c.Applied()
	c.snapshot("db", "second")
	c.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1}, fsm.SnapshotCreate{Project: "db"}, fsm.SnapshotDelete{Project: "db", Number: 3})
	c.deploy("later")
	c.snapshot("later", "third")
	must(t, c.sync("db"))
	must(t, c.sync("later"))
	key := func(c *cluster) string {
		text, err := c.uploader.Secrets.OpenSecret(t.Context(), secret.ScopeSnapshots("db"), *c.State().Project("db").SnapshotKey)
		must(t, err)
		return text
	}
	for _, index := range []uint64{withoutKey, withKey} {
		next := c.restored(index)
		for range 2 {
			imported, err := next.importSnapshots("")
			must(t, err)
			if p := imported.Projects; len(p) != 2 || p[0].Volumes[0].Snapshot != 2 || p[1].Deployed || p[1].Volumes[0].Snapshot != 1 {
				t.Fatalf("imported %+v", imported)
			}
		}
		s := next.State()
		if b, ok := s.NextRecovery(s.Project("db")); !ok || b.Snapshot != 2 || len(s.VolumeSnapshots("db")) != 1 || s.Project("db").LastSnapshot != 3 || key(next) != key(c) {
			t.Errorf("the recovery is %+v, and the project is %+v", b, s.Project("db"))
		}
	}
	other := c.restored(withKey)
	other.uploader.Key = layout.ClusterKey("another key")
	if _, err := other.importSnapshots(""); errs.CodeOf(err) != errs.Digest {
		t.Errorf("with another cluster's key: %v", err)
	}
}

func TestAnImportFailsIfItCannotBeComparedWithTheBackup(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	_, err := c.restored(c.Applied()).uploader.ImportSnapshots(t.Context(), api.ImportSnapshots{Restore: true},
		func(*fsm.SnapshotsImport) error { return errs.New(errs.Unavailable, "cannot list the WAL") },
		func(b fsm.Body) error { return fmt.Errorf("committed %T", b) })
	if errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("got %v", err)
	}
}

func TestGeneratedVariablesAreRestoredFromTheCatalog(t *testing.T) {
	c := newCluster(t)
	set := func(env map[string]string) {
		sealed, err := c.uploader.Secrets.SealEnv(t.Context(), env)
		must(t, err)
		c.Must(t, fsm.ProjectEnv{Project: "db", Set: sealed})
	}
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	set(map[string]string{"SERVICE_USER_DB": "from the backup"})
	backup := c.Applied()
	set(map[string]string{"SERVICE_USER_DB": "later", "SERVICE_PASSWORD_DB": "generated", "TOKEN": "the user's own"})
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	next := c.restored(backup)
	_, err := next.importSnapshots("")
	must(t, err)
	env, err := next.uploader.Secrets.Env(t.Context(), next.State().Project("db").Env)
	if want := map[string]string{"SERVICE_USER_DB": "from the backup", "SERVICE_PASSWORD_DB": "generated"}; err != nil || !maps.Equal(env, want) {
		t.Errorf("the variables are %v: %v", env, err)
	}
}

func TestAnImportWaitsForTheLevelOfItsSnapshots(t *testing.T) {
	c := newCluster(t)
	backup, upgrade := c.Applied(), fsm.ClusterLevel{Level: fsm.Level9}
	c.Must(t, upgrade)
	c.snapshotBy(fsm.SnapshotCreate{Project: "db"}, "db", "first", fsm.DatabaseBase{Volume: "data", Archive: "a", Timeline: 1, Time: 1})
	must(t, c.sync("db"))
	next := c.restored(backup)
	if _, err := next.importSnapshots(""); errs.CodeOf(err) != errs.UpgradePending {
		t.Errorf("at level 8: %v", err)
	}
	next.Must(t, upgrade)
	if _, err := next.importSnapshots(""); err != nil || len(next.State().VolumeSnapshot("db", 1).Bases) != 1 {
		t.Errorf("at level 9: %v", err)
	}
}

func TestAnImportNamesTheSnapshotThatAVolumeDoesNotUse(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	backup := c.Applied()
	c.snapshot("db", "second")
	c.snapshot("db", "third")
	must(t, c.sync("db"))

	existing := c.cluster(c.Until(backup)) // its volume has the data of the backup
	existing.Must(t, fsm.SnapshotsDisown{})
	existing.snapshot("db", "uses number 2 again")
	for range 2 {
		imported, err := existing.importSnapshots("")
		must(t, err)
		if w := imported.Projects[0].Warnings; len(w) != 1 || !strings.HasSuffix(w[0], "kontiki volume restore db --snapshot 5 --volume data") { // 2 and 3 are renumbered
			t.Errorf("with an existing volume, the warnings are %q", w)
		}
	}
	current := c.cluster(c.Until(c.Applied()))
	current.Must(t, fsm.SnapshotsDisown{})
	for _, next := range []*cluster{current, c.restored(backup)} {
		if imported, err := next.importSnapshots(""); err != nil || len(imported.Projects[0].Warnings) > 0 {
			t.Errorf("imported %+v: %v", imported, err)
		}
	}
}

func TestADrillIsNotTakenForProduction(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	drill := c.restored(c.Applied())
	must(t, drill.sync("db"))
	c.clock.ahead.Store(int64(time.Minute))
	c.snapshot("db", "later")
	must(t, c.sync("db"))
	fromDrill := c.cluster(drill.Until(drill.Applied()))
	fromDrill.Must(t, fsm.SnapshotsDisown{})
	for name, importer := range map[string]*cluster{"production": c, "a cluster from the drill's backup": fromDrill} {
		if _, err := importer.importSnapshots(""); err == nil || errs.From(err).Field != "generation" {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestARestoredClusterDeletesNothingOfTheFormerOne(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	backup := c.Applied()
	c.snapshot("db", "second")
	must(t, c.sync("db"))
	generation := c.State().Cluster().Generation
	before := c.objects(generation)

	drill := c.restored(backup) // it does not know snapshot 2
	must(t, drill.sync("db"))
	drill.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
	must(t, drill.sync("db"))
	drill.Must(t, fsm.ProjectDelete{Name: "db"})
	for range 2 {
		must(t, drill.uploader.expire(t.Context(), time.Now()))
	}
	next := c.restored(backup)
	if _, err := next.importSnapshots(""); errs.From(err).Field != "generation" {
		t.Errorf("with a more recent generation: %v", err)
	}
	_, err := next.importSnapshots(generation)
	must(t, err)
	next.want("db", 6, 1, 2)
	must(t, drill.uploader.expire(t.Context(), time.Now().Add(2*keepDeleted)))
	if after := c.objects(""); !slices.Equal(before, after) {
		t.Errorf("the bucket has %q, want %q", after, before)
	}
}

func TestADeletedProjectExpiresAfterAWeek(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	deleted := c.State().Project("db")
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	expire := func(after time.Duration) {
		c.Must(t, fsm.ClusterUptime{Uptime: fsm.Millis((keepDeleted + after).Milliseconds())})
		must(t, c.uploader.expire(t.Context(), time.Now().Add(after)))
	}
	expire(0)
	stored := c.objects("")
	if must(t, c.uploader.expire(t.Context(), time.Now().Add(2*keepDeleted))); !slices.Equal(c.objects(""), stored) {
		t.Fatal("a clock that is ahead has deleted the snapshots")
	}
	expire(keepDeleted - time.Hour)
	if imported, err := c.importSnapshots(c.State().Cluster().Generation); err != nil || len(imported.Projects) > 0 {
		t.Errorf("imported %+v: %v", imported, err)
	}

	key, err := c.uploader.Key.Project("db")
	must(t, err)
	b, _, err := c.uploader.FindProject(t.Context(), deleted, key, layout.OwnGeneration(c.State()))
	must(t, err)
	later := fsm.NewCommand(*b, "test")
	later.Time += 60_000 // so that the new project has another directory
	if r := c.Append(later)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	expire(keepDeleted + time.Hour)
	c.want("db", 3, 1) // the restored project still uses the directory

	c.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
	if expire(keepDeleted + 2*time.Hour); !slices.Equal(c.objects(""), stored) {
		t.Error("the directory is not kept for a week after its last use")
	}
	expire(2*keepDeleted + 2*time.Hour)
	if left := c.objects(""); len(left) > 0 {
		t.Errorf("the bucket still has %q", left)
	}
}

func TestADeletedProjectDoesNotExpireWhileItsRestoredVolumeIsUnavailable(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	must(t, c.uploader.expire(t.Context(), time.Now()))
	restore := fsm.NewCommand(fsm.TrashRestore{Project: "db", IDs: []string{c.State().Trash()[0].ID}}, "test")
	restore.Time += 60_000 // so that the new project has another directory
	if r := c.Append(restore)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	for i, state := range []fsm.NodeState{fsm.NodeLost, fsm.NodeReady} {
		c.Must(t, fsm.ClusterUptime{Uptime: fsm.Millis(int64(i+1) * 2 * keepDeleted.Milliseconds())})
		c.Must(t, fsm.NodeStatus{ID: c.State().Project("db").Volumes[0].Node, State: state})
		must(t, c.uploader.expire(t.Context(), time.Now().Add(2*keepDeleted)))
		if left := c.objects(""); (len(left) > 0) != (state == fsm.NodeLost) {
			t.Errorf("the node is %s, and the bucket has %q", state, left)
		}
	}
}

func TestARemovedPreviewExpiresAndIsNotImported(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	name := fsm.PreviewName("db", 7)
	for _, key := range c.objects("/db.") { // an import that read this catalog would fail
		c.overwrite(strings.Replace(key, "/db.", "/"+name+".", 1), "data of the preview")
	}
	if imported, err := c.restored(c.Applied()).importSnapshots(""); err != nil || len(imported.Projects) != 1 {
		t.Errorf("imported %+v: %v", imported, err)
	}
	must(t, c.uploader.expire(t.Context(), time.Now()))
	must(t, c.uploader.expire(t.Context(), time.Now().Add(2*keepDeleted)))
	if left := c.objects(name); len(left) > 0 {
		t.Errorf("the bucket still has %q", left)
	}
	c.want("db", 3, 1)
}

func TestAnInterruptedImportIsFinished(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "first")
	c.snapshot("db", "second")
	must(t, c.sync("db"))
	deleted := c.State().Project("db")
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	key, err := c.uploader.Key.Project("db")
	must(t, err)
	b, _, err := c.uploader.FindProject(t.Context(), deleted, key, layout.OwnGeneration(c.State()))
	must(t, err)
	b.Snapshots, b.More = b.Snapshots[1:], true
	later := fsm.NewCommand(*b, "test")
	later.Time += 60_000 // so that the new project has another directory
	if r := c.Append(later)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	must(t, c.sync("db")) // its own catalog has the same key, but lacks the older snapshot

	rest, err := c.uploader.FindRemaining(t.Context(), c.State().Project("db"), key)
	must(t, err)
	c.Must(t, rest.Split()[0])
	if s := c.State(); len(s.VolumeSnapshots("db")) != 2 || s.Project("db").UnfinishedImport != "" {
		t.Errorf("the project is %+v, with %d snapshots", s.Project("db"), len(s.VolumeSnapshots("db")))
	}
}

// editListings makes the service replace each match of pattern in its listings of snapshot files.
func (s *service) editListings(pattern, replacement string) {
	s.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, s3 http.Handler) bool {
		if !strings.HasSuffix(r.URL.Query().Get("prefix"), "/files/") {
			return false
		}
		page := httptest.NewRecorder()
		s3.ServeHTTP(page, r)
		_, _ = w.Write(regexp.MustCompile(pattern).ReplaceAll(page.Body.Bytes(), []byte(replacement)))
		return true
	}))
}

// deny makes the service reject the requests with the given method for paths that contain part.
func (s *service) deny(method, part string) {
	s.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if r.Method != method || !strings.Contains(r.URL.Path, part) {
			return false
		}
		w.WriteHeader(http.StatusForbidden)
		return true
	}))
}

func TestAnIncompleteListingLosesNoSnapshot(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	next := c.restored(c.Applied()) // S3 has its only copy
	c.editListings(`(?s)<Contents>.*</Contents>`, "")
	must(t, next.sync("db"))
	next.want("db", 3, 1)
}

func TestAnIncompleteListingKeepsTheRestOfAWithdrawnCopy(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	v, next := c.State().VolumeSnapshot("db", 1), c.restored(c.Applied()) // S3 has its only copy
	next.Must(t, fsm.SnapshotS3Copy{Ref: v.Ref()})
	c.editListings(`<Key>[^<]*`+fileName(v.Root)+`</Key>`, "<Key>unrelated</Key>")
	must(t, next.sync("db"))
	if pack := c.objects(fileName(c.file([]byte("pack")).Digest)); len(pack) != 1 {
		t.Errorf("the pack has the objects %q", pack)
	}
}

func TestArchivedFilesAreReportedAndNotReused(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "shared")
	must(t, c.sync("db"))
	c.editListings(`(<StorageClass>\w*</StorageClass>\s*)?</Contents>`, "<StorageClass>GLACIER</StorageClass></Contents>")
	c.snapshot("db", "shared")
	if err := c.sync("db"); err == nil || !strings.Contains(errs.From(err).Hint, "lifecycle") {
		t.Errorf("got %v", err)
	}
	c.want("db", 5, 1, 2)
	if got := c.uploads.Load(); got != 6 {
		t.Errorf("%d uploads, want 6", got)
	}
}

func TestAnUnreadableSampleIsRetried(t *testing.T) {
	c := newCluster(t)
	var pack string
	for i := 0; pack == "" || !sampled(c.file([]byte(pack)).Digest, time.Now()); i++ {
		pack = fmt.Sprint("pack ", i)
	}
	digest := c.file([]byte(pack)).Digest
	c.snapshot("db", pack)
	must(t, c.sync("db"))
	c.deny(http.MethodGet, fileName(digest))
	c.progressOf("db").verified = time.Time{}
	for i := range reportAfter {
		if c.sync("db") == nil && sampled(digest, time.Now()) {
			t.Fatalf("pass %d succeeded", i)
		}
	}
	c.intercept.Store(nil)
	must(t, c.sync("db"))
	c.want("db", 3, 1)
}

func TestUploadsContinueWithoutPermissionToDelete(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	c.deny(http.MethodDelete, "")
	c.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
	c.snapshot("db", "second")
	if c.sync("db") == nil {
		t.Error("the failure to delete is not reported")
	}
	c.want("db", 6, 2)
}

func TestRetentionKeepsTheNewestSnapshotInS3(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.JoinTokenCreate{ID: strings.Repeat("a", 64), ExpiresAt: 1 << 50}, fsm.NodeJoin{TokenID: strings.Repeat("a", 64), Node: fsm.Node{ID: "n2", ClusterAddr: "n2:1"}})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots = []fsm.Volume{{Name: "data", Path: "/data"}}, fsm.SnapshotPolicy{Every: 60_000, KeepHourly: 1}
	c.DeployImage(t, "scheduled", "n1", spec)
	for number := uint64(1); number <= 20; number++ {
		c.snapshotBy(fsm.SnapshotOrder{Project: "scheduled", Node: "n1"}, "scheduled", "pack")
		c.Must(t, fsm.SnapshotCopy{Ref: c.State().VolumeSnapshot("scheduled", number).Ref(), Node: "n2"})
		if number == 1 {
			must(t, c.sync("scheduled"))
		}
	}
	c.deny(http.MethodPut, "/files/")
	if c.sync("scheduled") == nil || c.State().VolumeSnapshot("scheduled", 2) != nil && c.State().VolumeSnapshot("scheduled", 3) != nil {
		t.Fatal("an upload succeeded, or no snapshot expired")
	}
	c.want("scheduled", 3, 1)
}

func TestARolledBackStateDeletesNoNewerSnapshots(t *testing.T) {
	for name, advance := range map[string]func(old *cluster, past uint64){
		"lower index": func(*cluster, uint64) {},
		"higher index": func(old *cluster, past uint64) {
			for old.Applied() <= past {
				old.Must(old.t, fsm.SnapshotS3Status{Project: "db"})
			}
		},
		"numbers reused and deleted": func(old *cluster, past uint64) {
			for old.Applied() <= past {
				old.snapshot("db", "other")
				old.Must(old.t, fsm.SnapshotDelete{Project: "db", Number: old.State().Project("db").LastSnapshot})
			}
		},
	} {
		for _, running := range []bool{false, true} { // whether the memory of the process is rolled back too
			t.Run(fmt.Sprintf("%s, running %t", name, running), func(t *testing.T) {
				c := newCluster(t)
				c.snapshot("db", "first")
				must(t, c.sync("db"))
				old := c.cluster(c.Until(c.Applied()))
				if running {
					must(t, old.sync("db"))
				}
				c.deploy("later")
				for _, project := range []string{"db", "later"} {
					c.snapshot(project, "newer")
					must(t, c.sync(project))
				}
				generation := c.State().Cluster().Generation
				before := c.objects(generation)
				advance(old, c.Applied())
				if err := old.sync("db"); (err != nil) != running {
					t.Errorf("the first pass returned %v", err)
				}
				for range 2 {
					must(t, old.uploader.expire(t.Context(), time.Now().Add(2*keepDeleted)))
				}
				if after := c.objects(generation); !slices.Equal(before, after) {
					t.Fatalf("the bucket has %q, want %q", after, before)
				}
				if imported, err := old.importSnapshots(""); err != nil || len(imported.Projects) != 2 || imported.Projects[0].Snapshots != 2 {
					t.Errorf("imported %+v: %v", imported, err)
				}
			})
		}
	}
}

func TestANewLeaderKeepsTheGeneration(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	dir := path.Dir(c.objects("/catalog/")[0])
	c.overwrite(fmt.Sprintf("%s/%020d-%s", dir, 1, fsm.NewID()), "named as in version 0.3.0")
	c.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
	c.snapshot("db", "second")
	next := c.cluster(c.Until(c.Applied()))
	must(t, next.sync("db"))
	next.want("db", 3, 2)
	if former := next.State().Cluster().FormerGeneration; former != "" {
		t.Errorf("it has left the generation %s", former)
	}
}

func TestMissingAndDamagedCatalogsAreReported(t *testing.T) {
	c := newCluster(t)
	c.deploy("other")
	for _, project := range []string{"db", "other"} {
		c.snapshot(project, "pack")
		must(t, c.sync(project))
	}
	catalogs := func(project string) []string { return c.objects(projectDir(c.State().Project(project)) + "/catalog/") }
	removeCatalogs := func(project string) {
		for _, key := range catalogs(project) {
			_, err := c.DeleteObject("bucket", key)
			must(t, err)
		}
	}
	newest := catalogs("db")[0]
	c.overwrite(path.Dir(newest)+"/notes.txt", "not a catalog")
	removeCatalogs("other")
	if imported, err := c.restored(c.Applied()).importSnapshots(""); err != nil || len(imported.Projects) != 1 || !slices.Equal(imported.Missing, []string{"other"}) {
		t.Errorf("imported %+v: %v", imported, err)
	}
	c.overwrite(newest, "damaged")
	if _, err := c.restored(c.Applied()).importSnapshots(""); errs.CodeOf(err) != errs.Digest {
		t.Errorf("with a damaged catalog: %v", err)
	}
	removeCatalogs("db")
	if _, err := c.restored(c.Applied()).importSnapshots(""); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("without catalogs: %v", err)
	}
}

// The backup is older than the project's key. The project is then deleted, and its name is used again.
func TestABackupFindsItsProjectAmongThoseWithItsName(t *testing.T) {
	for _, restored := range []bool{false, true} {
		c := newCluster(t)
		backup, project := c.Applied(), c.State().Project("db")
		c.snapshot("db", "first")
		must(t, c.sync("db"))
		key := *c.State().Project("db").SnapshotKey
		c.Must(t, fsm.ProjectDelete{Name: "db"})
		must(t, c.uploader.expire(t.Context(), time.Now()))
		create := fsm.NewCommand(fsm.ProjectCreate{Name: "db"}, "test")
		create.Time += 60_000 // so that the new project has another directory
		if r := c.Append(create)[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
		if c.deploy("db"); restored {
			c.Must(t, fsm.SnapshotKey{Project: "db", Key: key})
		}
		c.snapshot("db", "second")
		must(t, c.sync("db"))
		newer := c.State().VolumeSnapshot("db", 1).Root

		catalogKey, err := c.uploader.Key.Project("db")
		must(t, err)
		next := c.restored(backup)
		b, skipped, err := next.uploader.FindProject(t.Context(), project, catalogKey, GenerationsSince(next.State(), "")[:2]...)
		if err != nil || b == nil || (b.Snapshots[0].Root == newer) != restored || (len(skipped) == 0) != restored {
			t.Errorf("restored %t: found %+v, skipped %q: %v", restored, b, skipped, err)
		}
		imported, err := next.importSnapshots("")
		if err != nil || (next.State().VolumeSnapshot("db", 1).Root == newer) != restored || (len(imported.Skipped) == 0) != restored {
			t.Errorf("restored %t: imported %+v: %v", restored, imported, err)
		}
	}
}

func TestAProjectWithoutSnapshotsDoesNotGetThoseOfItsSuccessor(t *testing.T) {
	c := newCluster(t)
	backup := c.Applied()
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	create := fsm.NewCommand(fsm.ProjectCreate{Name: "db"}, "test")
	create.Time += 60_000 // so that the new project has another directory
	if r := c.Append(create)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	c.deploy("db")
	c.snapshot("db", "of another team")
	must(t, c.sync("db"))
	if imported, err := c.restored(backup).importSnapshots(""); err != nil || len(imported.Projects) > 0 || len(imported.Skipped) != 1 {
		t.Errorf("imported %+v: %v", imported, err)
	}
}

func TestABackupFindsTheSnapshotsAfterATrashRestore(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.snapshot("db", "before the backup")
	must(t, c.sync("db"))
	backup, project := c.Applied(), c.State().Project("db")
	c.snapshot("db", "before the deletion")
	must(t, c.sync("db"))
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	must(t, c.uploader.expire(t.Context(), time.Now()))
	restore := fsm.NewCommand(fsm.TrashRestore{Project: "db", IDs: []string{c.State().Trash()[0].ID}}, "test")
	restore.Time += 60_000 // so that the new project has another directory
	if r := c.Append(restore)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	key, err := c.uploader.Key.Project("db")
	must(t, err)
	want := func(number uint64) {
		t.Helper()
		must(t, c.sync("db"))
		b, skipped, err := c.uploader.FindProject(t.Context(), project, key, layout.OwnGeneration(c.State()))
		if err != nil || len(skipped) > 0 || b == nil || len(b.Snapshots) == 0 || b.Snapshots[len(b.Snapshots)-1].Number != number {
			t.Errorf("found %+v, skipped %q, want snapshot %d: %v", b, skipped, number, err)
		}
		imported, err := c.restored(backup).importSnapshots("")
		if err != nil || len(imported.Skipped) > 0 || imported.Projects[0].Volumes[0].Snapshot != number {
			t.Errorf("imported %+v, want snapshot %d: %v", imported, number, err)
		}
	}
	want(2) // from the trash
	c.deploy("db")
	c.snapshot("db", "after the restore")
	want(4) // the restore has requested snapshot 3
}

func TestABackupFindsTheSnapshotsOfVolumesThatStayedInTheTrash(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "uploads", Path: "/uploads"}}
	c.DeployImage(t, "db", "n1", spec)
	c.snapshot("db", "before the backup")
	must(t, c.sync("db"))
	backup, project := c.Applied(), c.State().Project("db")
	c.snapshot("db", "before the deletion")
	must(t, c.sync("db"))
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	must(t, c.uploader.expire(t.Context(), time.Now()))
	trash := c.State().Trash()
	restore := fsm.NewCommand(fsm.TrashRestore{Project: "db", IDs: []string{trash[slices.IndexFunc(trash, func(e *fsm.TrashEntry) bool { return e.Name == "data" })].ID}}, "test")
	restore.Time += 60_000 // so that the new project has another directory
	if r := c.Append(restore)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	c.deploy("db")
	c.snapshot("db", "after the restore")
	must(t, c.sync("db"))

	key, err := c.uploader.Key.Project("db")
	must(t, err)
	for p, want := range map[*fsm.Project]int{project: 2, c.State().Project("db"): 1} {
		if b, _, err := c.uploader.FindProject(t.Context(), p, key, layout.OwnGeneration(c.State())); err != nil || len(b.Snapshots) != 2 || len(b.Volumes) != want {
			t.Errorf("for the volumes %+v, found %+v: %v", p.Volumes, b, err)
		}
	}
	next := c.restored(backup)
	_, err = next.importSnapshots("")
	want := []fsm.Recovery{{Volume: "data", Node: "n1", Snapshot: 4}, {Volume: "uploads", Node: "n1", Snapshot: 2}}
	if got := next.State().Project("db").Recoveries; err != nil || !slices.Equal(got, want) {
		t.Errorf("the recoveries are %+v, want %+v: %v", got, want, err)
	}
}

func FuzzCatalog(f *testing.F) {
	key := make([]byte, 32)
	gcm, err := catalogCipher(key)
	if err != nil {
		f.Fatal(err)
	}
	f.Add([]byte(`{"project":"db","last_snapshot":1,"snapshots":[{"number":1}]}`))
	f.Fuzz(func(t *testing.T, plain []byte) {
		if _, err := decodeCatalog(key, plain); err == nil {
			t.Error("an unencrypted catalog was accepted")
		}
		if _, err := decodeCatalog(key, gcm.Seal(nil, nil, plain, nil)); err == nil && !json.Valid(plain) {
			t.Error("invalid JSON was accepted")
		}
	})
}

func TestARestoreWhileSnapshotsMoveToAnotherLocation(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.deploy("waiting")
	for _, project := range []string{"db", "waiting"} {
		c.snapshot(project, project)
		must(t, c.sync(project))
	}
	settings, former := c.State().Settings(), c.State().VolumeSnapshot("waiting", 1).S3
	settings.SnapshotsTo = "s3://bucket/elsewhere"
	c.Must(t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: settings})
	backup := c.Applied()
	if imported, err := c.restored(backup).importSnapshots(""); err != nil || len(imported.Projects) != 2 {
		t.Errorf("before any upload, the import is %+v, %v", imported, err)
	}
	must(t, c.sync("db"))

	next := c.restored(backup)
	_, err := next.importSnapshots("")
	must(t, err)
	s := next.State()
	for project, want := range map[string]string{"db": c.State().VolumeSnapshot("db", 1).S3, "waiting": former} {
		if b, ok := s.NextRecovery(s.Project(project)); !ok || s.VolumeSnapshot(project, b.Snapshot).S3 != want {
			t.Errorf("%s: the recovery is %+v, from %s, want %s", project, b, s.VolumeSnapshot(project, 1).S3, want)
		}
	}
}

func TestAPassYieldsAfterEachUpload(t *testing.T) {
	c, turns := newCluster(t), int64(0)
	c.progressOf("db").yield = func() { turns++ }
	c.snapshot("db", "pack")
	for range 2 {
		if must(t, c.sync("db")); turns != 3 || c.uploads.Load() != 3 {
			t.Errorf("%d turns for %d uploads, want 3", turns, c.uploads.Load())
		}
	}
}

func TestAPassYieldsAfterEachFileThatItReadsBack(t *testing.T) {
	c, turns := newCluster(t), 0
	c.snapshot("db", "pack")
	must(t, c.sync("db"))
	c.Must(t, fsm.SnapshotS3Copy{Ref: c.State().VolumeSnapshot("db", 1).Ref()}) // the next pass finds the files already there
	c.progressOf("db").yield = func() { turns++ }
	if must(t, c.sync("db")); turns != 3 || c.uploads.Load() != 3 {
		t.Errorf("%d turns after %d uploads, want 3", turns, c.uploads.Load())
	}
}
