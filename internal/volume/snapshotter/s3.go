package snapshotter

import (
	"cmp"
	"context"
	"io"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/blob"
)

// OpenFile opens a snapshot file on any node, without verifying it.
func (m *Snapshotter) OpenFile(ctx context.Context, node, digest string) (io.ReadCloser, error) {
	if node == m.Node {
		return m.Store.Blobs.Get(digest)
	}
	base, err := m.Peers.URL(node)
	if err != nil {
		return nil, err
	}
	return blob.Read(ctx, m.Peers.Client.Downloads(), base+"/snapshots", digest)
}

// downloadS3 stores a file of a snapshot from its copy in S3, replacing a damaged file. If others is set, it then tries the
// directories that have had the snapshot. It returns the error of the most recent directory, or errs.NotFound if there is none.
func (m *Snapshotter) downloadS3(ctx context.Context, v *fsm.VolumeSnapshot, others bool, digest string) (failed error) {
	var dirs []string
	if now := m.Replica.State().VolumeSnapshot(v.Project, v.Number); now != nil {
		if others {
			dirs = slices.Clone(now.OtherS3)
		}
		dirs = slices.DeleteFunc(append(dirs, now.S3), func(dir string) bool { return dir == "" })
	}
	for _, dir := range slices.Backward(slices.Compact(dirs)) {
		err := m.DownloadS3(ctx, dir, digest, func(r io.Reader) error {
			got, err := m.Store.Blobs.Put(ctx, r, 0) // unlike PutExpect, this also overwrites an existing file
			if err == nil && got.Digest != digest {  // garbage collection removes what was stored
				return errs.New(errs.Digest, "the snapshot file in S3 is corrupt: its content has the unexpected digest %s", got.Digest)
			}
			return err
		})
		if err == nil {
			return nil
		}
		failed = cmp.Or(failed, err)
	}
	return cmp.Or[error](failed, errs.New(errs.NotFound, "snapshot %d has no copy in S3", v.Number))
}

// recovering reports whether a missing volume of any project is about to be restored from a snapshot, or is being restored.
func recovering(s *fsm.State) bool {
	untried := func(r fsm.VolumeRecord) bool { return r.RestoreError == "" }
	for p := range s.Projects("") {
		if _, next := s.NextRecovery(p); next && !s.Has(feature.Recovery) || slices.ContainsFunc(s.PendingRecoveries(p), untried) || len(p.Recoveries) > 0 && p.Restore.Active() {
			return true
		}
	}
	return false
}
