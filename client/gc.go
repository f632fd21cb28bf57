package client

import (
	"context"

	"kontiki/api"
)

// Garbage returns what garbage collection would remove now.
func (c *Client) Garbage(ctx context.Context) (api.Garbage, error) {
	return get[api.Garbage](ctx, c, "/api/gc", nil)
}

// CollectGarbage runs garbage collection now and returns what it collected.
func (c *Client) CollectGarbage(ctx context.Context) (api.Garbage, error) {
	return sendLong[api.Garbage](ctx, c, "/api/gc")
}
