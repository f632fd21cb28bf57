package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
)

// SSOSet enables single sign-on or changes its configuration. The new group mappings apply to existing users immediately.
type SSOSet struct {
	Provider *SSOProvider `cbor:"provider,omitempty"` // nil leaves the provider's settings unchanged
	From     uint64       `cbor:"from,omitempty"`     // the revision that Provider is based on; 0 for none
	Secret   *Sealed      `cbor:"secret,omitempty"`   // nil keeps the client secret
	Groups   []SSOGroup   `cbor:"groups,omitempty"`   // mappings to add or replace; one without grants is removed
}

// Kind implements Body.
func (SSOSet) Kind() Kind { return "sso.set" }

// SSODisable deletes the single sign-on configuration. The provider's users remain, without roles or sessions.
type SSODisable struct{}

// Kind implements Body.
func (SSODisable) Kind() Kind { return "sso.disable" }

// SessionSSO records a sign-in that the provider has verified. It creates or updates the user and starts a session. If none of
// the groups is mapped, an unknown user is rejected with errs.Forbidden. For an existing user the command then succeeds
// without starting a session, and removes the user's roles.
type SessionSSO struct {
	Identity SSOIdentity `cbor:"identity"` // ExpiresAt is ignored
	Name     string      `cbor:"name"`     // the user's name; for an existing user, it is used only in the audit log
	Token    Token       `cbor:"token"`    // ID, Hash and Address must be set
}

// Kind implements Body.
func (SessionSSO) Kind() Kind { return "session.sso" }

func init() {
	registerAt(Level8, true, applySSOSet, func(SSOSet) string { return "sso" })
	registerAt(Level8, true, applySSODisable, func(SSODisable) string { return "sso" })
	registerAt(Level8, true, applySessionSSO, func(b SessionSSO) string { return b.Name })
}

// SSONotConfigured returns the error for an operation that requires single sign-on.
func SSONotConfigured() *errs.Error {
	return errs.New(errs.NotFound, "single sign-on is not configured").WithHint("configure single sign-on with: kontiki sso set")
}

func applySSOSet(t *tx, _ Command, b SSOSet) (any, error) {
	if t.state().Cluster() == nil {
		return nil, notFound("cluster", "")
	}
	var next SSO
	if old := t.state().SSO(); old != nil {
		next = *old
	} else if b.Provider == nil {
		return nil, SSONotConfigured()
	}
	if b.Provider != nil {
		if err := b.Provider.Validate(); err != nil {
			return nil, err
		}
		if b.From != next.Revision {
			return nil, errs.New(errs.Conflict, "single sign-on was changed by another request").WithHint("check the current configuration with kontiki sso show, and try again")
		}
		if b.Secret == nil && b.Provider.Issuer != next.Issuer { // never send one provider's secret to another
			return nil, invalid("client_secret", "a client secret is required for a new issuer").WithHint("provide the client secret that the provider issued")
		}
		host := b.Provider.redirectHost()
		if owner := t.state().exactOwner(host); owner != "" {
			return nil, errs.New(errs.Exists, "%s is already routed to project %q", clip(host), owner).WithField("redirect_url").
				WithHint("use the dashboard's hostname in the redirect URL, such as the one in the api_domain setting")
		}
		next.SSOProvider, next.Revision = *b.Provider, next.Revision+1
	}
	if b.Secret != nil {
		if err := b.Secret.check("client_secret", "client_secret"); err != nil {
			return nil, err
		}
		next.ClientSecret = *b.Secret
	}
	var err error
	if next.Groups, err = changeGroups(next.Groups, b.Groups); err != nil {
		return nil, err
	}
	t.putSSO(&next)
	return nil, nil
}

// changeGroups returns a sorted copy of the group mappings with the changes applied.
func changeGroups(groups, changes []SSOGroup) ([]SSOGroup, error) {
	tooMany := invalid("groups", "too many groups").WithHint("map at most %d groups", maxSSOGroups)
	if len(changes) > 2*maxSSOGroups {
		return nil, tooMany
	}
	groups = append([]SSOGroup{}, groups...)
	for _, g := range changes {
		i, found := slices.BinarySearchFunc(groups, g.Name, func(g SSOGroup, name string) int { return strings.Compare(g.Name, name) })
		if found {
			groups = slices.Delete(groups, i, i+1)
		}
		switch {
		case !ssoText(g.Name):
			return nil, invalid("groups", "invalid group name %q", clip(g.Name)).WithHint("use the name exactly as the provider reports it")
		case len(g.Grants) == 0 && !found:
			return nil, errs.New(errs.NotFound, "group %q is not mapped to a role", clip(g.Name)).WithField("groups").WithHint("list the groups with: kontiki sso show")
		case len(g.Grants) > 0:
			grants, err := CheckGrants(g.Grants)
			if err != nil {
				return nil, err
			}
			groups = slices.Insert(groups, i, SSOGroup{Name: g.Name, Grants: MergeGrants(grants)})
		}
	}
	if len(groups) > maxSSOGroups {
		return nil, tooMany
	}
	return groups, nil
}

func applySSODisable(t *tx, _ Command, _ SSODisable) (any, error) {
	if t.state().SSO() == nil {
		return nil, SSONotConfigured()
	}
	t.putSSO(nil)
	return nil, nil
}

// putSSO stores the configuration, which may be nil, and applies it to the existing users.
func (t *tx) putSSO(config *SSO) {
	c := *t.state().Cluster()
	c.SSO = config
	put(t, tableCluster, &c, &c.Indexes)
	for _, u := range collect(t.state().Users()) {
		if u.SSO != nil {
			t.putSSOUser(*u, *u.SSO)
		}
	}
	t.limitSSOSessions()
}

// putSSOUser stores a user with the roles and the expiry that the configuration allows for the identity.
func (t *tx) putSSOUser(u User, id SSOIdentity) *User {
	var grants []Grant
	if config := t.state().SSO(); config != nil && config.Issuer == id.Issuer {
		_, grants = config.Match(id.Groups)
		id.ExpiresAt = min(id.ExpiresAt, t.now+Time(config.SessionLifetime))
	}
	if len(grants) == 0 {
		grants, id.ExpiresAt = []Grant{}, 0
	}
	changed := len(u.Grants) > 0 && (len(grants) == 0 || !u.stillHasGrants(grants))
	u.Grants, u.SSO = grants, &id
	if put(t, tableUsers, &u, &u.Indexes); changed {
		t.expireIssued()
	}
	return &u
}

// limitSSOSessions ends or shortens the sessions that would outlast their user's sign-in at the provider.
func (t *tx) limitSSOSessions() {
	for _, s := range collect(t.state().Tokens()) {
		u := t.state().User(s.User)
		switch {
		case !s.Session || u == nil || u.SSO == nil || s.ExpiresAt <= u.SSO.ExpiresAt:
		case u.SSO.ExpiresAt <= t.now:
			erase(t, tableTokens, s)
		default:
			c := *s
			c.ExpiresAt = u.SSO.ExpiresAt
			put(t, tableTokens, &c, &c.Indexes)
		}
	}
}

func applySessionSSO(t *tx, _ Command, b SessionSSO) (any, error) {
	s, id, tok := t.state(), b.Identity, b.Token
	config := s.SSO()
	switch {
	case config == nil || config.Issuer != id.Issuer:
		return nil, errs.New(errs.Conflict, "single sign-on was reconfigured during the sign-in").WithHint("sign in again")
	case !ssoText(id.Subject) || tok.ID == "" || len(tok.Hash) != 32:
		return nil, errs.New(errs.BadCommand, "invalid session: a subject, an ID and a token hash are required")
	case s.TokenByHash(tok.Hash) != nil || s.Token(tok.ID) != nil:
		return nil, errs.New(errs.Exists, "the session already exists")
	}
	id.Groups, _ = config.Match(id.Groups)
	id.ExpiresAt = t.now + Time(config.SessionLifetime)
	u := s.UserBySubject(id.Issuer, id.Subject)
	if u == nil {
		if err := b.checkNewUser(s, id.Groups); err != nil {
			return nil, err
		}
		u = &User{Name: b.Name, CreatedAt: t.now}
	}
	next := *u
	if len(id.Groups) == 0 {
		t.putSSOUser(next, id)
		t.limitSSOSessions()
		return nil, nil
	}
	next.SignedInAt = t.now
	t.putSSOUser(next, id)
	tok.User, tok.Maker, tok.ExpiresAt = u.Name, "", id.ExpiresAt
	t.addSession(tok)
	return nil, nil
}

func (b SessionSSO) checkNewUser(s *State, groups []string) error {
	switch {
	case len(groups) == 0:
		return errs.New(errs.Forbidden, "none of the user's groups is mapped to a role")
	case s.User(b.Name) != nil: // an identity is never linked to an existing account
		return errs.New(errs.Conflict, "the username %q was taken during the sign-in", b.Name).WithHint("sign in again")
	case len(collect(s.Users())) >= maxAccounts:
		return tooManyUsers()
	}
	return CheckUserName(b.Name)
}

// resealSSO replaces the encrypted client secret, and reports whether single sign-on is configured.
func (b SecretReseal) resealSSO(t *tx) bool {
	next := *t.state().Cluster()
	if next.SSO == nil {
		return false
	}
	config := *next.SSO
	if next.SSO = &config; b.only(&config.ClientSecret) {
		put(t, tableCluster, &next, &next.Indexes)
	}
	return true
}

func (b SSOSet) changes(s *State) (out []string) {
	was := cmp.Or(s.SSO(), &SSO{})
	for _, g := range b.Groups[:min(len(b.Groups), maxSSOGroups)] {
		_, had := was.Match([]string{g.Name})
		out = append(out, transition("group "+clip(g.Name), grantsText(had), grantsText(g.Grants)))
	}
	if b.Secret != nil {
		out = append(out, "client secret set")
	}
	if p := b.Provider; p != nil {
		if p.CA != was.CA {
			out = append(out, "CA changed")
		}
		out = append(out, transition("issuer", was.Issuer, p.Issuer), transition("client_id", was.ClientID, p.ClientID),
			transition("groups_claim", was.GroupsClaim, p.GroupsClaim), transition("allow_private", fmt.Sprint(was.AllowPrivate), fmt.Sprint(p.AllowPrivate)),
			transition("session_lifetime", was.SessionLifetime.Std().String(), p.SessionLifetime.Std().String()),
			transition("redirect_url", was.RedirectURL, p.RedirectURL), transition("scopes", strings.Join(was.Scopes, " "), strings.Join(p.Scopes, " ")),
			transition("username_claim", was.UsernameClaim, p.UsernameClaim), transition("display_name", was.DisplayName, p.DisplayName))
	}
	return out
}

func (b SessionSSO) changes(s *State) []string {
	var had []Grant
	if u := s.UserBySubject(b.Identity.Issuer, b.Identity.Subject); u != nil {
		had = u.Grants
	}
	_, grants := cmp.Or(s.SSO(), &SSO{}).Match(b.Identity.Groups)
	out := []string{transition("roles", grantsText(had), grantsText(grants))}
	if len(grants) == 0 {
		out = append(out, "access denied: no mapped group")
	}
	return out
}
