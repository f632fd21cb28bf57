package fsm

import (
	"bytes"
	"cmp"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// TokenCreate adds an API token.
type TokenCreate struct {
	Token Token `cbor:"token"`
}

// Kind implements Body.
func (TokenCreate) Kind() Kind { return "token.create" }

// TokenRevoke permanently revokes an API token.
type TokenRevoke struct {
	ID string `cbor:"id"`
}

// Kind implements Body.
func (TokenRevoke) Kind() Kind { return "token.revoke" }

func init() {
	register(true, applyTokenCreate, func(b TokenCreate) string { return b.Token.Name })
	register(true, applyTokenRevoke, func(b TokenRevoke) string { return b.ID })
}

func applyTokenCreate(t *tx, _ Command, b TokenCreate) (any, error) {
	tok := b.Token
	if tok.ID == "" || len(tok.Hash) == 0 {
		return nil, errs.New(errs.BadCommand, "invalid token: an ID and a hash are required")
	}
	if err := CheckName("token", tok.Name); err != nil {
		return nil, err
	}
	for other := range t.state().Tokens() {
		if other.ID == tok.ID || bytes.Equal(other.Hash, tok.Hash) || other.Name == tok.Name && other.holdsName(tok.User, t.now) {
			hint := "choose another name or revoke that one"
			if t.has(feature.Users) {
				hint += ": kontiki token list"
			}
			return nil, errs.New(errs.Exists, "token %q already exists", tok.Name).WithField("name").WithHint("%s", hint)
		}
	}
	if t.has(feature.Users) {
		if err := t.checkLimits(&tok); err != nil {
			return nil, err
		}
		t.forgetTokens()
	}
	tok.CreatedAt, tok.Indexes = t.now, Indexes{}
	put(t, tableTokens, &tok, &tok.Indexes)
	return nil, nil
}

// holdsName reports whether the token reserves its name among the owner's tokens. The name of a revoked or expired
// token can be reused.
func (t *Token) holdsName(owner string, now Time) bool {
	return t.User == owner && t.RevokedAt == 0 && !t.Session && (t.ExpiresAt == 0 || t.ExpiresAt > now)
}

func applyTokenRevoke(t *tx, _ Command, b TokenRevoke) (any, error) {
	tok := get[Token](t.state(), tableTokens, byID, b.ID)
	if tok == nil {
		return nil, notFound("token", b.ID)
	}
	if tok.RevokedAt != 0 {
		return nil, nil
	}
	if t.has(feature.Users) {
		if tok.Role == TokenAdmin && !t.hasOtherAdmin(tok.ID, "") {
			return nil, t.lastAdmin(tok.Name)
		}
	} else if !t.hasOtherToken(tok.ID) {
		return nil, errs.New(errs.Conflict, "cannot revoke %q: it is the last token", tok.Name).WithHint("create another token first, so that the API stays accessible")
	}
	t.revoke(tok)
	return nil, nil
}

// revoke revokes a token and the tokens created with it, so that no access outlives the token that granted it.
func (t *tx) revoke(tok *Token) {
	c := *tok
	c.RevokedAt = t.now
	put(t, tableTokens, &c, &c.Indexes)
	if tok.Role != TokenLimited {
		return
	}
	for _, other := range collect(t.state().Tokens()) {
		if other.Maker == tok.ID && other.RevokedAt == 0 {
			t.revoke(other)
		}
	}
}

// keepEndedToken is how long a revoked or expired token stays listed.
const keepEndedToken = Time(90 * 24 * 60 * 60 * 1000)

// forgetTokens removes tokens that were revoked or expired long ago, by log time. Otherwise creating a token per build
// would fill the state.
func (t *tx) forgetTokens() {
	now := t.state().LogTime
	if t.has(feature.Uptime) { // a wrong clock may have advanced the log time
		now = min(now, t.now)
	}
	for _, old := range collect(t.state().Tokens()) {
		if ended := cmp.Or(old.RevokedAt, old.ExpiresAt); ended != 0 && ended+keepEndedToken < now {
			erase(t, tableTokens, old)
		}
	}
}

// hasOtherToken reports whether an unrevoked token exists other than the given token.
func (t *tx) hasOtherToken(id string) bool {
	for other := range t.state().Tokens() {
		if other.RevokedAt == 0 && other.ID != id {
			return true
		}
	}
	return false
}

// maxActions is the maximum number of actions that a token can be limited to.
const maxActions = 20

// checkLimits checks that a token is either an admin token without limits or a limited token, and normalizes its
// grants.
func (t *tx) checkLimits(tok *Token) (err error) {
	tok.Session, tok.LastUsedAt = false, 0
	limited := len(tok.Grants) > 0 || len(tok.Actions) > 0 || tok.User != "" || tok.ExpiresAt != 0 || tok.Maker != ""
	switch {
	case tok.Role == TokenAdmin && !limited:
		return nil
	case tok.Role != TokenLimited:
		return invalid("role", "a token with the role %q cannot be restricted to specific actions or projects", clip(tok.Role)).WithHint("use the role %s", TokenLimited)
	case tok.ExpiresAt != 0 && tok.ExpiresAt <= t.now:
		return invalid("expires_at", "the token's expiry, %s, is in the past", tok.ExpiresAt.Std().UTC().Format("2006-01-02 15:04 UTC")).WithHint("choose a time in the future")
	case tok.User != "" && t.state().User(tok.User) == nil:
		return notFound("user", tok.User)
	case len(tok.Actions) > maxActions:
		return invalid("actions", "too many actions for one token: %d", len(tok.Actions)).WithHint("list at most %d actions", maxActions)
	}
	if tok.Maker != "" {
		if maker := get[Token](t.state(), tableTokens, byID, tok.Maker); maker == nil || maker.RevokedAt != 0 {
			return errs.New(errs.Unauthorized, "the token used for this request was revoked")
		}
	}
	for _, a := range tok.Actions {
		if err := CheckName("action", a); err != nil {
			return errs.From(err).WithField("actions")
		}
	}
	if len(tok.Grants) > 0 || tok.User == "" {
		tok.Grants, err = CheckGrants(tok.Grants)
	}
	return err
}
