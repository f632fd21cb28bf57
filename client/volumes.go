package client

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"kontiki/api"
)

func volumesPath(project string) string {
	return "/api/projects/" + url.PathEscape(project) + "/volumes"
}

// Volumes lists a project's volumes.
func (c *Client) Volumes(ctx context.Context, project string) (api.Volumes, error) {
	return get[api.Volumes](ctx, c, volumesPath(project), nil)
}

// AllVolumes lists the volumes of all projects that the caller may view.
func (c *Client) AllVolumes(ctx context.Context) (api.Volumes, error) {
	return get[api.Volumes](ctx, c, "/api/volumes", nil)
}

// AcceptEmptyVolumes permanently gives up the data of missing volumes, so that the project starts with empty ones.
func (c *Client) AcceptEmptyVolumes(ctx context.Context, project string, which api.VolumeSelector) (api.Volumes, error) {
	return send[api.Volumes](ctx, c, http.MethodPost, volumesPath(project)+"/accept-empty", api.VolumeAcceptEmpty{VolumeSelector: which, Confirm: project})
}

// AdoptVolumes confirms that missing volumes were restored manually on a node's engine. They have the status api.VolumeRestoring until the
// node has verified that they exist.
func (c *Client) AdoptVolumes(ctx context.Context, project string, in api.VolumeAdopt) (api.Volumes, error) {
	return send[api.Volumes](ctx, c, http.MethodPost, volumesPath(project)+"/adopt", in)
}

// RestoreVolumes uploads one node's volume data from a backup, for the volumes that are missing on which.Node. Volumes that are not missing
// are left unchanged. Missing volumes have the status api.VolumeRestoring until their data is written.
func (c *Client) RestoreVolumes(ctx context.Context, project string, which api.VolumeSelector, data io.ReadSeeker, size int64) (api.Volumes, error) {
	query := url.Values{"node": {which.Node}}
	setIf(query, "name", which.Name)
	header := http.Header{api.HeaderKey: {keyFor(ctx)}, "Content-Type": {"application/x-tar"}}
	return receive[api.Volumes](ctx, c, call{method: http.MethodPost, path: volumesPath(project) + "/restore", query: query, header: header, body: data, size: size})
}

// AcceptVolumeChange approves the changed volume paths for which a deployment was rejected, so that the next deployment
// may use them; see api.VolumeChange.
func (c *Client) AcceptVolumeChange(ctx context.Context, project, deployment string) (api.Volumes, error) {
	return send[api.Volumes](ctx, c, http.MethodPost, volumesPath(project)+"/accept-change", api.VolumeAcceptChange{Deployment: deployment})
}

// DeleteStaleVolume permanently deletes a stale volume. It stays in the list until its node has removed the data.
func (c *Client) DeleteStaleVolume(ctx context.Context, project string, v api.StaleVolume) (api.Volumes, error) {
	in := api.VolumeDeleteStale{Name: v.Name, Node: v.Node, Generation: v.Generation, Confirm: project}
	return send[api.Volumes](ctx, c, http.MethodPost, volumesPath(project)+"/delete-stale", in)
}
