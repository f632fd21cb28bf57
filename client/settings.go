package client

import (
	"context"
	"net/http"

	"kontiki/fsm"
)

// Settings gets the cluster's settings.
func (c *Client) Settings(ctx context.Context) (fsm.Settings, error) {
	return get[fsm.Settings](ctx, c, "/api/cluster/settings", nil)
}

// UpdateSettings updates the settings in changes, keyed by JSON name, and returns all settings.
func (c *Client) UpdateSettings(ctx context.Context, changes map[string]any) (fsm.Settings, error) {
	return send[fsm.Settings](ctx, c, http.MethodPatch, "/api/cluster/settings", changes)
}
