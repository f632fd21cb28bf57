package volume

import (
	"context"
	"errors"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// restored describes the data that a restore or import has put into volumes.
type restored struct {
	project, node string
	volumes       []string
	snapshot      uint64 // the project's snapshot that the data is from, or 0
	// The snapshots with a higher number than after, and not older than since, were created with the data.
	after uint64
	since fsm.Time
}

// in reports whether a snapshot has the data, or will have it.
func (r restored) in(v fsm.VolumeSnapshot) bool {
	later := v.Node == r.node && v.Number > r.after && v.CreatedAt >= r.since
	return v.Status != fsm.SnapshotFailed && (later || v.Number == r.snapshot) && !slices.ContainsFunc(r.volumes, func(name string) bool {
		return slices.Contains(v.Discarded, name) || !slices.Contains(v.Volumes, name)
	})
}

// awaitCopy waits until another node or S3 has a snapshot of the data, which a failover requires. It warns if that takes longer than copyWait,
// and returns an error only if it is interrupted.
func (r restored) awaitCopy(ctx context.Context, a *cli.App, c *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, copyWait)
	defer cancel()
	all, err := c.Snapshots(ctx, r.project)
	if err == nil && (len(all.Items) == 0 || !canBeCopied(ctx, c, all)) {
		return nil
	}
	for {
		all.Items = slices.DeleteFunc(all.Items, func(v fsm.VolumeSnapshot) bool { return !r.in(v) })
		if slices.ContainsFunc(all.Items, func(v fsm.VolumeSnapshot) bool { return v.Replicated() }) {
			return nil
		}
		if err == nil && len(all.Items) == 0 || backoff.For(ctx, SnapshotPoll) != nil {
			break
		}
		all, err = c.Snapshots(ctx, r.project)
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return cli.StoppedWaiting("replication").WithHint("the data is restored; check that it has a copy with: kontiki volume snapshots %s", r.project)
	}
	a.Notice("warning: only node %s has the new data of %s, so the project cannot fail over yet; check with: kontiki volume snapshots %s", r.node, strings.Join(r.volumes, ", "), r.project)
	return nil
}

// canBeCopied reports whether S3 or another node can receive a project's snapshots.
func canBeCopied(ctx context.Context, c *client.Client, all api.Snapshots) bool {
	return all.S3 && all.UploadError == "" || hasOtherNodes(ctx, c)
}

// hasOtherNodes reports whether several nodes are ready, or that is unknown.
func hasOtherNodes(ctx context.Context, c *client.Client) bool {
	peers, err := c.Peers(ctx)
	return err != nil || len(slices.DeleteFunc(peers.Items, func(n api.Peer) bool { return n.State != fsm.NodeReady })) > 1
}
