package client

import (
	"context"
	"net/http"

	"kontiki/api"
)

// NewTOTPKey generates a key for the caller's authenticator app. Nothing changes until EnableTOTP confirms it.
func (c *Client) NewTOTPKey(ctx context.Context) (api.TOTPKey, error) {
	return send[api.TOTPKey](ctx, c, http.MethodPost, "/api/totp/key", nil)
}

// EnableTOTP enables two-factor authentication for the caller and signs out the caller's other sessions. The recovery codes
// are returned only once.
func (c *Client) EnableTOTP(ctx context.Context, in api.TOTPEnable) (api.RecoveryCodes, error) {
	return send[api.RecoveryCodes](ctx, c, http.MethodPost, "/api/totp", in)
}

// RegenerateRecoveryCodes replaces all of the caller's recovery codes. The new ones are returned only once.
func (c *Client) RegenerateRecoveryCodes(ctx context.Context, in api.TOTPConfirm) (api.RecoveryCodes, error) {
	return send[api.RecoveryCodes](ctx, c, http.MethodPost, "/api/totp/recovery-codes", in)
}

// DisableTOTP disables two-factor authentication for the caller.
func (c *Client) DisableTOTP(ctx context.Context, in api.TOTPConfirm) error {
	return c.do(ctx, call{method: http.MethodPost, path: "/api/totp/disable", header: keyHeader(ctx), json: in}, nil)
}

// ResetTOTP disables another user's two-factor authentication and signs out all of that user's sessions.
func (c *Client) ResetTOTP(ctx context.Context, name string) error {
	return c.remove(ctx, userPath(name)+"/totp")
}
