package client

import (
	"context"

	"kontiki/api"
)

// Authority returns the status of the cluster's internal CA.
func (c *Client) Authority(ctx context.Context) (api.Authority, error) {
	return get[api.Authority](ctx, c, "/api/authority", nil)
}

// ReplaceAuthority replaces the cluster's internal CA immediately.
func (c *Client) ReplaceAuthority(ctx context.Context) (api.Authority, error) {
	return receive[api.Authority](ctx, c, longCall(ctx, "/api/authority"))
}
