package wal

import (
	"context"
	"fmt"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/remote"
)

// Archived returns how far the WAL in S3 leads from each volume's newest base, for snapshots that are about to be imported. The result
// decides whether they replace a backup's data, so it covers only the volumes in backedUp. A bucket that no longer exists has no WAL.
func Archived(ctx context.Context, s3 *remote.Storage, snapshots []fsm.VolumeSnapshot, backedUp []string) (out []fsm.ArchivedBase, _ error) {
	var bases []Base
	var urls []string
	for _, v := range slices.Backward(snapshots) {
		for _, x := range v.Bases {
			if slices.Contains(backedUp, x.Volume) && !slices.Contains(v.Discarded, x.Volume) && !slices.ContainsFunc(bases, func(o Base) bool { return o.Volume == x.Volume }) {
				bases, urls = append(bases, Base{DatabaseBase: x}), append(urls, v.WALDirectories()...)
			}
		}
	}
	var files []spool.File
	for _, url := range slices.Compact(slices.Sorted(slices.Values(urls))) {
		dir := s3Store{wal: s3.WAL(url), url: url}
		l, err := dir.list(ctx, transferTimeout)
		if err != nil && !dir.wal.Deleted(err) {
			return nil, fmt.Errorf("cannot check the WAL in %s for commits that are newer than the backup: %w", dir.wal, err)
		}
		files = append(files, l.Files...)
	}
	slices.SortFunc(files, spool.Compare)
	for _, r := range reaches(bases, slices.Compact(files)) {
		out = append(out, fsm.ArchivedBase{Base: r.DatabaseBase, Until: r.lastCommit()})
	}
	return out, nil
}
