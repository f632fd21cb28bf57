package replicate

import (
	"context"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

// An upload is stored before its deployment is committed, so a rejected or abandoned upload leaves an orphan blob. The
// node reports such blobs, and the leader removes them like any other unused blob.
const (
	orphanInterval = time.Hour
	minOrphanAge   = 10 * time.Minute // a younger blob may belong to an upload in progress
	maxOrphans     = 1000             // maximum number of orphans per report
)

// ReportOrphans periodically reports local blobs that are not in the state and frees unused chunks, until ctx is
// cancelled.
func (b *Store) ReportOrphans(ctx context.Context) {
	for range loop.Every(ctx, orphanInterval) {
		if err := b.ReportOrphansOnce(ctx); err != nil && ctx.Err() == nil {
			b.Logger.Warn("failed to report unreferenced stored files (blobs)", "error", err)
		}
		if err := b.removeUnreadable(); err != nil {
			b.Logger.Warn("failed to remove damaged stored files (blobs)", "error", err)
		}
		if err := b.Local.SweepChunks(); err != nil {
			b.Logger.Warn("failed to remove unused upload chunks", "error", err)
		}
	}
}

// recorded reports whether the state lists this node as a holder of the blob.
func (b *Store) recorded(digest string) bool {
	known := b.State().Blob(digest)
	return known != nil && slices.Contains(known.Nodes, b.Node)
}

// removeUnreadable removes the orphan blobs that have lost their index. They are not reported, because the leader would
// count them as copies.
func (b *Store) removeUnreadable() error {
	digests, err := b.Local.Unreadable()
	if err != nil {
		return err
	}
	for _, digest := range digests {
		if _, err := b.Local.Stat(digest); errs.CodeOf(err) != errs.Digest || b.recorded(digest) { // an I/O error may be temporary
			continue
		}
		// The minimum age protects a blob that was stored again after it was listed.
		if err := b.Local.RemoveOlder(digest, minOrphanAge); err != nil && errs.CodeOf(err) != errs.Conflict {
			return err
		}
	}
	return nil
}

// ReportOrphansOnce reports the orphan blobs in one batch. If they were split into smaller batches, each batch would
// stay below the leader's removal limit, and a mass deletion would proceed without confirmation.
func (b *Store) ReportOrphansOnce(ctx context.Context) error {
	refs, err := b.Local.List()
	if err != nil {
		return err
	}
	var cmds []fsm.Command
	for _, ref := range refs {
		if b.recorded(ref.Digest) {
			continue
		}
		at, err := b.Local.Stored(ref.Digest)
		if errs.CodeOf(err) == errs.NotFound || err == nil && time.Since(at) < minOrphanAge {
			continue
		}
		if err != nil {
			return err
		}
		cmds = append(cmds, fsm.NewCommand(fsm.BlobHeld{Digest: ref.Digest, Size: ref.Size, Node: b.Node}, fsm.NodeActor(b.Node)))
		if len(cmds) == maxOrphans {
			break
		}
	}
	return b.ProposeAll(ctx, cmds)
}
