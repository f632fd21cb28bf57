package snapshotter

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/blob"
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
	base := func(name string) fsm.DatabaseBase {
		return fsm.DatabaseBase{Service: name, Volume: name, Archive: archives[name], Timeline: 1, Position: segmentSize, Time: 50}
	}
	n.v = n.log.AddBases(t, "shop", put(root).Digest, base("orders"), base("users"))
	return n
}

// archive replaces the node's WAL with the numbered segments of each database. The last commit of each is at 100 times its number.
func (n *replayNode) archive(numbers ...uint64) {
	a := &wal.Archive{Node: "n1", Dir: n.t.TempDir(), Replica: n.log.FSM, Key: n.m.Key}
	dir := filepath.Join(a.Dir, fmt.Sprintf("shop.%013d", n.log.State().Project("shop").CreatedAt))
	must(n.t, os.Mkdir(dir, 0o700))
	for _, archive := range archives {
		for _, i := range numbers {
			f := spool.File{Archive: archive, Timeline: 1, Start: i * segmentSize, End: (i + 1) * segmentSize, LastCommit: int64(100 * i)}
			must(n.t, os.WriteFile(filepath.Join(dir, f.String()), []byte("WAL"), 0o600))
		}
	}
	n.m.Databases.Archive = a
}

func (n *replayNode) OpenStage(context.Context, engine.Stage) (engine.StageWriter, error) {
	return n, nil
}

func (*replayNode) Close() {}

func (*replayNode) VolumesBusy(context.Context, string, []string) (bool, error) { return false, nil }

func (*replayNode) FindVolumes(context.Context, string, []string) ([]fsm.FoundVolume, error) {
	return nil, nil
}

func (*replayNode) RemoveVolumes(context.Context, string, func(engine.Volume) bool) error { return nil }

func (n *replayNode) Write(_ context.Context, version string, source volume.Source) error {
	if _, incremental := source(n.version); !incremental {
		n.replayed = nil
	}
	n.version = version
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

// exited is a process that has ended.
type exited struct {
	engine.Process
	code int
}

func (p exited) Wait(context.Context, io.Writer, io.Writer) (int, error) { return p.code, nil }

func (exited) Close() error { return nil }

func TestAFailoverReplaysWhatItCan(t *testing.T) {
	const gap = "the WAL archive has a gap"
	for name, tt := range map[string]struct {
		segments []uint64
		failing  string
		pruned   bool
		results  string
		switched []string
	}{
		"complete":        {segments: []uint64{1, 2}, results: "orders 200 , users 200 ", switched: []string{"orders", "users"}},
		"no WAL":          {results: "orders 0 , users 0 "},
		"gap":             {segments: []uint64{1, 3}, results: "orders 100 " + gap + ", users 100 " + gap, switched: []string{"orders", "users"}},
		"immediate gap":   {segments: []uint64{2}, results: "orders 0 " + gap + ", users 0 " + gap},
		"first fails":     {segments: []uint64{1}, failing: "orders", results: "orders 0 failed to replay the WAL (exit code 1), users 100 ", switched: []string{"users"}},
		"second fails":    {segments: []uint64{1}, failing: "users", results: "orders 100 , users 0 failed to replay the WAL (exit code 1)", switched: []string{"orders"}},
		"stage is pruned": {segments: []uint64{1}, pruned: true, results: "orders 100 , users 100 ", switched: []string{"orders", "users"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newReplayNode(t)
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
