package client

import (
	"context"

	"kontiki/api"
)

// RotateSecrets creates a new key and re-encrypts all secrets with it.
func (c *Client) RotateSecrets(ctx context.Context) (api.SecretsRotated, error) {
	return sendLong[api.SecretsRotated](ctx, c, "/api/secrets/rotate")
}
