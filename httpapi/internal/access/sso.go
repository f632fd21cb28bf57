package access

import (
	"cmp"
	"net/http"
	"net/url"
	"reflect"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/auth/oidc"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/input"
)

const (
	ssoScope           = "sso" // encryption scope of the client secret; see secret.ScopeSSO
	defaultSSOLifetime = fsm.Millis(12 * 60 * 60 * 1000)
	maxClientSecret    = 4 << 10
)

func (s *Handlers) GetSSO(c *rest.Call, state *fsm.State) error {
	return replySSO(c, state)
}

func replySSO(c *rest.Call, state *fsm.State) error {
	if state.SSO() == nil {
		return fsm.SSONotConfigured()
	}
	return c.Reply(http.StatusOK, state.SSO())
}

func (s *Handlers) SetSSO(c *rest.Call, in api.SSOSet) error {
	if err := c.CatchUp(); err != nil {
		return err
	}
	state := c.Replica.State()
	if level := state.Level(); !level.Has(feature.SingleSignOn) {
		return fsm.UpgradePending(fsm.Level(feature.SingleSignOn), level, nil)
	}
	set := fsm.SSOSet{Groups: in.Groups}
	var err error
	if set.Secret, err = s.sealClientSecret(c, input.Trim(in.ClientSecret)); err != nil {
		return err
	}
	if in.Groups = nil; !reflect.ValueOf(in).IsZero() {
		defer c.TakeLong()()
		old := cmp.Or(state.SSO(), &fsm.SSO{})
		provider := patchedProvider(old.SSOProvider, in, s.dashboardURL(c, state))
		if err := checkProvider(c, state, old.SSOProvider, &provider); err != nil {
			return err
		}
		set.Provider, set.From = &provider, old.Revision
	}
	if _, err := c.Propose(set, rest.Confidential{Content: c.Doc}); err != nil {
		return err
	}
	return replySSO(c, c.Replica.State())
}

// sealClientSecret validates and encrypts a client secret. It returns nil for "".
func (s *Handlers) sealClientSecret(c *rest.Call, secret string) (*fsm.Sealed, error) {
	if secret == "" {
		return nil, nil
	}
	if len(secret) > maxClientSecret || !fsm.Printable(secret) {
		return nil, errs.New(errs.Invalid, "invalid client secret").WithField("client_secret").WithHint("use one line of at most %d bytes", maxClientSecret)
	}
	sealed, err := c.Seal(ssoScope, secret)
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
func checkProvider(c *rest.Call, state *fsm.State, old fsm.SSOProvider, p *fsm.SSOProvider) error {
	if err := p.Validate(); err != nil {
		return err
	}
	if u, err := url.Parse(p.RedirectURL); err == nil && rest.ProjectAt(state, u.Host) != "" {
		return errs.New(errs.Invalid, "invalid redirect URL: its hostname belongs to project %s, which would receive the authorization codes", rest.ProjectAt(state, u.Host)).WithField("redirect_url").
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

func (s *Handlers) DisableSSO(c *rest.Call) error {
	return c.Submit(fsm.SSODisable{})
}

// GetSSOStatus reads only the local state, so that the sign-in page depends on neither a leader nor the provider.
func (s *Handlers) GetSSOStatus(c *rest.Call) error {
	var out api.SSOStatus
	if config := c.Replica.State().SSO(); config != nil {
		out = api.SSOStatus{Enabled: true, DisplayName: config.DisplayName, RedirectURL: config.RedirectURL}
	}
	return c.Reply(http.StatusOK, out)
}
