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
	return c.remove(ctx, snapshotPath(project, number))
}
