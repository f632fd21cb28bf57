package client

import (
	"context"
	"net/url"

	"kontiki/api"
)

// Fencing reports whether the node is fenced, and the state of the nodes that a recovery removed.
func (c *Client) Fencing(ctx context.Context) (api.Fencing, error) {
	return get[api.Fencing](ctx, c, "/api/fence", nil)
}

// LiftFence makes a fenced cluster accept changes again. The error is errs.Conflict if the node was never fenced.
func (c *Client) LiftFence(ctx context.Context) (api.Fencing, error) {
	return sendLong[api.Fencing](ctx, c, "/api/fence/lift")
}

// ForgetFormerNode stops watching a node that a recovery removed. The error is errs.NotFound if there is no such node.
func (c *Client) ForgetFormerNode(ctx context.Context, node string) (api.Fencing, error) {
	return sendLong[api.Fencing](ctx, c, "/api/fence/former/"+url.PathEscape(node)+"/forget")
}
