package fsm

import (
	"slices"

	"kontiki/internal/base/feature"
)

// Issuer is who created a join token or an invitation: a user, the ID of a token, or both. Such a secret is listed nowhere and
// cannot be revoked, so it ends when its issuer is removed, revoked or loses the admin role.
type Issuer struct {
	User  string `cbor:"user,omitempty"`
	Token string `cbor:"token,omitempty"`
}

// IssuerOf returns the issuer of the secrets that are created with a token, or nil if the cluster cannot record one yet.
func (s *State) IssuerOf(t *Token) *Issuer {
	switch {
	case !s.Has(feature.Issuers):
		return nil
	case t.User != "" && len(t.Grants) == 0: // logging out revokes this token
		return &Issuer{User: t.User}
	}
	return &Issuer{User: t.User, Token: t.ID}
}

// administers reports whether the issuer still administers everything that the grants refer to. A nil issuer is unknown, and does.
func (s *State) administers(i *Issuer, grants []Grant) bool {
	if i == nil {
		return true
	}
	var own []Grant
	switch u, t := s.User(i.User), s.Token(i.Token); {
	case i.Token != "" && (t == nil || t.RevokedAt != 0):
	case u != nil:
		own = u.Grants
	case i.User == "" && t != nil:
		if own = t.Grants; t.Role == TokenAdmin {
			return true
		}
	}
	lacks := func(project string) bool { return roleIn(own, project) != Admin }
	return !slices.ContainsFunc(grants, func(g Grant) bool { return len(g.Projects) == 0 && lacks("") || slices.ContainsFunc(g.Projects, lacks) })
}

// expireIssued expires the join tokens and invitations that their issuers no longer administer. They would otherwise be valid again
// once the issuer gains a role, the invited user loses one, or a new user gets the issuer's name.
func (t *tx) expireIssued() {
	s := t.state()
	for _, j := range collect(s.JoinTokens()) {
		if c := *j; j.UsedBy == "" && j.ExpiresAt >= t.now && !s.administers(j.Issuer, []Grant{{Role: Admin}}) {
			c.ExpiresAt = t.now - 1
			put(t, tableJoinTokens, &c, &c.Indexes)
		}
	}
	for _, u := range collect(s.Users()) {
		if c := *u; u.InviteUntil > t.now && !s.administers(u.InvitedBy, u.Grants) {
			c.InviteUntil = t.now
			put(t, tableUsers, &c, &c.Indexes)
		}
	}
}
