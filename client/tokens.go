package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
)

// Tokens lists the API tokens, including revoked ones.
func (c *Client) Tokens(ctx context.Context, l List) (api.Page[fsm.Token], error) {
	return get[api.Page[fsm.Token]](ctx, c, "/api/tokens", l.values())
}

// CreateToken creates an API token. Its secret is returned only once.
func (c *Client) CreateToken(ctx context.Context, t api.TokenCreate) (api.TokenCreated, error) {
	return send[api.TokenCreated](ctx, c, http.MethodPost, "/api/tokens", t)
}

// RevokeToken permanently revokes an API token. id may also be the token's name, if that is unambiguous.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	return c.remove(ctx, "/api/tokens/"+url.PathEscape(id))
}
