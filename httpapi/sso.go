package httpapi

import (
	"cmp"
	"net/http"
	"net/url"
	"reflect"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/auth/oidc"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/input"
)

const (
	ssoScope           = "sso" // encryption scope of the client secret; see secret.ScopeSSO
	defaultSSOLifetime = fsm.Millis(12 * 60 * 60 * 1000)
	maxClientSecret    = 4 << 10
)

// ssoRoutes returns the routes for single sign-on.
func (s *server) ssoRoutes() []route {
	get, post, patch, del := http.MethodGet, http.MethodPost, http.MethodPatch, http.MethodDelete
	return []route{
		{method: get, path: "/api/sso", serve: (*server).getSSO, about: "Gets the single sign-on configuration, without the client secret."},
		{method: patch, path: "/api/sso", write: true, serve: (*server).setSSO, about: "Enables single sign-on, or changes its settings or group mappings. A new issuer is checked with OpenID Connect discovery."},
		{method: del, path: "/api/sso", write: true, serve: (*server).disableSSO, about: "Deletes the single sign-on configuration and signs out the provider's users."},
		{method: get, path: "/api/sso/status", open: true, serve: (*server).ssoStatus, about: "Reports whether single sign-on is enabled."},
		{method: post, path: "/api/sso/authorizations", open: true, write: true, serve: (*server).startSSO, about: "Starts a sign-in at the single sign-on provider. Returns the URL to open, and a secret for completing the sign-in."},
		{method: post, path: "/api/sessions/sso", open: true, write: true, serve: (*server).signInWithSSO, about: "Completes a sign-in with the provider's authorization code. Returns a session token with the roles of the user's groups."},
	}
}

func (s *server) getSSO(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	return replySSO(c, state)
}

func replySSO(c *call, state *fsm.State) error {
	if state.SSO() == nil {
		return fsm.SSONotConfigured()
	}
	return c.reply(http.StatusOK, state.SSO())
}

func (s *server) setSSO(c *call) error {
	var in api.SSOSet
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if err := s.catchUp(c); err != nil {
		return err
	}
	state := s.Replica.State()
	if level := state.Level(); !level.Has(feature.SingleSignOn) {
		return fsm.UpgradePending(fsm.Level(feature.SingleSignOn), level, nil)
	}
	set := fsm.SSOSet{Groups: in.Groups}
	var err error
	if set.Secret, err = s.sealClientSecret(c, input.Trim(in.ClientSecret)); err != nil {
		return err
	}
	if in.Groups = nil; !reflect.ValueOf(in).IsZero() {
		defer c.takeLong()()
		old := cmp.Or(state.SSO(), &fsm.SSO{})
		provider := patchedProvider(old.SSOProvider, in, s.dashboardURL(c, state))
		if err := checkProvider(c, state, old.SSOProvider, &provider); err != nil {
			return err
		}
		set.Provider, set.From = &provider, old.Revision
	}
	if _, err := s.propose(c, set, confidential{c.doc}); err != nil {
		return err
	}
	return replySSO(c, s.Replica.State())
}

// sealClientSecret validates and encrypts a client secret. It returns nil for "".
func (s *server) sealClientSecret(c *call, secret string) (*fsm.Sealed, error) {
	if secret == "" {
		return nil, nil
	}
	if len(secret) > maxClientSecret || !fsm.Printable(secret) {
		return nil, errs.New(errs.Invalid, "invalid client secret").WithField("client_secret").WithHint("use one line of at most %d bytes", maxClientSecret)
	}
	secrets, err := s.secrets()
	if err != nil {
		return nil, err
	}
	sealed, err := secrets.SealSecret(c.Request.Context(), ssoScope, secret)
	return &sealed, err
}

// patchedProvider returns the provider's settings with the request's changes, and with defaults for empty values.
func patchedProvider(p fsm.SSOProvider, in api.SSOSet, dashboard string) fsm.SSOProvider {
	for field, value := range map[*string]*string{&p.Issuer: in.Issuer, &p.ClientID: in.ClientID, &p.RedirectURL: in.RedirectURL, &p.DisplayName: in.DisplayName,
		&p.UsernameClaim: in.UsernameClaim, &p.GroupsClaim: in.GroupsClaim, &p.CA: in.CA} {
		if value != nil {
			*field = input.Trim(*value)
		}
	}
	p.Scopes, p.AllowPrivate = *cmp.Or(in.Scopes, &p.Scopes), *cmp.Or(in.AllowPrivate, &p.AllowPrivate)
	p.SessionLifetime = cmp.Or(*cmp.Or(in.SessionLifetime, &p.SessionLifetime), defaultSSOLifetime)
	p.Issuer = strings.TrimSuffix(p.Issuer, "/.well-known/openid-configuration")
	p.GroupsClaim = cmp.Or(p.GroupsClaim, "groups")
	p.RedirectURL = cmp.Or(p.RedirectURL, dashboard+fsm.SSOCallbackPath)
	return p
}

// checkProvider validates the provider's new settings and corrects the issuer's trailing slash. It contacts the provider only if
// the connection settings have changed, so that the others can be changed while the provider is down.
func checkProvider(c *call, state *fsm.State, old fsm.SSOProvider, p *fsm.SSOProvider) error {
	if err := p.Validate(); err != nil {
		return err
	}
	if u, err := url.Parse(p.RedirectURL); err == nil && projectAt(state, u.Host) != "" {
		return errs.New(errs.Invalid, "invalid redirect URL: its hostname belongs to project %s, which would receive the authorization codes", projectAt(state, u.Host)).WithField("redirect_url").
			WithHint("use the hostname in the api_domain setting, or a node's address")
	}
	if p.Issuer == old.Issuer && p.CA == old.CA && p.AllowPrivate == old.AllowPrivate {
		return nil
	}
	var err error
	if p.Issuer, err = oidc.Check(c.Request.Context(), *p); errs.CodeOf(err) == errs.Unavailable { // clients would retry on another node
		e := errs.From(err)
		return errs.New(errs.Invalid, "%s", e.Message).WithField("issuer").WithHint("%s", e.Hint)
	}
	return err
}

func (s *server) disableSSO(c *call) error {
	if _, err := s.propose(c, fsm.SSODisable{}, nil); err != nil {
		return err
	}
	return c.empty()
}

// ssoStatus reads only the local state, so that the sign-in page depends on neither a leader nor the provider.
func (s *server) ssoStatus(c *call) error {
	var out api.SSOStatus
	if config := s.Replica.State().SSO(); config != nil {
		out = api.SSOStatus{Enabled: true, DisplayName: config.DisplayName, RedirectURL: config.RedirectURL}
	}
	return c.reply(http.StatusOK, out)
}
