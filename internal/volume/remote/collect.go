package remote

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup/store"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/volume/remote/layout"
)

const (
	// keepDeleted is how long the snapshots of a deleted project stay in S3.
	keepDeleted = 7 * 24 * time.Hour
	// keepCatalogs is the number of catalogs that are kept, so that a reader is not overtaken by a writer.
	keepCatalogs = 3
)

// collect updates the catalog, and deletes old catalogs and the files that no snapshot uses or can come to use. A new
// snapshot shares files only with snapshots that exist while it is pending, so a deleted file stays unused, even if a deposed
// leader deletes it late. It deletes no file if it cannot read a root.
func (p *pass) collect(ctx context.Context, own *inventory) error {
	if err := p.CatchUp(ctx); err != nil {
		return err
	}
	idle := p.idle.Load() // first, so that it is not newer than s
	s, snapshots, err := p.current()
	if err != nil {
		return err
	}
	if err := p.publish(ctx, own, nil); err != nil { // the catalog must stop listing a snapshot before its files are deleted
		return err
	}
	catalogs, err := p.checkCatalogs(ctx, own)
	for i := 0; err == nil && i < len(catalogs)-keepCatalogs; i++ {
		err = own.sub(catalogDir).remove(ctx, catalogs[i].Name)
	}
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(snapshots, pending) {
		if err = p.removeUnused(ctx, own, snapshots, nil); err == nil {
			p.contents = contentsOf(p.Replica.State(), own.url, snapshots)
		}
		return err
	}
	if deleted, known := idle.deletedSince(s, s.Project(p.project.Name)); known {
		return p.removeUnused(ctx, own, snapshots, deleted)
	}
	return nil
}

// deletedSince returns the complete snapshots that have been deleted between h and s. known is false if h is nil, or if a snapshot
// was both created and deleted in between.
func (h *history) deletedSince(s *fsm.State, p *fsm.Project) (deleted []*fsm.VolumeSnapshot, known bool) {
	if h == nil {
		return nil, false
	}
	for number := h.last + 1; number <= p.LastSnapshot; number++ {
		if s.VolumeSnapshot(p.Name, number) == nil {
			return nil, false
		}
	}
	for _, v := range h.snapshots {
		if now := s.VolumeSnapshot(p.Name, v.Number); v.Root != "" && (now == nil || now.Root != v.Root) {
			deleted = append(deleted, v)
		}
	}
	return deleted, true
}

// checkCatalogs returns the directory's catalogs, oldest first. If one is foreign, it starts a new generation and fails. A virtual
// machine can be rolled back together with its memory, so an earlier check proves nothing.
func (p *pass) checkCatalogs(ctx context.Context, own *inventory) ([]store.Entry, error) {
	catalogs, err := listCatalogs(ctx, own.directory)
	if slices.ContainsFunc(catalogs, p.foreign) {
		_, err := p.checkGeneration(ctx, true)
		return nil, cmp.Or[error](err, errs.New(errs.Conflict, "%s has a snapshot catalog that is newer than the cluster's state", own.url))
	}
	return catalogs, err
}

// removeUnused deletes the listed files that none of the snapshots uses. It keeps those of the deleted snapshots too, which a
// pending one may share.
func (p *pass) removeUnused(ctx context.Context, own *inventory, snapshots, deleted []*fsm.VolumeSnapshot) error {
	used := map[string]bool{}
	for _, v := range deleted {
		files, err := p.filesOf(ctx, own, v)
		if err != nil {
			return nil // the nodes may have removed its root, and a later pass does not need it
		}
		for _, f := range files {
			used[f.Digest] = true
		}
	}
	for _, v := range snapshots {
		if pending(v) {
			continue
		}
		_, listed := own.sizes[v.Root]
		intact := listed || len(v.Copies) > 0 || v.S3 == own.url
		if !intact && len(v.Damaged) == 0 && !slices.Contains(v.OtherS3, own.url) {
			continue
		}
		// The rest of a withdrawn copy can restore the other volumes, or repair a node's copy. A listing may omit its root.
		files, err := p.filesOf(ctx, own, v)
		if err != nil && (intact || !lost(err)) {
			return fmt.Errorf("failed to list the files of snapshot %d: %w", v.Number, err)
		}
		for _, f := range files {
			used[f.Digest] = true
		}
	}
	for digest := range own.sizes {
		if used[digest] {
			continue
		}
		if err := fault.Point("snapshot.s3.collect.before"); err != nil {
			return err
		}
		if err := own.remove(ctx, fileName(digest)); err != nil {
			return err
		}
	}
	return nil
}

// expireLoop runs expire daily, and whenever a project with snapshots is deleted.
func (u *Uploader) expireLoop(ctx context.Context) {
	var done string
	var at time.Time
	failures := 0
	for range u.passes(ctx) {
		s := u.Replica.State()
		now := layout.OwnGeneration(s)
		for p := range s.Projects("") {
			if p.SnapshotKey != nil {
				now += " " + projectDir(p)
			}
		}
		if layout.OwnGeneration(s) != "" && (now != done || time.Since(at) >= verifyInterval) {
			if err := u.expire(ctx, time.Now()); err == nil {
				done, at, failures = now, time.Now(), 0
			} else if ctx.Err() == nil {
				u.Logger.Warn("cannot remove the snapshots of deleted projects from S3", "error", err)
				failures++                                                               // each attempt lists every catalog, which the uploads wait for
				_ = backoff.For(ctx, backoff.Exponential(maxRetry, failures, time.Hour)) // the loop checks ctx
			}
		}
	}
}

// expire marks the directories of deleted projects, and deletes those that were marked more than keepDeleted ago, by the
// wall clock and by the cluster's uptime. It renews the mark while a restored project needs the directory, because that
// project may be deleted too.
func (u *Uploader) expire(ctx context.Context, now time.Time) error {
	url, err := u.checkGeneration(ctx, true)
	if url == "" {
		return err
	}
	generation, err := u.open(ctx, url)
	if err != nil {
		return err
	}
	byProject, err := projectDirs(ctx, generation)
	if err != nil {
		return err
	}
	if err := u.CatchUp(ctx); err != nil { // after the listing, so that the state has every project that was listed
		return err
	}
	for project, names := range byProject {
		for _, name := range names {
			if p := u.Replica.State().Project(project); p == nil || projectDir(p) != name {
				err = cmp.Or(err, u.expireDirectory(ctx, project, generation.sub(name), now)) // one that fails does not hold up the others
			}
		}
	}
	return err
}

func (u *Uploader) expireDirectory(ctx context.Context, project string, dir directory, now time.Time) error {
	marker, err := deletion(ctx, dir)
	if err != nil {
		return err
	}
	s := u.Replica.State()
	mark := marker == nil || stillNeeded(s, project, dir.url)
	if !mark {
		if now.Sub(marker.Modified) <= keepDeleted {
			return nil
		}
		if uptime, err := deletionUptime(ctx, dir); err != nil || s.Has(feature.Uptime) && s.UptimeSince(uptime).Std() < keepDeleted {
			return err
		}
	}
	if err := fault.Point("snapshot.s3.expire.before"); err != nil {
		return err
	}
	if mark {
		return dir.putBytes(ctx, deletedMarker, fmt.Appendf(nil, "%s\n%d\n", now.UTC().Format(time.RFC3339), s.Uptime()))
	}
	return removeProject(ctx, dir)
}

// stillNeeded reports whether the trash, or a project that was restored under its name, may depend on the directory of a deleted
// project: for snapshots, for their WAL, or because a volume from the trash is on an unavailable node and has no newer snapshot.
func stillNeeded(s *fsm.State, project, url string) bool {
	snapshots := s.VolumeSnapshots(project)
	uses := func(v *fsm.VolumeSnapshot) bool {
		return v != nil && (v.S3 == url || slices.Contains(v.WALDirectories(), url))
	}
	unavailable := func(node string) bool { return s.Node(node) == nil || s.Node(node).State != fsm.NodeReady }
	if slices.ContainsFunc(snapshots, uses) ||
		slices.ContainsFunc(s.Trash(), func(e *fsm.TrashEntry) bool { return uses(e.Snapshot) && (e.Missing || unavailable(e.Node)) }) {
		return true
	}
	return slices.ContainsFunc(s.Volumes(s.Project(project)), func(r fsm.VolumeRecord) bool {
		return unavailable(r.Node) &&
			!slices.ContainsFunc(snapshots, func(v *fsm.VolumeSnapshot) bool { return v.S3 != "" && slices.Contains(v.Volumes, r.Name) })
	})
}

// deletionUptime returns the cluster's uptime when a directory was marked, or 0 for the marker of an earlier version.
func deletionUptime(ctx context.Context, dir directory) (uptime fsm.Millis, err error) {
	err = dir.read(ctx, deletedMarker, func(r io.Reader) error {
		text, err := io.ReadAll(io.LimitReader(r, 1<<10))
		_, _ = fmt.Sscan(string(text), new(string), &uptime) // leaves it 0 if there is no second line
		return err
	})
	return uptime, err
}

// removeProject deletes a project's directory: the catalogs first and the marker last, so that it can be interrupted.
func removeProject(ctx context.Context, dir directory) error {
	for _, sub := range []directory{dir.sub(catalogDir), dir.sub(filesDir), dir.sub(walDir)} {
		entries, err := sub.list(ctx)
		for i := 0; err == nil && i < len(entries); i++ {
			err = sub.remove(ctx, entries[i].Name)
		}
		if err != nil {
			return err
		}
	}
	return dir.remove(ctx, deletedMarker)
}
