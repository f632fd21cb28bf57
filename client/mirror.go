package client

import (
	"context"
	"net/http"

	"kontiki/api"
)

// Mirror returns the status of the PostgreSQL mirror, as reported by the leader.
func (c *Client) Mirror(ctx context.Context) (api.MirrorStatus, error) {
	return get[api.MirrorStatus](ctx, c, "/api/mirror", nil)
}

// VerifyMirror compares the mirror with the state, repairs any differences and returns their counts.
func (c *Client) VerifyMirror(ctx context.Context) (api.MirrorVerification, error) {
	return sendLong[api.MirrorVerification](ctx, c, "/api/mirror/verify")
}

// RebuildMirror rebuilds the mirror from the state.
func (c *Client) RebuildMirror(ctx context.Context) (api.MirrorRebuilt, error) {
	return sendLong[api.MirrorRebuilt](ctx, c, "/api/mirror/rebuild")
}

// ForgetMirror unregisters a mirror that is no longer configured, so that the cluster stops retaining history for it.
func (c *Client) ForgetMirror(ctx context.Context) error {
	return c.do(ctx, call{method: http.MethodPost, path: "/api/mirror/forget", header: keyHeader(ctx)}, nil)
}
