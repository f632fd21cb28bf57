package client

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// Me says who asks, and what that may do.
func (c *Client) Me(ctx context.Context) (api.Me, error) {
	return get[api.Me](ctx, c, "/api/me", nil)
}

// SignIn makes a session; the answer is the only place its secret is shown.
func (c *Client) SignIn(ctx context.Context, in api.SignIn) (api.SignedIn, error) {
	return send[api.SignedIn](ctx, c, http.MethodPost, "/api/sessions", in)
}

// SignInWithToken exchanges the client's API token for a session with the same rights. The secret is returned only once.
func (c *Client) SignInWithToken(ctx context.Context) (api.SignedIn, error) {
	var out api.SignedIn
	err := c.do(ctx, call{method: http.MethodPost, path: "/api/sessions/token"}, &out)
	return out, err
}

// SetPassword sets a password with the key of a one-time link, or in place of the old one.
func (c *Client) SetPassword(ctx context.Context, in api.PasswordSet) error {
	body, err := json.Marshal(in)
	if err != nil {
		return errs.New(errs.Invalid, "encode the request: %w", err)
	}
	header := http.Header{"Content-Type": {api.ContentTypeJSON}}
	return c.do(ctx, call{method: http.MethodPost, path: "/api/password", header: header, body: bytes.NewReader(body), size: int64(len(body))}, nil)
}

// Sessions lists the caller's own sessions.
func (c *Client) Sessions(ctx context.Context, l List) (api.Page[api.Session], error) {
	return get[api.Page[api.Session]](ctx, c, "/api/sessions", l.values())
}

// EndSessions ends one of the caller's own sessions, or with "" all.
func (c *Client) EndSessions(ctx context.Context, id string) error {
	path := "/api/sessions"
	if id != "" {
		path += "?" + url.Values{"id": {id}}.Encode()
	}
	return c.remove(ctx, path)
}

// Users lists the people who can sign in, by name.
func (c *Client) Users(ctx context.Context, l List) (api.Page[fsm.User], error) {
	return get[api.Page[fsm.User]](ctx, c, "/api/users", l.values())
}

// AddUser adds a person; the answer is the only place the one-time link is shown.
func (c *Client) AddUser(ctx context.Context, in api.UserAdd) (api.Invited, error) {
	return send[api.Invited](ctx, c, http.MethodPost, "/api/users", in)
}

// SetUser changes a person's roles.
func (c *Client) SetUser(ctx context.Context, name string, in api.UserSet) (fsm.User, error) {
	return send[fsm.User](ctx, c, http.MethodPatch, userPath(name), in)
}

// InviteUser makes another one-time link; earlier ones are no good any more.
func (c *Client) InviteUser(ctx context.Context, name string) (api.Invited, error) {
	return send[api.Invited](ctx, c, http.MethodPost, userPath(name)+"/invite", nil)
}

// SignOutUser ends all sessions of a person.
func (c *Client) SignOutUser(ctx context.Context, name string) error {
	return c.remove(ctx, userPath(name)+"/sessions")
}

// RemoveUser removes a person with all sessions and tokens.
func (c *Client) RemoveUser(ctx context.Context, name string) error {
	return c.remove(ctx, userPath(name))
}

func userPath(name string) string { return "/api/users/" + url.PathEscape(name) }
