package snapshotter

import (
	"context"
	"io"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/volume/snapshot"
)

// newS3Node is like newDamageNode, but the snapshots are only in S3.
func newS3Node(t *testing.T) *damageNode {
	source := newStore(t)
	n, _ := newDamageNode(t, source)
	n.m.Store, n.m.DownloadS3 = newStore(t), func(_ context.Context, _, digest string, read func(io.Reader) error) error {
		f, err := source.Blobs.Get(digest)
		must(t, err)
		defer f.Close()
		return read(f)
	}
	for i := 1; i <= 3; i++ {
		n.log.Must(t, fsm.SnapshotS3Copy{Ref: n.ref(i), S3: "s3://bucket/db"}, fsm.SnapshotCopy{Ref: n.ref(i), Node: "n1", Lost: true})
	}
	return n
}

func TestOnlyThePacksOfTheRequestedVolumesAreFetched(t *testing.T) {
	for name, c := range map[string]struct {
		volumes []string
		code    errs.Code
		files   int // including the root and the manifest
	}{
		"one pack fits":      {[]string{"uploads"}, "", 3},
		"two packs do not":   {[]string{"data"}, errs.DiskFull, 2},
		"all volumes do not": {[]string{"data", "uploads"}, errs.DiskFull, 2},
	} {
		t.Run(name, func(t *testing.T) {
			n := newS3Node(t)
			n.m.Store.Space = func() (free, total int64, err error) {
				files, err := n.m.Store.Blobs.List()
				for _, f := range files {
					free -= f.Size
				}
				return free + 48<<10, 0, err
			}
			key, err := n.m.Key(t.Context(), "db")
			must(t, err)
			err = n.m.fetchVolumes(t.Context(), key, n.log.State().VolumeSnapshot("db", 3), c.volumes, map[string]bool{})
			if (err == nil) != (c.code == "") || err != nil && errs.CodeOf(err) != c.code {
				t.Errorf("got %v, want the code %q", err, c.code)
			}
			if files, err := n.m.Store.Blobs.List(); err != nil || len(files) != c.files {
				t.Errorf("the store has %d files, want %d: %v", len(files), c.files, err)
			}
		})
	}
}

func TestASnapshotSharesThePacksThatARestoreHasFetched(t *testing.T) {
	n := newS3Node(t)
	if got := n.verify(3, "data"); got != "" {
		t.Fatal(got)
	}
	key, err := n.m.Key(t.Context(), "db")
	must(t, err)
	var result snapshot.Result
	must(t, directoryEngine{root: n.dir, resumed: func() {}}.ScanVolumes(t.Context(), "db", nil, nil, time.Minute, func(in io.Writer, out io.Reader, pause engine.Pause) error {
		result, err = n.m.Store.NewBuilder(key, n.m.previous("db", "data", "uploads")).Create(t.Context(), in, out, pause)
		return err
	}))
	if files := result.Added / (32 << 10); files != 1 {
		t.Errorf("%d files were stored again, want only the one whose pack was not fetched", files)
	}
	must(t, n.m.Store.Export(t.Context(), key, result.Root, []string{"data", "uploads"}, io.Discard))
}

func TestTheRestoredSnapshotIsPreferredToANewerRoot(t *testing.T) {
	n := newS3Node(t)
	n.log.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "db", Snapshot: 2})
	for r := n.log.State().Project("db").Restore; r.Active(); r = n.log.State().Project("db").Restore {
		n.log.Must(t, fsm.RestoreReport{Project: "db", ID: r.ID, Phase: r.Phase})
	}
	s := n.log.State()
	for _, number := range []uint64{2, 3} {
		v := s.VolumeSnapshot("db", number)
		must(t, n.m.downloadS3(t.Context(), v, false, v.Root))
	}
	if got, want := n.m.previous("db", "data"), s.VolumeSnapshot("db", 2).Root; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
