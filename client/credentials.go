package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
)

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
