package snapshotter

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/disk"
	"kontiki/internal/blob"
	"kontiki/internal/database/replay"
	"kontiki/internal/database/spool"
	"kontiki/internal/database/wal"
	"kontiki/internal/engine"
	"kontiki/internal/secret"
	"kontiki/internal/volume"
	"kontiki/internal/volume/snapshot"
)

// replayNode is n1, with a snapshot of the databases "orders" and "users". It is also the engine, whose stage records the replays.
type replayNode struct {
	Engine
	engine.StageWriter
	engine.StageReader
	t   *testing.T
	log *fsmtest.Log
	m   *Snapshotter
	v   *fsm.VolumeSnapshot

	failing  string   // the database whose replay fails
	damaged  uint64   // the segment that archive stores damaged
	epoch    int64    // added to the times of commits
	pruned   func()   // if set, the stage is gone at the next switch, and this is called
	version  string   // of the stage
	replayed []string // the databases that have been rolled forward in the stage
	switched []string // replayed, as of the last switch
}

var archives = map[string]string{"orders": "aaaaaaaaaaaaaaaa", "users": "bbbbbbbbbbbbbbbb"}

const segmentSize = 16 << 20

func newReplayNode(t *testing.T) *replayNode {
	n := &replayNode{t: t, log: fsmtest.NewArchived(t, "orders", "users")}
	keys, id, err := secret.Create(t.TempDir())
	must(t, err)
	n.log.Must(t, fsm.SecretKey{Key: id}, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost}, fsm.NodeStatus{ID: "n3", State: fsm.NodeLost})
	n.m = &Snapshotter{Node: "n1", Replica: n.log.FSM, Propose: n.log.Propose, Engine: n, Store: newStore(t), Logger: slog.New(slog.DiscardHandler),
		Secrets: secret.NewSealer(secret.Config{Keys: keys, State: n.log.State})}
	n.m.Databases = &Databases{Stages: n, FetchImage: func(context.Context, *fsm.Deployment) error { return nil }}
	_, err = n.m.Key(t.Context(), "shop")
	must(t, err)
	put := func(content []byte) blob.Ref {
		ref, err := n.m.Store.Blobs.Put(t.Context(), bytes.NewReader(content), 0)
		must(t, err)
		return ref
	}
	root, err := json.Marshal(snapshot.Root{Version: snapshot.Version, Manifest: put([]byte("manifest"))})
	must(t, err)
	n.v = n.log.AddBases(t, "shop", put(root).Digest, baseAt("orders", 1), baseAt("users", 1))
	return n
}

// baseAt returns a base of a database that ends where the numbered segment begins.
func baseAt(name string, segment uint64) fsm.DatabaseBase {
	return fsm.DatabaseBase{Service: name, Volume: name, Archive: archives[name], Timeline: 1, Position: segment * segmentSize, Time: fsm.Time(100*segment - 50)}
}

// archive replaces the node's WAL with the numbered segments of each database. The last commit of each is at 100 times its number.
func (n *replayNode) archive(numbers ...uint64) {
	a := &wal.Archive{Node: "n1", Dir: n.t.TempDir(), Replica: n.log.FSM, Key: n.m.Key}
	dir := filepath.Join(a.Dir, fmt.Sprintf("shop.%013d", n.log.State().Project("shop").CreatedAt))
	must(n.t, os.Mkdir(dir, 0o700))
	key, err := n.m.Key(n.t.Context(), "shop")
	must(n.t, err)
	for _, archive := range archives {
		for _, i := range numbers {
			f := spool.File{Archive: archive, Timeline: 1, Start: i * segmentSize, End: (i + 1) * segmentSize, LastCommit: n.epoch + int64(100*i)}
			content := []byte("WAL")
			if i != n.damaged {
				content = key.Seal(f.String(), content)
			}
			must(n.t, os.WriteFile(filepath.Join(dir, f.String()), content, 0o600))
		}
	}
	n.m.Databases.Archive = a
}

func (n *replayNode) OpenStage(context.Context, engine.Stage) (engine.StageWriter, error) {
	return n, nil
}

func (*replayNode) Close() {}

func (*replayNode) VolumesBusy(context.Context, string, []string) (bool, error) { return false, nil }

func (*replayNode) CheckForeignWriters(context.Context, string, []string) error { return nil }

func (*replayNode) FindVolumes(context.Context, string, []string) ([]fsm.FoundVolume, error) {
	return nil, nil
}

func (*replayNode) RemoveVolumes(context.Context, string, func(engine.Volume) bool) error { return nil }

func (n *replayNode) Write(_ context.Context, version string, source volume.Source) error {
	archive, incremental := source(n.version)
	if !incremental {
		n.replayed = nil
	}
	if n.version = version; strings.HasPrefix(version, "wal ") {
		return archive(io.Discard)
	}
	return nil
}

func (n *replayNode) Switch(_ context.Context, version string, _ *fsm.Deployment, _, _ []string) error {
	if n.pruned != nil {
		n.pruned()
		n.pruned, n.version = nil, ""
	}
	if version != n.version {
		return errs.New(errs.NotFound, "the data is not staged")
	}
	n.switched = n.replayed
	return nil
}

func (n *replayNode) StartOnStage(_ context.Context, d *fsm.Deployment, _ engine.Stage, _ api.ExecCommand, _ func(string) []string) (engine.Process, error) {
	if n.replayed = append(n.replayed, d.Service); d.Service == n.failing {
		return exited{code: 1}, nil
	}
	return exited{}, nil
}

func (*replayNode) ScanStage(context.Context, engine.Stage, engine.ScanSession) error { return nil }

// exited is a process that has ended.
type exited struct {
	engine.Process
	code int
}

func (p exited) Wait(context.Context, io.Writer, io.Writer) (int, error) { return p.code, nil }

func (exited) Close() error { return nil }

func TestAFailoverReplaysWhatItCan(t *testing.T) {
	const gap, second = "the WAL archive has a gap", "no intact copy of WAL file 000000010000000000000002 is available"
	for name, tt := range map[string]struct {
		segments []uint64
		failing  string
		damaged  uint64
		pruned   bool
		results  string
		switched []string
	}{
		"complete":        {segments: []uint64{1, 2}, results: "orders 200 , users 200 ", switched: []string{"orders", "users"}},
		"no WAL":          {results: "orders 0 , users 0 "},
		"gap":             {segments: []uint64{1, 3}, results: "orders 100 " + gap + ", users 100 " + gap, switched: []string{"orders", "users"}},
		"immediate gap":   {segments: []uint64{2}, results: "orders 0 " + gap + ", users 0 " + gap},
		"unreadable file": {segments: []uint64{1, 2, 3}, damaged: 2, results: "orders 100 " + second + ", users 100 " + second, switched: []string{"orders", "users"}},
		"first fails":     {segments: []uint64{1}, failing: "orders", results: "orders 0 failed to replay the WAL (exit code 1), users 100 ", switched: []string{"users"}},
		"second fails":    {segments: []uint64{1}, failing: "users", results: "orders 100 , users 0 failed to replay the WAL (exit code 1)", switched: []string{"orders"}},
		"stage is pruned": {segments: []uint64{1}, pruned: true, results: "orders 100 , users 100 ", switched: []string{"orders", "users"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newReplayNode(t)
			n.damaged = tt.damaged
			n.archive(tt.segments...)
			if n.failing = tt.failing; tt.pruned {
				n.pruned = func() {}
			}
			w := &stageWriter{StageWriter: n, m: n.m, project: "shop", volumes: n.v.Volumes}
			results, err := w.replaceWithLatest(t.Context(), n.v, n.log.State().PlanReplays(n.v, n.v.Volumes))
			must(t, err)
			var got []string
			for _, r := range results {
				message, _, _ := strings.Cut(r.Error, ":")
				got = append(got, fmt.Sprintf("%s %d %s", r.Volume, r.Until, message))
			}
			if strings.Join(got, ", ") != tt.results || !slices.Equal(n.switched, tt.switched) {
				t.Errorf("the results are %q, and the volumes have the replays of %q; want %q and %q", got, n.switched, tt.results, tt.switched)
			}
		})
	}
}

func TestAnEarlierBaseIsUsedOnlyForLaterCommits(t *testing.T) {
	for name, tt := range map[string]struct {
		idle, withUsers bool
		failing, err    string
	}{
		"later commits":   {},
		"no later commit": {idle: true},
		"another volume":  {withUsers: true, err: "snapshot 2 cannot be rolled forward"},
		"replay fails":    {failing: "orders", err: "failed to replay"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newReplayNode(t)
			stopped := n.log.AddBases(t, "shop", n.v.Root)
			if n.failing = tt.failing; !tt.idle {
				n.epoch = int64(stopped.Instant()) + 60_000
			}
			n.archive(1, 2)
			w := &stageWriter{StageWriter: n, m: n.m, project: "shop", volumes: []string{"orders"}}
			if tt.withUsers {
				w.volumes = stopped.Volumes
			}
			if n.log.State().OnlyDatabase(stopped, w.volumes) == tt.withUsers {
				t.Error("a plan would not say what happens")
			}
			results, err := w.replaceWithLatest(t.Context(), stopped, n.log.State().PlanAllReplays(stopped, w.volumes))
			must(t, err)
			want := fsm.Replay{Volume: "orders", Error: results[0].Error}
			if !tt.idle && tt.err == "" {
				want.Until, want.Base = fsm.Time(n.epoch+200), 1
			}
			if results[0] != want || !strings.HasPrefix(want.Error, tt.err) || (want.Error == "") != (tt.err == "") || (n.switched != nil) != (want.Until != 0) {
				t.Errorf("the results are %+v, and the volumes have the replays of %q", results, n.switched)
			}
		})
	}
}

func TestARestoreRecordsWhereItsReplayStopped(t *testing.T) {
	for name, tt := range map[string]struct {
		segments, restaged []uint64
		until              fsm.Time // 0 if the replay is complete
	}{
		"complete":                {segments: []uint64{1, 2, 3}},
		"gap":                     {segments: []uint64{1, 3}, until: 100},
		"gap after staging again": {segments: []uint64{1, 2, 3, 4}, restaged: []uint64{1, 2, 4}, until: 200},
		"gap is filled":           {segments: []uint64{1, 3}, restaged: []uint64{1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newReplayNode(t)
			if n.archive(tt.segments...); tt.restaged != nil {
				n.pruned = func() { n.archive(tt.restaged...) }
			}
			n.log.StartRecovery(t, "shop", "orders")
			for s := n.log.State(); s.Project("shop").Restore.Active(); s = n.log.State() {
				must(t, n.m.restore(t.Context(), s, s.Project("shop")))
			}
			p := n.log.State().Project("shop")
			if p.Restore.Phase != fsm.RestoreComplete || !slices.Equal(n.switched, []string{"orders"}) {
				t.Fatalf("the restore is %+v, and the volumes have the replays of %q", p.Restore, n.switched)
			}
			if got := p.Volumes[0].IncompleteReplay; (got != nil) != (tt.until != 0) || got != nil && got.Until != tt.until {
				t.Errorf("the volume's record has %+v, want the time %d", got, tt.until)
			}
		})
	}
}

// addDamaged creates a snapshot with the bases, and removes its pack.
func (n *replayNode) addDamaged(bases ...fsm.DatabaseBase) *fsm.VolumeSnapshot {
	t, dir, root := n.t, n.t.TempDir(), ""
	key, err := n.m.Key(t.Context(), "shop")
	must(t, err)
	for name := range archives {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name, "table"), bytes.Repeat([]byte(fsm.NewID()), 1000), 0o600))
	}
	must(t, directoryEngine{root: dir, resumed: func() {}}.ScanVolumes(t.Context(), "shop", nil, nil, time.Minute, func(in io.Writer, out io.Reader, pause engine.Pause) error {
		result, err := n.m.Store.NewBuilder(key, "").Create(t.Context(), in, out, pause)
		root = result.Root
		return err
	}))
	f, err := n.m.Store.Blobs.Get(root)
	must(t, err)
	defer f.Close()
	var files snapshot.Root
	must(t, json.NewDecoder(f).Decode(&files))
	for _, pack := range files.Packs {
		must(t, n.m.Store.Blobs.Remove(pack.Digest))
	}
	return n.log.AddBases(t, "shop", root, bases...)
}

func TestADamagedBaseIsReplacedOnlyIfNoCommitIsLost(t *testing.T) {
	const damaged = "snapshot 3 is damaged"
	for name, tt := range map[string]struct {
		segments         []uint64
		failing, archive string
		withUsers        bool
		want             fsm.Replay
		err              string
	}{
		"complete":        {segments: []uint64{1, 2, 3}, want: fsm.Replay{Until: 300, Base: 1}},
		"no later commit": {segments: []uint64{1, 2}, want: fsm.Replay{Base: 1}},
		"gap after it":    {segments: []uint64{1, 2, 3, 5}, want: fsm.Replay{Until: 300, Base: 1, Error: "the WAL archive has a gap"}},
		"gap before it":   {segments: []uint64{1, 3}, err: damaged},
		"WAL ends early":  {segments: []uint64{1}, err: damaged},
		"replaced data":   {segments: []uint64{1, 2, 3}, archive: archives["users"], err: damaged},
		"another volume":  {segments: []uint64{1, 2, 3}, withUsers: true, err: damaged},
		"replay fails":    {segments: []uint64{1, 2, 3}, failing: "orders", err: "from an earlier snapshot and the WAL: failed to replay"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newReplayNode(t)
			n.archive(tt.segments...)
			n.addDamaged(baseAt("orders", 2))
			newest := baseAt("orders", 3)
			n.failing, newest.Archive = tt.failing, cmp.Or(tt.archive, newest.Archive)
			v, w := n.addDamaged(newest), &stageWriter{StageWriter: n, m: n.m, project: "shop", volumes: []string{"orders"}}
			if tt.withUsers {
				w.volumes = v.Volumes
			}
			results, err := w.replaceWithLatest(t.Context(), v, n.log.State().PlanReplays(v, w.volumes))
			if tt.err != "" {
				if !strings.Contains(describe(err), tt.err) || n.switched != nil {
					t.Fatalf("the error is %v, and the volumes have the replays of %q", err, n.switched)
				}
			} else if tt.want.Volume = "orders"; err != nil || !slices.Equal(results, []fsm.Replay{tt.want}) || !slices.Equal(n.switched, w.volumes) {
				t.Fatalf("the results are %+v, %v, and the volumes have the replays of %q", results, err, n.switched)
			}
		})
	}
}

func TestAPointInTimeIsRecoveredDespiteADamagedBase(t *testing.T) {
	n := newReplayNode(t)
	n.archive(1, 2, 3)
	target := fsm.PointInTime{Service: "orders", Base: n.addDamaged(baseAt("orders", 2)).Number, Time: 250}
	n.log.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: "orders", Target: target})
	must(t, n.m.recoverDatabase(t.Context(), n.log.State().VolumeSnapshot("shop", 3), time.Time{}, nil))
	if !slices.Equal(n.replayed, []string{"orders"}) {
		t.Errorf("the stage has the replays of %q", n.replayed)
	}
}

func TestAFailoverDoesNotSkipTheWALForAnUnreachableRegistry(t *testing.T) {
	n := newReplayNode(t)
	n.archive(1, 2)
	n.m.Databases.FetchImage = func(context.Context, *fsm.Deployment) error { return errs.New(errs.Unavailable, "too many requests") }
	err := n.m.withStage(t.Context(), "shop", "id", n.v.Volumes, func(w *stageWriter) error {
		_, err := w.replaceWithLatest(t.Context(), n.v, []fsm.Replay{{Volume: "orders"}})
		return err
	})
	if !errors.Is(err, errNoImage) {
		t.Errorf("the failover returned %v", err)
	}
}

// failingStages is an engine that returns an error when a replay starts.
type failingStages struct {
	*replayNode
	code errs.Code
}

func (s failingStages) StartOnStage(context.Context, *fsm.Deployment, engine.Stage, api.ExecCommand, func(string) []string) (engine.Process, error) {
	return nil, errs.New(s.code, "cannot start")
}

func TestAFailoverDoesNotSkipTheWALForAStalledEngineOrAPrunedImage(t *testing.T) {
	for code, want := range map[errs.Code]errs.Code{errs.DockerTimeout: errs.DockerTimeout, errs.ImageMissing: errs.Unavailable} {
		n := newReplayNode(t)
		n.archive(1, 2)
		n.m.Databases.Stages = failingStages{n, code}
		w := &stageWriter{StageWriter: n, m: n.m, project: "shop", volumes: n.v.Volumes}
		if _, err := w.replaceWithLatest(t.Context(), n.v, []fsm.Replay{{Volume: "orders"}}); errs.CodeOf(err) != want {
			t.Errorf("after %s, the failover returned %v", code, err)
		}
	}
}

// failingOnce is an engine whose first replay ends with an exit code and a message.
type failingOnce struct {
	*replayNode
	failure *failedReplay
}

type failedReplay struct {
	exited
	status  int
	message string
}

func (p failedReplay) Wait(_ context.Context, _, stderr io.Writer) (int, error) {
	_, err := io.WriteString(stderr, p.message)
	return p.status, err
}

func (f *failingOnce) StartOnStage(ctx context.Context, d *fsm.Deployment, s engine.Stage, c api.ExecCommand, line func(string) []string) (engine.Process, error) {
	if failure := f.failure; failure != nil {
		f.failure = nil
		return failure, nil
	}
	return f.replayNode.StartOnStage(ctx, d, s, c, line)
}

func TestABriefShortageDoesNotMakeAFailoverSkipTheWAL(t *testing.T) {
	for _, failure := range []failedReplay{{status: 1, message: "kontiki: " + disk.ErrReserve.Error()}, {status: replay.ExitKilled}} {
		n := newReplayNode(t)
		n.archive(1, 2)
		n.m.Databases.Stages = &failingOnce{n, &failure}
		w := &stageWriter{StageWriter: n, m: n.m, project: "shop", volumes: n.v.Volumes}
		if results, err := w.replaceWithLatest(t.Context(), n.v, []fsm.Replay{{Volume: "orders"}}); err != nil || results[0].Until == 0 || results[0].Error != "" {
			t.Errorf("after exit code %d, the result is %+v, %v", failure.status, results, err)
		}
	}
}
