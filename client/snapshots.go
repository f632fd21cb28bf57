package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
)

func snapshotsPath(project string) string {
	return "/api/projects/" + url.PathEscape(project) + "/snapshots"
}

func snapshotPath(project string, number uint64) string {
	return snapshotsPath(project) + "/" + strconv.FormatUint(number, 10)
}

// Snapshots lists the snapshots of a project's volumes.
func (c *Client) Snapshots(ctx context.Context, project string) (api.Snapshots, error) {
	return get[api.Snapshots](ctx, c, snapshotsPath(project), nil)
}

// CreateSnapshot requests a snapshot on each node that has volumes of the project, and returns them without waiting.
func (c *Client) CreateSnapshot(ctx context.Context, project string, in api.CreateSnapshot) (api.Snapshots, error) {
	return send[api.Snapshots](ctx, c, http.MethodPost, snapshotsPath(project), in)
}

// RestoreSnapshot starts a restore from a snapshot. Snapshots reports its progress.
func (c *Client) RestoreSnapshot(ctx context.Context, project string, number uint64, in api.RestoreSnapshot) (api.Snapshots, error) {
	return send[api.Snapshots](ctx, c, http.MethodPost, snapshotPath(project, number)+"/restore", in)
}

// DeleteSnapshot permanently deletes a snapshot from all nodes.
func (c *Client) DeleteSnapshot(ctx context.Context, project string, number uint64) error {
	return c.DeleteSnapshotAsListed(ctx, project, number, 0)
}

// DeleteSnapshotAsListed is like DeleteSnapshot, but fails with errs.Conflict if createIndex is neither 0 nor the snapshot's. A new
// project reuses the numbers of a deleted one with the same name. See api.Snapshots.ConditionalDelete.
func (c *Client) DeleteSnapshotAsListed(ctx context.Context, project string, number, createIndex uint64) error {
	query := url.Values{}
	if createIndex != 0 {
		query.Set("create_index", strconv.FormatUint(createIndex, 10))
	}
	return c.do(ctx, call{method: http.MethodDelete, path: snapshotPath(project, number), query: query, header: keyHeader(ctx)}, nil)
}
