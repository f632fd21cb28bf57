package snapshotter

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
	"kontiki/internal/secret"
	"kontiki/internal/volume"
	"kontiki/internal/volume/snapshot"
)

// damageNode is n1, with the volumes "data" and "uploads" of the project "db". It is also a stage, which discards the data.
type damageNode struct {
	engine.StageWriter
	t   *testing.T
	log *fsmtest.Log
	m   *Snapshotter
	dir string // has the volumes
}

func (*damageNode) Write(_ context.Context, _ string, source volume.Source) error {
	write, _ := source("")
	return write(io.Discard)
}

// newDamageNode stores three snapshots in source. All share a pack for uploads, and the last two share the returned pack for data.
func newDamageNode(t *testing.T, source *snapshot.Store) (n *damageNode, pack string) {
	n = &damageNode{t: t, log: fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})}
	keys, id, err := secret.Create(t.TempDir())
	must(t, err)
	n.log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.SecretKey{Key: id})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "uploads", Path: "/uploads"}}
	n.log.DeployImage(t, "db", "n1", spec)
	n.m = &Snapshotter{Node: "n1", Replica: n.log.FSM, Propose: n.log.Propose, Store: source, Logger: slog.New(slog.DiscardHandler),
		Secrets: secret.NewSealer(secret.Config{Keys: keys, State: n.log.State})}
	key, err := n.m.Key(t.Context(), "db")
	must(t, err)
	dir, root := t.TempDir(), ""
	n.dir = dir
	must(t, os.Mkdir(filepath.Join(dir, "data"), 0o700))
	must(t, os.Mkdir(filepath.Join(dir, "uploads"), 0o700))
	for i, file := range []string{"uploads/a", "data/b", "data/c"} {
		content := make([]byte, 32<<10)
		rand.Read(content)
		must(t, os.WriteFile(filepath.Join(dir, file), content, 0o600))
		must(t, directoryEngine{root: dir, resumed: func() {}}.ScanVolumes(t.Context(), "db", nil, nil, time.Minute, func(in io.Writer, out io.Reader, pause engine.Pause) error {
			result, err := source.NewBuilder(key, root).Create(t.Context(), in, out, pause)
			root = result.Root
			return err
		}))
		n.log.Must(t, fsm.SnapshotCreate{Project: "db"})
		n.log.Must(t, fsm.SnapshotReport{Ref: n.ref(i + 1), Root: root})
	}
	f, err := source.Blobs.Get(root)
	must(t, err)
	defer f.Close()
	var files snapshot.Root
	must(t, json.NewDecoder(f).Decode(&files))
	return n, files.Packs[0].Digest // in the order of the manifest
}

func (n *damageNode) ref(number int) fsm.SnapshotRef {
	return n.log.State().VolumeSnapshot("db", uint64(number)).Ref()
}

// verify runs the first phase of a restore, and returns its error.
func (n *damageNode) verify(number uint64, volume string) string {
	n.t.Helper()
	n.log.Must(n.t, fsm.RestoreStart{ID: fsm.NewID(), Project: "db", Snapshot: number, Volume: volume})
	s := n.log.State()
	_, err := (&stageWriter{StageWriter: n, m: n.m, project: "db", volumes: s.Project("db").Restore.Volumes}).stageRestore(n.t.Context(), s, s.Project("db"))
	n.log.Must(n.t, fsm.RestoreCancel{Project: "db"})
	return describe(err)
}

func TestALostPackBlocksOnlyItsVolume(t *testing.T) {
	for _, inS3 := range []bool{false, true} {
		source := newStore(t)
		n, pack := newDamageNode(t, source)
		must(t, source.Blobs.Remove(pack))
		if inS3 {
			n.m.Store, n.m.DownloadS3 = newStore(t), func(_ context.Context, _, digest string, read func(io.Reader) error) error {
				f, err := source.Blobs.Get(digest)
				if err != nil {
					return err
				}
				defer f.Close()
				return read(f)
			}
			for i := 1; i <= 3; i++ {
				n.log.Must(t, fsm.SnapshotS3Copy{Ref: n.ref(i), S3: "s3://bucket/db"})
			}
		}
		// Snapshot 2 is not known to be damaged yet.
		n.log.Must(t, fsm.SnapshotS3Copy{Ref: n.ref(3)}, fsm.SnapshotCopy{Ref: n.ref(3), Node: "n1", Lost: true})

		if got := n.verify(3, "uploads"); got != "" {
			t.Errorf("S3: %t: the intact volume: %s", inS3, got)
		}
		must(t, n.m.Export(t.Context(), n.log.State().VolumeSnapshot("db", 3), "uploads", false, func() io.Writer { return io.Discard }))
		for volume, command := range map[string]string{"": "db --snapshot 1 --volume data && kontiki volume restore db --snapshot 3 --volume uploads)", "data": "db --snapshot 1 --volume data)"} {
			got := n.verify(3, volume)
			if !strings.HasPrefix(got, `cannot read volume data of project "db": snapshot 3 is damaged`) || !strings.HasSuffix(got, "kontiki volume restore "+command) {
				t.Errorf("S3: %t: the error is: %s", inS3, got)
			}
		}
		if got := n.verify(1, ""); got != "" {
			t.Errorf("S3: %t: the suggested snapshot: %s", inS3, got)
		}
		n.log.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
		if got := n.verify(3, "data"); !strings.Contains(got, "no older snapshot is intact") {
			t.Errorf("S3: %t: without an intact snapshot, the error is: %s", inS3, got)
		}
	}
}

func TestTheAdviceFitsTheRestore(t *testing.T) {
	source := newStore(t)
	n, pack := newDamageNode(t, source)
	must(t, source.Blobs.Remove(pack))
	for want, r := range map[string]fsm.Restore{
		": restore db --snapshot 1 --volume data":                                               {Recovery: true},
		": restore db --snapshot 1 && restore db --snapshot 3 --volume uploads":                 {Incomplete: true},
		": restore db --snapshot 1 --to n1 && restore db --snapshot 3 --to n1 --volume uploads": {Owner: "n2", Node: "n1"},
	} {
		p := *n.log.State().Project("db")
		r.Volumes, p.Restore = []string{"data", "uploads"}, &r
		got := n.m.damageHint(t.Context(), &p, n.log.State().VolumeSnapshot("db", 3))
		if !strings.HasSuffix(strings.ReplaceAll(got, "kontiki volume ", ""), want) {
			t.Errorf("for %+v, the advice is: %s", r, got)
		}
	}
}
