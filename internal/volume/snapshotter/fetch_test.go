package snapshotter

import (
	"context"
	"io"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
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
