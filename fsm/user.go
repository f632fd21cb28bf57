package fsm

import "strings"

// User is an account that signs in to the dashboard. Its tokens are limited to its roles.
type User struct {
	Name   string  `json:"name"`
	Grants []Grant `json:"grants"`
	// Password is the password hash, in a format that this package does not interpret; "" until a password is set.
	Password string `json:"-" cbor:"password,omitempty"`
	// Invite is the SHA-256 of the secret in the one-time link for setting a password, or nil.
	Invite      []byte  `json:"-" cbor:"invite,omitempty"`
	InviteUntil Time    `json:"invite_until,omitzero"`
	InvitedBy   *Issuer `json:"-" cbor:"invited_by,omitempty" level:"9,optional"`
	CreatedAt   Time    `json:"created_at"`
	PasswordAt  Time    `json:"password_at,omitzero"`
	SignedInAt  Time    `json:"signed_in_at,omitzero"` // last sign-in
	// SSO is set for a user who signs in through single sign-on. Such a user has no password, and the roles of their groups.
	SSO *SSOIdentity `json:"sso,omitempty"`
	// TOTP is set if the user has enabled two-factor authentication.
	TOTP *TOTP `json:"totp,omitempty"`
	Indexes
}

// User returns the user with the given name, or nil.
func (s *State) User(name string) *User { return get[User](s, tableUsers, byID, name) }

// Users iterates over the users by name.
func (s *State) Users() func(yield func(*User) bool) { return all[User](s, tableUsers) }

// UserByInvite returns the user whose one-time link has a secret with the given SHA-256, or nil if the link is invalid
// or expired.
func (s *State) UserByInvite(hash []byte, now Time) *User {
	for u := range s.Users() {
		if s.invited(u, hash, now) {
			return u
		}
	}
	return nil
}

func (s *State) invited(u *User, hash []byte, now Time) bool {
	return len(u.Invite) > 0 && string(u.Invite) == string(hash) && now < u.InviteUntil && s.administers(u.InvitedBy, u.Grants)
}

const (
	maxUserName = 64
	maxAccounts = 10_000
)

// CheckUserName validates a user name: 1 to 64 bytes in any script, without spaces or characters that have a meaning in
// paths, lists or the audit log.
func CheckUserName(name string) error {
	if name != "" && len(name) <= maxUserName && Printable(name) && !strings.ContainsAny(name, " /\\?#%:,;=<>\"'`&|") && strings.Trim(name, ".-_@+") != "" &&
		!strings.ContainsAny(name[:1], ".-+@_") && strings.TrimSpace(name) == name {
		return nil
	}
	return invalid("name", "%q is not a valid username", clip(name)).WithHint("use 1 to %d bytes of letters, digits and . - _ @ +, beginning with a letter or digit", maxUserName)
}
