package wal

import (
	"context"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/remote"
)

// Archived returns how far the WAL in S3 leads from each volume's newest base, for snapshots that are about to be imported. It returns
// nothing if the WAL cannot be listed, because it cannot be replayed then either.
func Archived(ctx context.Context, s3 *remote.Storage, snapshots []fsm.VolumeSnapshot) (out []fsm.ArchivedBase) {
	var bases []Base
	var urls []string
	for _, v := range slices.Backward(snapshots) {
		for _, x := range v.Bases {
			if !slices.Contains(v.Discarded, x.Volume) && !slices.ContainsFunc(bases, func(o Base) bool { return o.Volume == x.Volume }) {
				bases, urls = append(bases, Base{DatabaseBase: x}), append(urls, v.WALDirectories()...)
			}
		}
	}
	var files []spool.File
	for _, url := range slices.Compact(slices.Sorted(slices.Values(urls))) {
		dir := s3Store{s3.WAL(url), url}
		l, err := dir.list(ctx, listTimeout)
		if err != nil && !dir.wal.Deleted(err) {
			return nil
		}
		files = append(files, l.Files...)
	}
	slices.SortFunc(files, spool.Compare)
	for _, r := range reaches(bases, slices.Compact(files)) {
		out = append(out, fsm.ArchivedBase{Base: r.DatabaseBase, Until: r.lastCommit()})
	}
	return out
}
