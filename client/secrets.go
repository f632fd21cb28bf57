package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// Env lists the names of a project's environment variables. Values cannot be read.
func (c *Client) Env(ctx context.Context, project string) (api.EnvNames, error) {
	return get[api.EnvNames](ctx, c, projectPath(project)+"/env", nil)
}

// ChangeEnv sets and removes environment variables for future deployments, and returns the resulting names.
func (c *Client) ChangeEnv(ctx context.Context, project string, in api.EnvChange) (api.EnvNames, error) {
	return send[api.EnvNames](ctx, c, http.MethodPatch, projectPath(project)+"/env", in)
}

// Credentials lists the stored credentials, without their secrets.
func (c *Client) Credentials(ctx context.Context, l List) (api.Page[fsm.Credential], error) {
	return get[api.Page[fsm.Credential]](ctx, c, "/api/credentials", l.values())
}

// Credential gets a credential, without its secret.
func (c *Client) Credential(ctx context.Context, name string) (fsm.Credential, error) {
	return get[fsm.Credential](ctx, c, credentialPath(name), nil)
}

// SetCredential stores a credential, or replaces it.
func (c *Client) SetCredential(ctx context.Context, name string, in api.CredentialSet) (fsm.Credential, error) {
	return send[fsm.Credential](ctx, c, http.MethodPut, credentialPath(name), in)
}

// AllowCredential sets which projects may use a credential. An empty list means all.
func (c *Client) AllowCredential(ctx context.Context, name string, projects []string) (fsm.Credential, error) {
	return send[fsm.Credential](ctx, c, http.MethodPatch, credentialPath(name), api.CredentialAllow{Projects: append([]string{}, projects...)})
}

// DeleteCredential removes a credential.
func (c *Client) DeleteCredential(ctx context.Context, name string) error {
	return c.remove(ctx, credentialPath(name))
}

func credentialPath(name string) string { return "/api/credentials/" + url.PathEscape(name) }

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

// RotateSecrets creates a new key and re-encrypts all secrets with it.
func (c *Client) RotateSecrets(ctx context.Context) (api.SecretsRotated, error) {
	return sendLong[api.SecretsRotated](ctx, c, "/api/secrets/rotate")
}

// Garbage returns what garbage collection would remove now.
func (c *Client) Garbage(ctx context.Context) (api.Garbage, error) {
	return get[api.Garbage](ctx, c, "/api/gc", nil)
}

// CollectGarbage runs garbage collection now and returns what it collected.
func (c *Client) CollectGarbage(ctx context.Context) (api.Garbage, error) {
	return sendLong[api.Garbage](ctx, c, "/api/gc")
}

// sendLong sends a POST without a body for a slow operation, with a longer timeout.
func sendLong[T any](ctx context.Context, c *Client, path string) (T, error) {
	var out T
	err := c.do(ctx, call{method: http.MethodPost, path: path, header: http.Header{api.HeaderKey: {keyFor(ctx)}}, longer: 2 * time.Minute}, &out)
	return out, err
}
