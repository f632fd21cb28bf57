// Package oidc signs users in at an OpenID Connect provider, using the authorization code flow with PKCE. It keeps no state
// between the start of a sign-in and the callback, so the two can reach different nodes.
//
// Its errors may be shown to anonymous users. They never include the body of a provider's response, which may repeat the client
// secret or a token.
package oidc

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/coalesce"
)

const (
	timeout   = 20 * time.Second // for all requests of one operation
	clockSkew = 2 * time.Minute  // how long an ID token is accepted after it has expired
	// discoveryTTL is how long the provider's metadata and keys are reused. It limits the requests that anonymous users can cause.
	discoveryTTL = 30 * time.Second
	failureTTL   = 3 * time.Second // the same for a failed discovery
)

// Client is an OpenID Connect client. The zero value is ready for use, and is safe for concurrent use.
type Client struct {
	discoveries coalesce.Group[source, *provider]
	last        atomic.Pointer[discovery]
}

// discovery is a cached result of discover.
type discovery struct {
	source   source
	provider *provider
	err      error
	expires  time.Time
}

// Request holds the values that bind a callback to the browser that started the sign-in. They must be unguessable.
type Request struct{ State, Nonce, Verifier string }

// Identity is a user whom the provider has authenticated.
type Identity struct {
	Subject string
	Name    string   // the suggested username; may be empty or invalid
	Groups  []string // sorted
}

// provider returns the discovered provider. It fails with errs.Unavailable or errs.Policy.
func (c *Client) provider(ctx context.Context, config fsm.SSOProvider) (*provider, error) {
	from := sourceOf(config)
	p, err := c.discoveries.Do(ctx, from, func() (*provider, error) {
		if d := c.last.Load(); d != nil && d.source == from && time.Now().Before(d.expires) {
			return d.provider, d.err
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout) // one canceled request must not fail the others
		defer cancel()
		p, err := discover(ctx, from)
		ttl := discoveryTTL
		if err != nil {
			ttl = failureTTL
		}
		c.last.Store(&discovery{source: from, provider: p, err: err, expires: time.Now().Add(ttl)})
		return p, err
	})
	if err != nil {
		return nil, requestError("OpenID Connect discovery failed", err)
	}
	return p, nil
}

// AuthURL returns the provider's URL to which the browser is sent.
func (c *Client) AuthURL(ctx context.Context, config fsm.SSOProvider, r Request) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	p, err := c.provider(ctx, config)
	if err != nil {
		return "", err
	}
	return p.oauth(config, "").AuthCodeURL(r.State, gooidc.Nonce(r.Nonce), oauth2.S256ChallengeOption(r.Verifier)), nil
}

// Exchange redeems an authorization code and returns the verified identity. It fails with errs.Unauthorized if the provider
// rejects the code or its ID token is invalid, errs.Forbidden if the user's groups cannot be determined, and errs.Unavailable
// or errs.Policy if the provider cannot be reached.
func (c *Client) Exchange(ctx context.Context, config fsm.SSOProvider, secret string, r Request, code string) (Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	p, err := c.provider(ctx, config)
	if err != nil {
		return Identity{}, err
	}
	ctx = gooidc.ClientContext(ctx, p.client)
	token, err := p.redeem(ctx, p.oauth(config, secret), code, r.Verifier)
	if err != nil {
		return Identity{}, exchangeError(err)
	}
	raw, _ := token.Extra("id_token").(string)
	subject, idClaims, err := p.verify(ctx, config.ClientID, raw, r.Nonce)
	if err != nil {
		return Identity{}, err
	}
	return identify(config, subject, idClaims, func() (claims, error) { return p.userInfo(ctx, token, subject) })
}

func (p *provider) oauth(config fsm.SSOProvider, secret string) *oauth2.Config {
	scopes := config.Scopes
	if len(scopes) == 0 {
		scopes = []string{gooidc.ScopeProfile, gooidc.ScopeEmail}
		if slices.Contains(p.scopes, "groups") { // some providers require this scope, and others reject it
			scopes = append(scopes, "groups")
		}
	}
	if !slices.Contains(scopes, gooidc.ScopeOpenID) {
		scopes = append([]string{gooidc.ScopeOpenID}, scopes...)
	}
	return &oauth2.Config{ClientID: config.ClientID, ClientSecret: secret, Endpoint: p.Endpoint(), RedirectURL: config.RedirectURL, Scopes: scopes}
}

// redeem calls the token endpoint. The metadata does not say how this particular client must authenticate, so redeem tries the
// other method if the client is rejected. It does not use oauth2.AuthStyleAutoDetect, which retries after any error and then
// reports only that the code was already used.
func (p *provider) redeem(ctx context.Context, config *oauth2.Config, code, verifier string) (*oauth2.Token, error) {
	first, second := oauth2.AuthStyleInHeader, oauth2.AuthStyleInParams
	// The header is the standard's default, and some providers use up the code when they reject another method.
	if slices.Contains(p.authMethods, "client_secret_post") && !slices.Contains(p.authMethods, "client_secret_basic") {
		first, second = second, first
	}
	config.Endpoint.AuthStyle = first
	token, err := config.Exchange(ctx, code, oauth2.VerifierOption(verifier))
	rejected, ok := errors.AsType[*oauth2.RetrieveError](err)
	// A provider that offers the header but does not read it reports missing parameters.
	unread := ok && first == oauth2.AuthStyleInHeader && rejected.ErrorCode == "invalid_request"
	if unread || ok && clientRejected(rejected) {
		config.Endpoint.AuthStyle = second
		if token, err := config.Exchange(ctx, code, oauth2.VerifierOption(verifier)); err == nil || unread {
			return token, err
		}
	}
	return token, err
}

func clientRejected(err *oauth2.RetrieveError) bool {
	return err.ErrorCode == "invalid_client" || err.ErrorCode == "unauthorized_client"
}

var errorCodeForm = regexp.MustCompile(`^[a-z_]{1,40}$`)

func exchangeError(err error) error {
	rejected, ok := errors.AsType[*oauth2.RetrieveError](err)
	switch {
	case !ok:
		return requestError("failed to redeem the authorization code", err)
	case rejected.Response.StatusCode >= 500 || !errorCodeForm.MatchString(rejected.ErrorCode):
		return requestError("failed to redeem the authorization code", statusError(rejected.Response.StatusCode))
	case clientRejected(rejected):
		return errs.New(errs.Unauthorized, "the provider rejected Kontiki's client ID or secret (%s)", rejected.ErrorCode).
			WithHint("ask an administrator to check whether the client secret has expired")
	}
	return errs.New(errs.Unauthorized, "the provider rejected the authorization code (%s)", rejected.ErrorCode).
		WithHint("sign in again; if that fails too, ask an administrator to check the provider's log")
}

// verify checks an ID token and returns its subject and claims.
func (p *provider) verify(ctx context.Context, clientID, raw, nonce string) (string, claims, error) {
	invalid := func(reason string) *errs.Error {
		return errs.New(errs.Unauthorized, "the provider's ID token is invalid: %s", reason).
			WithHint("ask an administrator to check the client's settings, and the clocks of the provider and the nodes")
	}
	if raw == "" {
		return "", nil, invalid("the token is missing from the response")
	}
	now := func() time.Time { return time.Now().Add(-clockSkew) } // go-oidc allows five minutes for nbf, and none for exp
	token, err := p.Verifier(&gooidc.Config{ClientID: clientID, Now: now}).Verify(ctx, raw)
	var c claims
	if err == nil {
		err = token.Claims(&c)
	}
	switch {
	case err != nil:
		return "", nil, invalid(errs.Line(err.Error()))
	case subtle.ConstantTimeCompare([]byte(token.Nonce), []byte(nonce)) != 1:
		return "", nil, invalid("the nonce does not match")
	case token.Subject == "":
		return "", nil, invalid("the token has no subject (sub) claim")
	case len(token.Audience) > 1 && cmp.Or(c.text("azp"), clientID) != clientID:
		return "", nil, invalid("the token was issued to another client")
	}
	return token.Subject, c, nil
}

// userInfo returns the claims of the UserInfo endpoint, or nil if the provider has none.
func (p *provider) userInfo(ctx context.Context, token *oauth2.Token, subject string) (claims, error) {
	if p.UserInfoEndpoint() == "" {
		return nil, nil
	}
	info, err := p.UserInfo(ctx, oauth2.StaticTokenSource(token))
	var c claims
	if err == nil {
		err = info.Claims(&c)
	}
	switch {
	case err != nil:
		return nil, requestError("failed to query the provider's UserInfo endpoint", err)
	case info.Subject != subject:
		return nil, errs.New(errs.Unauthorized, "the provider's UserInfo response is for a different user than its ID token")
	}
	return c, nil
}
