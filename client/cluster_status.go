package client

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/errs"
)

// Version returns the version and ID of the responding node.
func (c *Client) Version(ctx context.Context) (api.Version, error) {
	return get[api.Version](ctx, c, "/api/version", nil)
}

// Ready returns nil if the first node can serve user traffic, with or without a leader. Unlike other calls, it does not
// retry.
func (c *Client) Ready(ctx context.Context) error { return c.readyFor(ctx, "/readyz") }

// ReadyForWrites returns nil if the first node knows a leader and has caught up. It does not retry.
func (c *Client) ReadyForWrites(ctx context.Context) error {
	err := c.readyFor(ctx, "/readyz?for="+api.ForWrites)
	if errs.CodeOf(err) == errs.UnknownField { // nodes of version 0.1.0 reject the parameter; their /readyz always checks readiness for writes
		return c.Ready(ctx)
	}
	return err
}

func (c *Client) readyFor(ctx context.Context, path string) error {
	a, err := c.attempt(ctx, call{method: http.MethodGet, path: path}, c.nodes[0])
	if err != nil {
		return errs.From(err)
	}
	a.close()
	return nil
}

// Status returns the cluster's status as seen by one node.
func (c *Client) Status(ctx context.Context) (api.ClusterStatus, error) {
	return get[api.ClusterStatus](ctx, c, "/api/cluster", nil)
}

// Hashes compares the nodes' states at one log index.
func (c *Client) Hashes(ctx context.Context) (api.Hashes, error) {
	return get[api.Hashes](ctx, c, "/api/cluster/hashes", nil)
}
