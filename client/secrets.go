package client

import (
	"context"

	"kontiki/api"
)

// RotateSecrets creates a new key and re-encrypts all secrets with it.
func (c *Client) RotateSecrets(ctx context.Context) (api.SecretsRotated, error) {
	return receive[api.SecretsRotated](ctx, c, longCall(ctx, "/api/secrets/rotate"))
}
