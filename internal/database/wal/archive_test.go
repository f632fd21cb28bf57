package wal

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/klauspost/compress/zstd"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/spool"
	"kontiki/internal/peer"
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote"
	"kontiki/internal/volume/snapshot"
)

func clientOf(server *httptest.Server) archiver.Client {
	return archiver.Client{Do: func(ctx context.Context, method, path string, _ io.Reader) (*http.Response, error) {
		return peer.Client{HTTP: server.Client()}.Open(ctx, server.URL, peer.Call{Method: method, Path: path})
	}}
}

// cluster has the project "shop", whose database on n1 is a spool in memory.
type cluster struct {
	*fsmtest.Log
	t       *testing.T
	nodes   map[string]*Archive
	down    sync.Map // the IDs of the nodes that do not respond, "S3", and "archive" if it lists its objects as archived
	spoiled sync.Map // by spool.File, the bytes that the spool has instead of its content
	puts    atomic.Int64
	keys    *secret.Keyring
	bucket  *s3mem.Backend // set by useS3

	mu     sync.Mutex
	status archiver.Status
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

var encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<10))

func content(f spool.File) []byte {
	return encoder.EncodeAll([]byte("the content of "+f.String()), nil)
}

func sealedContent(f spool.File) []byte { return snapshot.Key{1}.Seal(f.String(), content(f)) }

func newCluster(t *testing.T, ids ...string) *cluster {
	var nodes []fsm.Node
	for _, id := range ids {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	c := &cluster{Log: fsmtest.New(t, fsm.DefaultSettings(), nodes...), t: t, nodes: map[string]*Archive{},
		status: archiver.Status{Archive: first, Primary: true, Timeline: 1, DataDir: "/var/lib/postgresql/data"}}
	keys, id, err := secret.Create(t.TempDir())
	must(t, err)
	c.keys = keys
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.SecretKey{Key: id})
	for _, id := range ids[1:] {
		c.Must(t, fsm.NodeStatus{ID: id, State: fsm.NodeReady})
	}
	c.deploy()

	database := http.NewServeMux()
	database.HandleFunc("GET /wal", func(w http.ResponseWriter, _ *http.Request) {
		c.edit(func(s *archiver.Status) { _ = json.NewEncoder(w).Encode(s) })
	})
	database.HandleFunc("POST /wal/flush", func(w http.ResponseWriter, _ *http.Request) {
		c.edit(func(s *archiver.Status) {
			if len(s.Files) == 0 {
				w.WriteHeader(http.StatusConflict)
				return
			}
			last := s.Files[len(s.Files)-1]
			_ = json.NewEncoder(w).Encode(archiver.Mark{Archive: last.Archive, Timeline: last.Timeline, Position: last.End})
		})
	})
	database.HandleFunc("/wal/{file}", func(w http.ResponseWriter, r *http.Request) {
		f, err := spool.ParseFile(r.PathValue("file"))
		switch {
		case err != nil:
			w.WriteHeader(http.StatusConflict)
		case r.Method == http.MethodDelete:
			c.edit(func(s *archiver.Status) {
				s.Files = slices.DeleteFunc(s.Files, func(o spool.File) bool { return o == f })
			})
		default:
			b, _ := c.spoiled.LoadOrStore(f, content(f))
			_, _ = w.Write(b.([]byte))
		}
	})
	server := httptest.NewServer(database)
	t.Cleanup(server.Close)
	muxes := map[string]*http.ServeMux{}
	peers := peer.Members{Addr: func(id string) (string, bool) { return id, true }, Client: peer.Client{HTTP: &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		if _, down := c.down.Load(r.URL.Host); down {
			return nil, errors.New("connection refused")
		}
		if r.Method == http.MethodPut {
			c.puts.Add(1)
		}
		w := httptest.NewRecorder()
		muxes[r.URL.Host].ServeHTTP(w, r)
		return w.Result(), nil
	})}}}
	for _, id := range ids {
		a := &Archive{Node: id, Dir: filepath.Join(t.TempDir(), "wal"), Replica: c.FSM, CatchUp: func(context.Context) error { return nil }, Propose: c.Propose, Peers: peers,
			S3:      &remote.Storage{State: c.State, Secrets: c.sealer()},
			Key:     func(context.Context, string) (snapshot.Key, error) { return snapshot.Key{1}, nil },
			Connect: func(context.Context, *fsm.Deployment) (archiver.Client, error) { return clientOf(server), nil }, Logger: slog.New(slog.DiscardHandler)}
		c.nodes[id], muxes[id] = a, http.NewServeMux()
		a.Serve(muxes[id])
	}
	return c
}

func (c *cluster) sealer() *secret.Sealer {
	return secret.NewSealer(secret.Config{Keys: c.keys, State: c.State})
}

func (c *cluster) deploy() {
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Container.Postgres = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}, fsm.PostgresArchived
	c.DeployImage(c.t, "shop", "n1", spec)
}

func (c *cluster) useS3() {
	c.bucket = s3mem.New()
	must(c.t, c.bucket.CreateBucket("bucket"))
	s3 := gofakes3.New(c.bucket).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, down := c.down.Load("S3"); down {
			w.WriteHeader(http.StatusForbidden)
		} else if _, archived := c.down.Load("archive"); archived && r.URL.Query().Has("prefix") {
			listed := httptest.NewRecorder()
			s3.ServeHTTP(listed, r)
			fmt.Fprint(w, regexp.MustCompile(`(<StorageClass>\w*</StorageClass>\s*)?</Contents>`).ReplaceAllString(listed.Body.String(), "<StorageClass>GLACIER</StorageClass></Contents>"))
		} else {
			s3.ServeHTTP(w, r)
		}
	}))
	c.t.Cleanup(server.Close)
	sealed, err := c.sealer().SealSecret(c.t.Context(), "credential/s3", "secret")
	must(c.t, err)
	c.Must(c.t, fsm.CredentialSet{Name: "s3", Type: fsm.CredentialS3, Server: "s3.example.org", Username: "access", Secret: sealed})
	settings := c.State().Settings()
	settings.BackupCredential, settings.BackupEndpoint, settings.SnapshotsTo = "s3", server.URL, "s3://bucket/snapshots/"
	c.Must(c.t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: settings})
}

func (c *cluster) edit(change func(*archiver.Status)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.status)
}

func (c *cluster) project() *fsm.Project { return c.State().Project("shop") }

func (c *cluster) own(node string) *project { return c.nodes[node].project(dirName(c.project())) }

// settle runs a node's passes until they have had every effect. Any earlier failure counts as old.
func (c *cluster) settle(node string) {
	for range 3 {
		own := c.own(node)
		for what, f := range own.failures {
			own.failures[what] = failure{f.since.Add(-reportAfter), f.err}
		}
		for _, t := range own.targets {
			t.retryAt = time.Time{}
		}
		c.nodes[node].maintain(c.t.Context(), c.State(), c.project())
		c.nodes[node].tasks.Wait()
	}
}

// write lets the database archive segments, and n1 collect them.
func (c *cluster) write(numbers ...uint64) {
	c.edit(func(s *archiver.Status) { s.Files = append(s.Files, segments(s.Archive, 1, numbers...)...) })
	c.settle("n1")
}

// finishSnapshot completes the pending snapshot with a base.
func (c *cluster) finishSnapshot(b Base) {
	c.t.Helper()
	v := c.State().VolumeSnapshot("shop", c.project().LastSnapshot)
	if v == nil || v.Status != fsm.SnapshotPending {
		c.t.Fatal("no snapshot was requested")
	}
	b.Service, b.Volume, b.S3 = "", "data", remote.ProjectURL(c.State(), c.project())
	c.Must(c.t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64), Bases: []fsm.DatabaseBase{b.DatabaseBase}})
}

func (c *cluster) database() fsm.Database { return c.State().Databases(c.project())[0] }

// want compares the status that a node reports, and returns its warnings.
func (c *cluster) want(node, want string) string {
	c.t.Helper()
	status := c.nodes[node].Status(c.t.Context(), c.State(), c.project(), c.database())
	got := fmt.Sprintf("%d gaps %d", status.Ranges, status.Gaps)
	for _, x := range status.Copies {
		if got += fmt.Sprintf(", %s: %d", x.Location, x.Files); x.Error != "" {
			got += "?"
		}
	}
	if got != want {
		c.t.Errorf("the status is %s, want %s", got, want)
	}
	return strings.Join(status.Warnings, "\n")
}

// recoverTo reads the WAL for a time through a node.
func (c *cluster) recoverTo(node string, at fsm.Time) error {
	a, ctx := c.nodes[node], c.t.Context()
	point, _, err := a.Choose(ctx, c.State(), c.project(), c.database(), at)
	if err != nil {
		return err
	}
	r, err := a.Recovery(ctx, "shop", point)
	for i := 0; err == nil && i < len(r.Files); i++ {
		var got []byte
		if got, err = r.Read(ctx, r.Files[i]); err == nil && !bytes.Equal(got, content(r.Files[i])) {
			c.t.Errorf("%s has the content %q", r.Files[i], got)
		}
	}
	return err
}

func TestWALReachesNodesAndS3WithoutTheLog(t *testing.T) {
	c := newCluster(t, "n1", "n2", "n3")
	c.useS3()
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	index := c.State().Index
	c.write(2, 3)
	c.settle("n2")
	if c.want("n2", "[{100 301}] gaps [], node n1: 3, node n2: 3, node n3: 3, S3: 3") != "" || c.State().Index != index || c.puts.Load() != 6 || len(c.status.Files) > 0 {
		t.Errorf("%d log entries, %d copies, %d files in the spool", c.State().Index-index, c.puts.Load(), len(c.status.Files))
	}
	f := segments(first, 1, 2)[0]
	if stored, err := os.ReadFile(c.own("n2").path(f)); err != nil || bytes.Contains(stored, content(f)) {
		t.Errorf("the file is not encrypted: %q, %v", stored, err)
	}
	for _, at := range []fsm.Time{99, 302} {
		if err := c.recoverTo("n2", at); errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "outside the recoverable range") {
			t.Errorf("recovery to %d: %v", at, err)
		}
	}
	c.edit(func(s *archiver.Status) {
		s.Idle = &archiver.Mark{Archive: first, Timeline: 1, Position: 3*size + 1, Time: time.UnixMilli(999)}
	})
	c.settle("n1")
	c.want("n3", "[{100 999}] gaps [], node n1: 3, node n2: 3, node n3: 3, S3: 3")

	// One node is dead, one has another file under the name, and the third has none.
	c.down.Store("n1", true)
	must(t, os.Rename(c.own("n2").path(segments(first, 1, 1)[0]), c.own("n2").path(f)))
	must(t, os.Remove(c.own("n3").path(f)))
	must(t, c.recoverTo("n2", 250))
	c.down.Store("S3", true)
	if err := c.recoverTo("n2", 250); err == nil || !strings.Contains(err.Error(), "no intact copy") {
		t.Errorf("recovery without an intact copy: %v", err)
	}
}

func TestUnreachableStoreIsReportedAndCatchesUp(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.useS3()
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.down.Store("S3", true)
	c.write(2)
	index := c.State().Index
	c.write(3)
	if warnings := c.want("n1", "[{100 301}] gaps [], node n1: 3, node n2: 3, S3: 0?"); !strings.Contains(warnings, "failed to send WAL to S3") || c.State().Index != index {
		t.Errorf("%d more log entries, and the warnings %q", c.State().Index-index, warnings)
	}

	// A restart resolves nothing.
	c.nodes["n1"].projects.Clear()
	c.nodes["n1"].maintain(t.Context(), c.State(), c.project())
	if c.nodes["n1"].tasks.Wait(); c.State().Index != index {
		t.Errorf("after a restart, the problems are %v", c.project().ArchiveProblems)
	}

	// The other node completes S3 when the database's node is lost.
	c.down.Delete("S3")
	c.down.Store("n1", true)
	c.settle("n2")
	c.want("n2", "[{100 301}] gaps [], node n1: 0?, node n2: 3, S3: 3")
	c.down.Delete("n1")
	c.settle("n1")
	c.settle("n2")
	if problems := c.project().ArchiveProblems; problems != nil {
		t.Errorf("the problems %v remain", problems)
	}
}

func TestLeavingNodeReportsUnsentWAL(t *testing.T) {
	c := newCluster(t, "n1", "n2", "n3", "n4")
	want := func(node string, unsent bool) {
		t.Helper()
		if c.settle(node); c.project().ArchiveProblem(node).Unsent != unsent {
			t.Errorf("%s reports %+v", node, c.project().ArchiveProblem(node))
		}
	}
	c.Must(t, fsm.NodeRemove{ID: "n4"})
	want("n4", false) // it has no WAL

	// n2 has no primary, so it would keep its new files until its next listing.
	files := segments(first, 1, 1, 2)
	must(t, c.own("n2").put(files[0], sealedContent(files[0])))
	want("n2", false)
	must(t, c.own("n2").put(files[1], sealedContent(files[1])))
	c.down.Store("n1", true)
	c.down.Store("n3", true)
	want("n2", false)
	c.Must(t, fsm.NodeRemove{ID: "n2"})
	want("n2", true)
	c.down.Delete("n3") // one copy is enough
	want("n2", false)
	if got, _, err := c.own("n3").list(); err != nil || !slices.Equal(got, files) {
		t.Errorf("n3 has %v: %v", got, err)
	}
}

func TestGapsAndNewDataGetASnapshot(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.write(2)
	if warnings := c.want("n1", "[{100 201}] gaps [], node n1: 2"); !strings.Contains(warnings, "only on this node") || c.project().LastSnapshot != 1 {
		t.Errorf("%d snapshots, and the warnings %q", c.project().LastSnapshot, warnings)
	}
	clear(c.own("n1").ordered)
	c.edit(func(s *archiver.Status) { s.Gap = &spool.Gap{Time: time.Now(), Reason: "the spool is full"} })
	c.write(5)
	c.finishSnapshot(base(first, 1, 6))
	c.write(6)
	if warnings := c.want("n1", "[{100 201} {600 601}] gaps [{201 600}], node n1: 4"); !strings.Contains(warnings, "the spool is full") {
		t.Errorf("the warnings are %q", warnings)
	}
	c.edit(func(s *archiver.Status) { s.Archive = second })
	c.write(7)
	if err := c.recoverTo("n1", 0); err == nil {
		t.Error("the latest time is one of the replaced data")
	}
	c.finishSnapshot(base(second, 1, 8))
	c.write(8)
	c.want("n1", "[{100 201} {600 601} {800 801}] gaps [{201 600} {601 800}], node n1: 6")
}

func TestAGapSoonAfterABaseIsReportedAndRemembered(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.write(2, 5)
	if warnings := c.want("n1", "[{100 201}] gaps [], node n1: 3"); !strings.Contains(warnings, "latest commits are not recoverable") || c.project().LastSnapshot != 1 {
		t.Errorf("%d snapshots, and the warnings %q", c.project().LastSnapshot, warnings)
	}
	idle := func(d time.Duration, want uint64) {
		t.Helper()
		c.own("n1").ordered[first] = c.own("n1").ordered[first].Add(-d)
		if c.settle("n1"); c.project().LastSnapshot != want {
			t.Fatalf("after %s, the last snapshot is %d, want %d", d, c.project().LastSnapshot, want)
		}
	}
	idle(gapInterval, 2)
	c.finishSnapshot(base(first, 1, 6))
	c.write(6, 9)
	idle(gapInterval, 2) // an overloaded node gets no series of snapshots
	idle(orderInterval, 3)
}

func TestANewArchiveWithoutAScheduleIsReported(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	spec := c.database().Workload.Spec
	spec.Snapshots = fsm.SnapshotPolicy{Off: true}
	c.DeployImage(t, "shop", "n1", spec)
	for _, archive := range []string{first, second} {
		c.edit(func(s *archiver.Status) { s.Archive = archive })
		c.write(2)
		status := c.nodes["n1"].Status(t.Context(), c.State(), c.project(), c.database())
		if strings.Contains(strings.Join(status.Warnings, "\n"), "kontiki volume snapshot shop") != (archive == second) {
			t.Errorf("archive %s: the warnings are %q", archive, status.Warnings)
		}
	}
}

func TestRenamedServiceKeepsItsRange(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	b := base(first, 1, 1).DatabaseBase
	b.Service, b.Volume = "former-name", "data"
	c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot("shop", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64), Bases: []fsm.DatabaseBase{b}})
	c.write(2)
	c.want("n1", "[{100 201}] gaps [], node n1: 2")
	must(t, c.recoverTo("n1", 150))
	c.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: "data", Target: fsm.PointInTime{Base: 1, Time: 150}})
}

func TestSnapshotWithoutABaseIsReportedAndNotRepeated(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot("shop", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	clear(c.own("n1").ordered)
	c.write(2)
	if problem := c.project().ArchiveProblem("n1").Failing; !strings.Contains(problem, "cannot be rolled forward") || c.project().LastSnapshot != 1 {
		t.Errorf("%d snapshots, and the problem %q", c.project().LastSnapshot, problem)
	}
}

func TestAHookThatIsAddedLaterIsReported(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	spec := c.State().ActiveOf(c.project()).Spec
	spec.Container.Volumes = append(slices.Clone(spec.Container.Volumes), fsm.Volume{Name: "dumps", Path: "/dumps"})
	spec.Snapshots = fsm.SnapshotPolicy{Every: 3_600_000, Hook: &fsm.SnapshotHook{Command: []string{"dump"}, Volume: "dumps"}}
	c.DeployImage(t, "shop", "n1", spec)
	c.Must(t, fsm.SnapshotOrder{Project: "shop", Node: "n1"})
	c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot("shop", c.project().LastSnapshot).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	c.write(2)
	if problem := c.project().ArchiveProblem("n1").Failing; !strings.Contains(problem, "cannot be rolled forward") {
		t.Errorf("the problem is %q", problem)
	}
}

func TestANodeThatIsCatchingUpDoesNotReportWALAsMissing(t *testing.T) {
	c := newCluster(t, "n1")
	a, r := c.nodes["n1"], httptest.NewRequest(http.MethodGet, "/", nil)
	r.SetPathValue("project", dirName(c.project()))
	a.Replica, a.CatchUp = fsm.New(), func(context.Context) error { return errs.New(errs.NoLeader, "no leader") }
	if _, err := a.requested(r); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("without a leader: %v", err)
	}
	a.CatchUp = func(context.Context) error { a.Replica = c.FSM; return nil }
	_, err := a.requested(r)
	must(t, err)
}

func TestSupervisorErrorIsReported(t *testing.T) {
	c := newCluster(t, "n1")
	for _, text := range []string{"too many clients", ""} {
		c.edit(func(s *archiver.Status) { s.Error = text })
		c.settle("n1")
		if problem := c.project().ArchiveProblem("n1").Failing; !strings.Contains(problem, text) || text == "" && problem != "" {
			t.Errorf("with the error %q, the problem is %q", text, problem)
		}
	}
}

func TestHistoriesAreBounded(t *testing.T) {
	l := &local{dir: filepath.Join(t.TempDir(), "shop"), space: func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }}
	f := history(2, 1, size)[0]
	if l.put(f, make([]byte, maxHistory+1)) == nil {
		t.Error("a large history was stored")
	}
	must(t, l.put(f, []byte("x")))
	l.sizes[f] = maxHistories // pretend that there are many
	if l.put(history(3, 2, size)[0], []byte("x")) == nil {
		t.Error("a history was stored above the limit")
	}
}

func TestExpiry(t *testing.T) {
	c := newCluster(t, "n1")
	c.useS3()
	a, dir := c.nodes["n1"], dirName(c.project())
	c.write(1, 2)
	must(t, a.collect(t.Context(), dir)) // the pending snapshot may need any file
	c.finishSnapshot(base(first, 1, 2))
	c.want("n1", "[{200 201}] gaps [], node n1: 2, S3: 2")
	must(t, a.collect(t.Context(), dir))
	c.want("n1", "[{200 201}] gaps [], node n1: 1, S3: 1")

	// A restored cluster reads the former one's directory, and never deletes there.
	former := a.S3.WAL(remote.ProjectURL(c.State(), c.project()))
	c.Must(t, fsm.SnapshotsDisown{})
	must(t, c.own("n1").remove(segments(first, 1, 2)[0]))
	must(t, c.recoverTo("n1", 200))
	c.write(3)
	c.Must(t, fsm.ProjectDelete{Name: "shop"})
	must(t, a.collect(t.Context(), dir))
	left, _ := os.ReadDir(a.Dir)
	if names, err := former.List(t.Context(), time.Minute); err != nil || len(names) != 1 || len(left) != 0 {
		t.Errorf("after the project's deletion, S3 has %v (%v) and the node %v", names, err, left)
	}
}

// A cluster that is rolled back with its virtual machine lacks the bases that need the newer WAL in S3.
func TestARolledBackStateExpiresNoWALInS3(t *testing.T) {
	c := newCluster(t, "n1")
	c.useS3()
	c.write(1, 2)
	c.finishSnapshot(base(first, 1, 2))
	a := c.nodes["n1"]
	catalog := fmt.Sprintf("%s/catalog/%020d-%s", strings.TrimPrefix(remote.ProjectURL(c.State(), c.project()), "s3://bucket/"), c.Applied()+100, fsm.NewID())
	_, err := c.bucket.PutObject("bucket", catalog, map[string]string{}, strings.NewReader("x"), 1, nil)
	must(t, err)
	must(t, a.collect(t.Context(), dirName(c.project())))
	c.want("n1", "[{200 201}] gaps [], node n1: 1, S3: 2")
}

func TestInterruptedStepsAreRepeated(t *testing.T) {
	for _, point := range []string{"wal.store.after", "wal.send.before", "wal.collect.before"} {
		t.Run(point, func(t *testing.T) {
			c := newCluster(t, "n1", "n2")
			c.write(1)
			c.finishSnapshot(base(first, 1, 2))
			dir := t.TempDir()
			must(t, fault.Arm(point+"=error", dir))
			defer fault.Arm("", "")
			c.write(2, 3)
			for _, node := range []string{"n1", "n1", "n2"} {
				_ = c.nodes[node].collect(t.Context(), dirName(c.project())) // the status shows the result
			}
			c.want("n1", "[{200 301}] gaps [], node n1: 2, node n2: 2")
			if _, err := os.Stat(filepath.Join(dir, point+".fired")); err != nil {
				t.Error("the fault did not fire")
			}
		})
	}
}

func TestAnIdleDatabaseRefillsADestinationWithTheWALThatIsNeeded(t *testing.T) {
	c := newCluster(t, "n1")
	c.useS3()
	c.write(1, 2, 3)
	c.finishSnapshot(base(first, 1, 2))
	dir := c.nodes["n1"].S3.WAL(remote.ProjectURL(c.State(), c.project()))
	for _, f := range segments(first, 1, 1, 2, 3) {
		must(t, dir.Remove(t.Context(), f.String()))
	}
	for _, to := range c.own("n1").targets {
		to.listed = to.listed.Add(-relistInterval)
	}
	c.settle("n1")
	c.want("n1", "[{200 301}] gaps [], node n1: 3, S3: 2")
}

func TestAnotherS3ServiceGetsTheWALAtOnce(t *testing.T) {
	c := newCluster(t, "n1")
	c.useS3()
	c.write(1, 2, 3)
	c.finishSnapshot(base(first, 1, 2))
	c.settle("n1")
	c.useS3()
	c.settle("n1")
	c.want("n1", "[{200 301}] gaps [], node n1: 3, S3: 3")
}

// The destination is set after the base was created, and a restored cluster uploads the snapshot to its own directory.
func TestWALIsFoundInEveryDirectoryThatHadTheSnapshot(t *testing.T) {
	for _, learned := range []string{"upload", "import"} {
		c := newCluster(t, "n1")
		c.write(1, 2)
		c.finishSnapshot(base(first, 1, 1))
		c.useS3()
		c.settle("n1")
		v := *c.State().VolumeSnapshot("shop", 1)
		v.S3 = remote.ProjectURL(c.State(), c.project())
		if learned == "upload" {
			c.Must(t, fsm.SnapshotS3Copy{Ref: v.Ref(), S3: v.S3})
		}
		c.Must(t, fsm.SnapshotsDisown{})
		c.Must(t, fsm.SnapshotS3Copy{Ref: v.Ref(), S3: remote.ProjectURL(c.State(), c.project())})
		if learned == "import" {
			key, err := c.sealer().SealSecret(t.Context(), secret.ScopeSnapshots("shop"), "key")
			must(t, err)
			c.Must(t, fsm.SnapshotsImport{Project: "shop", Key: key, Last: 1, Snapshots: []fsm.VolumeSnapshot{v}})
		}
		for _, f := range segments(first, 1, 1, 2) {
			must(t, c.own("n1").remove(f))
		}
		c.want("n1", "[{100 201}] gaps [], S3: 2")
	}
}

func TestTheLatestTimeIsNotGuessedWithoutARunningDatabase(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.useS3()
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.down.Store("n2", true)
	c.write(2)
	c.down.Delete("n2")
	c.down.Store("n1", true)
	if err := c.recoverTo("n2", 0); err == nil || !strings.Contains(err.Error(), "is not running, so they may not have been archived; node n1 may have more WAL") {
		t.Errorf("the latest time without the primary's node: %v", err)
	}
	c.down.Store("S3", true)
	if err := c.recoverTo("n2", 0); err == nil || !strings.HasSuffix(errs.From(err).Hint, "--at 1970-01-01T00:00:00.101Z") {
		t.Errorf("the latest time without S3: %v", err)
	}
	must(t, c.recoverTo("n2", 101))

	c.Must(t, fsm.SnapshotsDisown{})
	if warnings := c.want("n2", "[{100 101}] gaps [], node n1: 0?, node n2: 1, S3: 0?"); !strings.Contains(warnings, "the former location s3://bucket/") {
		t.Errorf("the warnings are %q", warnings)
	}
}

func TestTheWALOfAStoppingDatabaseReachesTheOtherNodes(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.edit(func(s *archiver.Status) { s.Files = segments(first, 1, 2) })
	c.Must(t, fsm.ProjectStop{Project: "shop"})
	c.settle("n1")
	c.nodes["n1"].BeforeStop(t.Context(), c.database().Workload)
	c.settle("n1")
	c.want("n2", "[{100 201}] gaps [], node n1: 2, node n2: 2")
}

func TestACopyInS3DoesNotCountOnceS3IsTurnedOff(t *testing.T) {
	c := newCluster(t, "n1")
	c.useS3()
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.Must(t, fsm.SnapshotS3Copy{Ref: c.State().VolumeSnapshot("shop", 1).Ref(), S3: remote.ProjectURL(c.State(), c.project())})
	before, settings := c.State().SnapshotsOnlyOn("n1"), c.State().Settings()
	settings.SnapshotsTo = ""
	c.Must(t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: settings})
	if after := c.State().SnapshotsOnlyOn("n1"); len(before) != 0 || len(after) != 1 {
		t.Errorf("only the node has %v with S3, and %v without", before, after)
	}
}

func TestAnImportSaysThatTheWALIsNotReplayed(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	v := *c.State().VolumeSnapshot("shop", 1)
	v.S3, v.WrittenBy = "s3://bucket/former", nil // as for an image that the project has built
	key, err := c.sealer().SealSecret(t.Context(), secret.ScopeSnapshots("copy"), "key")
	must(t, err)
	c.Must(t, fsm.SnapshotsImport{Project: "copy", Key: key, Last: 1, Snapshots: []fsm.VolumeSnapshot{v}, Volumes: []fsm.VolumeRecord{{Name: "data", Node: "n1"}}, Recover: true})
	if got := api.ImportedProjectOf(c.State(), c.State().Project("copy")).Warnings; len(got) != 1 || !strings.Contains(got[0], fsm.DatabaseFirst("copy")) {
		t.Errorf("the warnings are %q", got)
	}
}

func TestWALIsCollectedFromAMemberThatAwaitsItsRevert(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	id := r.Create()
	r.Advance(id, fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseHealthCheck })
	r.Must(t, fsm.DeploymentCancel{ID: id})

	c := newCluster(t, "n1")
	a, failed := c.nodes["n1"], r.State().Deployment(fsm.ChildID(id, "db"))
	live, _ := r.State().GroupWorkloads(r.State().GroupOf(failed))
	running := a.Connect
	a.Replica, a.Connect = r.FSM, func(ctx context.Context, w *fsm.Deployment) (archiver.Client, error) {
		if w.ID != failed.ID {
			return archiver.Client{}, errors.New("the container is not running")
		}
		return running(ctx, w)
	}
	if _, _, _, err := a.Server(t.Context(), live); err != nil {
		t.Error(err)
	}
}

func TestWALIsCollectedFromASuccessorThatIsNotLiveYet(t *testing.T) {
	for name, x := range map[string]struct {
		service, archive string
		stopped          bool
		left             int // in the spool
	}{
		"an update":         {"db", first, false, 0},
		"a renamed service": {"postgres", first, false, 0},
		"a stopped project": {"db", first, true, 0},
		"other data":        {"db", second, false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			r, c := fsmtest.NewReplicated(t, 1), newCluster(t, "n1")
			r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1"))
			b := base(first, 1, 1).DatabaseBase
			b.Service, b.Volume = "db", "data"
			r.AddBases(t, "shop", "sha256:"+strings.Repeat("a", 64), b)
			if x.stopped {
				r.Must(t, fsm.ProjectStop{Project: "shop"})
				r.Repair()
			}
			services := fsmtest.PostgresServices(fsm.PostgresArchived, "2", "2")
			services[1].Name = x.service
			running, a := r.ReplaceDatabase(services), c.nodes["n1"]
			connect, next := a.Connect, running
			c.Log, a.Replica, a.Propose = r.Log, r.FSM, r.Propose
			a.Connect = func(ctx context.Context, w *fsm.Deployment) (archiver.Client, error) {
				if w.ID != running.ID {
					return archiver.Client{}, errors.New("the container is not running")
				}
				return connect(ctx, w)
			}
			c.status.Archive = x.archive
			if c.write(1); len(c.status.Files) != x.left || c.project().LastSnapshot != 1 {
				t.Errorf("%d files in the spool, and %d snapshots", len(c.status.Files), c.project().LastSnapshot)
			}
			if x.stopped || x.left > 0 {
				return
			}
			r.Must(t, fsm.DeploymentCancel{ID: next.Parent})
			running = r.Workload("db")
			c.write(2)
			c.want("n1", "[{100 201}] gaps [], node n1: 2")
		})
	}
}

func TestADestinationThatFallsBehindIsReported(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.write(1)
	own, destinations := c.own("n1"), c.nodes["n1"].destinations(c.State(), c.project())
	own.targets[destinations[0]].began = time.Now().Add(-lagAlert)
	if got := own.review("n1", nil, destinations).Failing; !strings.Contains(got, "node n2 is more than 10 minutes behind") {
		t.Errorf("the problem is %q", got)
	}
}

func TestABaseIsNotRequestedAgainAfterItsPauseWasTooLong(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot("shop", 1).Ref(), Error: "the pause was too long", PauseExceeded: true})
	clear(c.own("n1").ordered)
	if c.write(2); c.project().LastSnapshot != 1 {
		t.Error("the application is paused again without the schedule's backoff")
	}
}

func TestWALIsWantedWhileItsOnlyBaseIsWithdrawn(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	create := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Spec: c.database().Workload.Spec, Source: c.database().Workload.Source}
	create.Spec.Snapshots = fsm.SnapshotPolicy{Off: true}
	c.Must(t, create)
	c.Run(t, create.ID, "n1", nil)
	c.Must(t, fsm.SnapshotCopy{Ref: c.State().VolumeSnapshot("shop", 1).Ref(), Node: "n1", Lost: true})
	if s := c.State(); s.SnapshotPolicy(c.project()).Enabled() || !wanted(s, c.project(), c.database().Workload) {
		t.Error("the WAL is dropped, or the schedule is still on")
	}
}

func TestAFencedClusterExpiresNoWALInS3(t *testing.T) {
	c := newCluster(t, "n1")
	c.useS3()
	c.write(1, 2)
	c.finishSnapshot(base(first, 1, 2))
	for pass, want := range []string{"S3: 2", "S3: 1"} {
		c.nodes["n1"].S3.Fenced = func() bool { return pass == 0 }
		if err := c.nodes["n1"].collect(t.Context(), dirName(c.project())); (errs.CodeOf(err) == errs.Fenced) != (pass == 0) {
			t.Errorf("pass %d returned %v", pass, err)
		}
		c.want("n1", "[{200 201}] gaps [], node n1: 1, "+want)
	}
}

// An object that has been restored from an archive class is still listed with that class.
func TestWALInAnArchiveClassIsRecoveredAndSentAgain(t *testing.T) {
	c := newCluster(t, "n1")
	c.useS3()
	c.write(1, 2, 3)
	c.finishSnapshot(base(first, 1, 2))
	c.settle("n1")
	c.down.Store("archive", true)
	if warnings := c.want("n1", "[{200 301}] gaps [], node n1: 3, S3: 3"); !strings.Contains(warnings, "archive class") {
		t.Errorf("the warnings are %q", warnings)
	}
	listed := c.nodes["n1"].survey(t.Context(), c.State(), c.project()).listings[1]
	if has := holdings(listed, nil); len(has) > 0 {
		t.Errorf("%v would not be sent again", has)
	}
}
