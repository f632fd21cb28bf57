package client

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
)

// SSO returns the single sign-on configuration, without the client secret. It fails with errs.NotFound if there is none.
func (c *Client) SSO(ctx context.Context) (fsm.SSO, error) {
	return get[fsm.SSO](ctx, c, "/api/sso", nil)
}

// SetSSO enables single sign-on, or changes its settings or group mappings.
func (c *Client) SetSSO(ctx context.Context, in api.SSOSet) (fsm.SSO, error) {
	return send[fsm.SSO](ctx, c, http.MethodPatch, "/api/sso", in)
}

// DisableSSO deletes the single sign-on configuration and signs out the provider's users.
func (c *Client) DisableSSO(ctx context.Context) error { return c.remove(ctx, "/api/sso") }

// SSOStatus reports whether single sign-on is enabled. It requires no token.
func (c *Client) SSOStatus(ctx context.Context) (api.SSOStatus, error) {
	return get[api.SSOStatus](ctx, c, "/api/sso/status", nil)
}

// StartSSO starts a sign-in at the provider. It requires no token.
func (c *Client) StartSSO(ctx context.Context) (api.SSOAuthorization, error) {
	return receive[api.SSOAuthorization](ctx, c, call{method: http.MethodPost, path: "/api/sso/authorizations"})
}

// SignInWithSSO completes a sign-in at the provider and creates a session. Its secret is returned only once.
func (c *Client) SignInWithSSO(ctx context.Context, in api.SSOCallback) (api.SignedIn, error) {
	return send[api.SignedIn](ctx, c, http.MethodPost, "/api/sessions/sso", in)
}
