package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
)

// MovePlan returns the move that MoveVolumes would start.
func (c *Client) MovePlan(ctx context.Context, project string, in api.MoveVolumes) (api.VolumeMove, error) {
	query := url.Values{}
	for key, value := range map[string]string{"to": in.To, "from": in.From, "service": in.Service, "volume": in.Volume} {
		setIf(query, key, value)
	}
	return get[api.VolumeMove](ctx, c, volumesPath(project)+"/move", query)
}

// MoveVolumes starts to move volumes to another node. Volumes reports the progress.
func (c *Client) MoveVolumes(ctx context.Context, project string, in api.MoveVolumes) (api.VolumeMove, error) {
	return send[api.VolumeMove](ctx, c, http.MethodPost, volumesPath(project)+"/move", in)
}

// CancelMove cancels a project's move. Its services run on the old node again.
func (c *Client) CancelMove(ctx context.Context, project string) error {
	return c.remove(ctx, volumesPath(project)+"/move")
}
