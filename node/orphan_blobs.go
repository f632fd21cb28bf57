package node

import (
	"context"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// An upload is stored before its deployment is committed, so a rejected or abandoned upload leaves an orphan blob. The
// node reports such blobs, and the leader removes them like any other unused blob.
const (
	unknownEvery = time.Hour
	unknownAge   = 10 * time.Minute // a younger blob may belong to an upload in progress
	unknownMost  = 1000             // per report
)

// reportUnknown periodically reports local blobs that are not in the state, until ctx is cancelled.
func (n *Node) reportUnknown(ctx context.Context) {
	for {
		if err := n.reportUnknownOnce(ctx); err != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("failed to report orphan blobs", "error", err)
		}
		select {
		case <-time.After(unknownEvery):
		case <-ctx.Done():
			return
		}
	}
}

// reportUnknownOnce reports the blobs in one batch. If the leader saw only a few of many, it would stay below its
// removal limit and delete them without confirmation.
func (n *Node) reportUnknownOnce(ctx context.Context) error {
	refs, err := n.blobs.store.List()
	if err != nil {
		return err
	}
	var told []fsm.Command
	for _, ref := range refs {
		if b := n.fsm.State().Blob(ref.Digest); b != nil && slices.Contains(b.Nodes, n.ID()) {
			continue
		}
		at, err := n.blobs.store.Stored(ref.Digest)
		if errs.CodeOf(err) == errs.NotFound || err == nil && time.Since(at) < unknownAge {
			continue
		}
		if err != nil {
			return err
		}
		told = append(told, fsm.NewCommand(fsm.BlobHeld{Digest: ref.Digest, Size: ref.Size, Node: n.ID()}, fsm.NodeActor(n.ID())))
		if len(told) == unknownMost {
			break
		}
	}
	return n.cluster.ProposeAll(ctx, told)
}
