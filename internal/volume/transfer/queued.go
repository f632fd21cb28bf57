package transfer

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/volume"
)

// ExportQueued writes the named volumes of the backup data that is waiting to be restored, as an archive for volume.Unpack.
// It does not complete the archive if the data is damaged.
func (t *Volumes) ExportQueued(ctx context.Context, kept fsm.KeptVolumes, names []string, w io.Writer) error {
	return restoring(func() error { return t.exportQueued(ctx, kept, names, w) })
}

// restoring runs write, which writes backup data to volumes, between its fault points.
func restoring(write func() error) error {
	if err := fault.Point("restore.volumes.before"); err != nil {
		return err
	}
	if err := write(); err != nil {
		return err
	}
	return fault.Point("restore.volumes.after")
}

func (t *Volumes) exportQueued(ctx context.Context, kept fsm.KeptVolumes, names []string, w io.Writer) error {
	r, err := t.OpenStaged(ctx, kept)
	if err != nil {
		return err
	}
	defer r.Close()
	sum := sha256.New()
	archive := io.TeeReader(r, sum)
	found, err := volume.SelectChecked(w, archive, names, func() error {
		if _, err := io.Copy(io.Discard, archive); err != nil {
			return err
		}
		if got := fmt.Sprintf("sha256:%x", sum.Sum(nil)); got != kept.Digest {
			return errs.New(errs.Digest, "the backup data on node %s is damaged", kept.Holder).WithHint("upload it again with kontiki volume restore")
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(found) != len(names) {
		return errs.New(errs.InvalidArchive, "the backup data does not contain all of the volumes %q", names)
	}
	return nil
}
