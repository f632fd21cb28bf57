package client

import (
	"context"
	"net/http"

	"kontiki/api"
)

// Upgrade returns the cluster's feature level and the progress of a rolling upgrade. Nodes of version 0.1.0
// return errs.NotFound.
func (c *Client) Upgrade(ctx context.Context) (api.Upgrade, error) {
	return get[api.Upgrade](ctx, c, "/api/cluster/upgrade", nil)
}

// FinishUpgrade raises the cluster's level now and returns the new status. It fails with errs.UpgradePending while a
// node is unreachable or does not support the level. If there is no higher level, it changes nothing.
func (c *Client) FinishUpgrade(ctx context.Context) (api.Upgrade, error) {
	return send[api.Upgrade](ctx, c, http.MethodPost, "/api/cluster/upgrade", nil)
}
