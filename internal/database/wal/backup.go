package wal

import (
	"context"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/remote"
)

// CompareWithBackup prepares an import that competes with a backup's volume data, which was read at the given time. It finds the
// databases whose WAL in S3 has later commits than that. WAL that cannot be listed does not count, because it cannot be replayed either.
func CompareWithBackup(ctx context.Context, s3 *remote.Storage, b *fsm.SnapshotsImport, at fsm.Time) {
	b.BackupAt = at
	var bases []Base
	var urls []string
	for _, v := range slices.Backward(b.Snapshots) {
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
			return
		}
		files = append(files, l.Files...)
	}
	slices.SortFunc(files, spool.Compare)
	for _, r := range reaches(bases, slices.Compact(files)) {
		if r.lastCommit() > at {
			b.PastBackup = append(b.PastBackup, r.DatabaseBase)
		}
	}
}
