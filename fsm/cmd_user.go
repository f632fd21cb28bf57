package fsm

import (
	"slices"

	"kontiki/errs"
)

// UserPut creates a user or changes a user's roles.
type UserPut struct {
	Name   string  `cbor:"name"`
	Grants []Grant `cbor:"grants,omitempty"` // empty leaves the user's roles unchanged
	New    bool    `cbor:"new,omitempty"`    // fail if the user already exists
	Had    []Grant `cbor:"had,omitempty"`    // the roles that the authorization check saw; the command fails if they have changed
	// Invite is the SHA-256 of the secret in a one-time link, or nil. The current password stays valid until the link
	// is used to set a new one.
	Invite      []byte  `cbor:"invite,omitempty"`
	InviteUntil Time    `cbor:"invite_until,omitempty"`
	InvitedBy   *Issuer `cbor:"invited_by,omitempty" level:"9,optional"`
}

// Kind implements Body.
func (UserPut) Kind() Kind { return "user.put" }

// UserPassword sets a user's password and ends all of the user's sessions. It is authorized either by a one-time link,
// which it consumes, or by the verified current password.
type UserPassword struct {
	Name     string `cbor:"name"`
	Invite   []byte `cbor:"invite,omitempty"`   // SHA-256 of the link's secret
	Replaces string `cbor:"replaces,omitempty"` // the current password hash, which the caller verified
	Password string `cbor:"password"`           // the new hash
	// Proof is required if the user has a second factor, even with a one-time link.
	Proof *TOTPProof `cbor:"proof,omitempty" level:"8"`
}

// Kind implements Body.
func (UserPassword) Kind() Kind { return "user.password" }

// UserRemove removes a user with all of their tokens and sessions.
type UserRemove struct {
	Name string  `cbor:"name"`
	Had  []Grant `cbor:"had,omitempty"` // the roles that the authorization check saw; see UserPut
}

// Kind implements Body.
func (UserRemove) Kind() Kind { return "user.remove" }

// maxPasswordHash is the size limit of a password hash, in bytes.
const maxPasswordHash = 512

func init() {
	registerAt(Level6, true, applyUserPut, func(b UserPut) string { return b.Name })
	registerAt(Level6, true, applyUserPassword, func(b UserPassword) string { return b.Name })
	registerAt(Level6, true, applyUserRemove, func(b UserRemove) string { return b.Name })
}

func applyUserPut(t *tx, _ Command, b UserPut) (any, error) {
	if err := CheckUserName(b.Name); err != nil {
		return nil, err
	}
	old := t.state().User(b.Name)
	if old != nil && old.SSO != nil && !b.New {
		return nil, errs.New(errs.Conflict, "user %q signs in through single sign-on, and has no password or roles of their own", b.Name).
			WithHint("change the user's groups at the provider, or a group's roles with: kontiki sso map")
	}
	if old != nil && len(b.Grants) == 0 {
		b.Grants = old.Grants
	}
	grants, err := CheckGrants(b.Grants)
	if err != nil {
		return nil, err
	}
	if b.Invite != nil && (len(b.Invite) != 32 || b.InviteUntil <= t.now) {
		return nil, errs.New(errs.BadCommand, "invalid invitation: expected a future expiry time and a SHA-256 hash of the secret")
	}
	switch {
	case old != nil && b.New:
		return nil, errs.New(errs.Exists, "user %q already exists", b.Name).WithField("name").WithHint("choose another name, or change this user's roles with: kontiki user set %s", b.Name)
	case old == nil && !b.New:
		return nil, notFound("user", b.Name)
	case old != nil && !old.stillHasGrants(b.Had):
		return nil, rolesChanged(b.Name)
	case old == nil && len(collect(t.state().Users())) >= maxAccounts:
		return nil, tooManyUsers()
	}
	u := User{Name: b.Name, CreatedAt: t.now}
	if old != nil {
		u = *old
	}
	u.Grants = grants
	if b.Invite != nil {
		u.Invite, u.InviteUntil, u.InvitedBy = b.Invite, b.InviteUntil, b.InvitedBy
	}
	if old != nil && old.admin() && !u.admin() && !t.hasOtherAdmin("", b.Name) {
		return nil, t.lastAdmin(b.Name)
	}
	put(t, tableUsers, &u, &u.Indexes)
	t.expireIssued()
	return nil, nil
}

func applyUserPassword(t *tx, _ Command, b UserPassword) (any, error) {
	old := t.state().User(b.Name)
	switch {
	case old == nil:
		return nil, notFound("user", b.Name)
	case b.Password == "" || len(b.Password) > maxPasswordHash || !Printable(b.Password):
		return nil, errs.New(errs.BadCommand, "the password hash is invalid")
	case b.Invite != nil && !t.state().invited(old, b.Invite, t.now):
		return nil, errs.New(errs.Conflict, "the link has expired or was already used").WithHint("ask an administrator for another one: kontiki user invite %s", b.Name)
	case b.Invite == nil && (b.Replaces == "" || b.Replaces != old.Password):
		return nil, errs.New(errs.Conflict, "the password was changed by another request").WithHint("sign in again")
	}
	factor, err := old.TOTP.use(b.Proof)
	if err != nil {
		return nil, err
	}
	u := *old
	u.TOTP = factor
	u.Password, u.PasswordAt, u.Invite, u.InviteUntil, u.InvitedBy = b.Password, t.now, nil, 0, nil
	put(t, tableUsers, &u, &u.Indexes)
	t.endSessions(func(s *Token) bool { return s.User == b.Name })
	return nil, nil
}

func applyUserRemove(t *tx, _ Command, b UserRemove) (any, error) {
	u := t.state().User(b.Name)
	if u == nil {
		return nil, notFound("user", b.Name)
	}
	if !u.stillHasGrants(b.Had) {
		return nil, rolesChanged(b.Name)
	}
	if u.admin() && !t.hasOtherAdmin("", b.Name) {
		return nil, t.lastAdmin(b.Name)
	}
	t.endSessions(func(s *Token) bool { return s.User == b.Name })
	for _, tok := range collect(t.state().Tokens()) {
		if tok.User == b.Name && tok.RevokedAt == 0 {
			c := *tok
			c.RevokedAt = t.now
			put(t, tableTokens, &c, &c.Indexes)
		}
	}
	drop(t, tableUsers, u.Name, u)
	t.expireIssued()
	return nil, nil
}

// stillHasGrants reports whether the user still has the grants that the authorization check was based on. An empty list always
// matches.
func (u *User) stillHasGrants(grants []Grant) bool {
	return len(grants) == 0 || slices.EqualFunc(grants, u.Grants, sameGrant)
}

func tooManyUsers() error {
	return errs.New(errs.Conflict, "the cluster has reached its limit of %d users", maxAccounts).WithHint("remove unused accounts; list them with: kontiki user list")
}

func rolesChanged(name string) error {
	return errs.New(errs.Conflict, "the roles of %s were changed by another request", name).WithHint("check the user's current roles with kontiki user list, and try again")
}

// admin reports whether the user can sign in with a password and has the admin role for the whole cluster.
func (u *User) admin() bool { return u.Password != "" && roleIn(u.Grants, "") == Admin }

// hasOtherAdmin reports whether there is a cluster admin other than the given token and user.
func (t *tx) hasOtherAdmin(token, user string) bool {
	for other := range t.state().Tokens() {
		if other.Role == TokenAdmin && other.RevokedAt == 0 && other.ID != token {
			return true
		}
	}
	for other := range t.state().Users() {
		if other.Name != user && other.admin() {
			return true
		}
	}
	return false
}

func (t *tx) lastAdmin(name string) error {
	if t.state().SSO() != nil {
		return errs.New(errs.Conflict, "%q is the last local cluster admin", name).
			WithHint("add another admin with a password first, so that the cluster can be managed while the single sign-on provider is down")
	}
	return errs.New(errs.Conflict, "%q is the last cluster admin", name).WithHint("add another admin first, so that the cluster can still be managed")
}
