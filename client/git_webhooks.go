package client

import (
	"context"
	"net/http"

	"kontiki/api"
)

// Hook gets a project's webhook, without its secret.
func (c *Client) Hook(ctx context.Context, project string) (api.Hook, error) {
	return get[api.Hook](ctx, c, projectPath(project)+"/hook", nil)
}

// SetHook creates or replaces a project's webhook. Its secret is returned only once.
func (c *Client) SetHook(ctx context.Context, project string, in api.HookSet) (api.HookCreated, error) {
	return send[api.HookCreated](ctx, c, http.MethodPut, projectPath(project)+"/hook", in)
}

// DeleteHook removes a project's webhook.
func (c *Client) DeleteHook(ctx context.Context, project string) error {
	return c.remove(ctx, projectPath(project)+"/hook")
}
