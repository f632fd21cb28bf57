package fsm

import (
	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// SessionBegin starts a session: a token that the browser sends with each request. From Level8 on, Token.Maker may name the API token
// that was used to sign in instead of a password. The session then has that token's rights.
type SessionBegin struct {
	Token Token `cbor:"token"` // User, ExpiresAt and Address must be set
	// Password is the hash that was verified. The sign-in is rejected if the password has changed since.
	Password string `cbor:"password"`
	// Proof is required with the password of a user who has a second factor.
	Proof *TOTPProof `cbor:"proof,omitempty" level:"8"`
}

// Kind implements Body.
func (SessionBegin) Kind() Kind { return "session.begin" }

// SessionEnd ends one session, or all sessions of a user.
type SessionEnd struct {
	ID   string `cbor:"id,omitempty"`
	User string `cbor:"user,omitempty"` // if ID is empty, all of this user's sessions end
}

// Kind implements Body.
func (SessionEnd) Kind() Kind { return "session.end" }

// TokensUsed records when a node last saw tokens being used.
type TokensUsed struct {
	Uses []TokenUse `cbor:"uses"`
}

// TokenUse is when a token was last used.
type TokenUse struct {
	ID string `cbor:"id"`
	At Time   `cbor:"at"`
}

// Kind implements Body.
func (TokensUsed) Kind() Kind { return "tokens.used" }

const (
	// TokenUseStep is the minimum interval between recorded uses of a token.
	TokenUseStep = Time(10 * 60 * 1000)
	// SessionSpan is the lifetime of a session.
	SessionSpan = Time(7 * 24 * 60 * 60 * 1000)
	maxSessions = 50 // limit per user or API token; the oldest session is ended first
)

func init() {
	registerAt(Level6, true, applySessionBegin, func(b SessionBegin) string { return b.Token.User })
	registerAt(Level6, true, applySessionEnd, func(b SessionEnd) string { return b.User })
	registerAt(Level6, false, applyTokensUsed, func(TokensUsed) string { return "" })
}

func applySessionBegin(t *tx, _ Command, b SessionBegin) (any, error) {
	tok := b.Token
	u := t.state().User(tok.User)
	if !t.has(feature.TokenSessions) {
		tok.Maker = ""
	}
	switch {
	case tok.ID == "" || len(tok.Hash) != 32 || tok.ExpiresAt <= t.now || tok.ExpiresAt > t.now+SessionSpan:
		return nil, errs.New(errs.BadCommand, "invalid session: an ID, a token hash and an expiry time within %s are required", Millis(SessionSpan).Std())
	case tok.Maker != "" && !t.canSignIn(tok.Maker, tok.User):
		return nil, errs.New(errs.Unauthorized, "the token is no longer valid")
	case tok.Maker == "" && (u == nil || u.Password == "" || u.Password != b.Password):
		return nil, errs.New(errs.Unauthorized, "incorrect username or password")
	case t.state().TokenByHash(tok.Hash) != nil || get[Token](t.state(), tableTokens, byID, tok.ID) != nil:
		return nil, errs.New(errs.Exists, "the session already exists")
	}
	if u != nil {
		c := *u
		if tok.Maker == "" {
			var err error
			if c.TOTP, err = u.TOTP.use(b.Proof); err != nil {
				return nil, err
			}
		}
		c.SignedInAt = t.now
		put(t, tableUsers, &c, &c.Indexes)
	}
	t.addSession(tok)
	return nil, nil
}

// addSession stores a validated session. It ends expired sessions and, at the limit, the owner's oldest session.
func (t *tx) addSession(tok Token) {
	sessions, oldest := 0, (*Token)(nil)
	t.endSessions(func(s *Token) bool {
		if s.ExpiresAt <= t.now {
			return true
		}
		if s.User == tok.User && s.Maker == tok.Maker {
			if sessions++; oldest == nil || s.CreatedAt < oldest.CreatedAt {
				oldest = s
			}
		}
		return false
	})
	if sessions >= maxSessions {
		erase(t, tableTokens, oldest)
	}
	made := Token{ID: tok.ID, Name: "session", Role: TokenLimited, Hash: tok.Hash, User: tok.User, Maker: tok.Maker, Session: true, Address: clip(tok.Address),
		ExpiresAt: tok.ExpiresAt, CreatedAt: t.now, LastUsedAt: t.now}
	put(t, tableTokens, &made, &made.Indexes)
}

// canSignIn reports whether id names a valid API token of the given user, or a token without an owner if the
// user is "".
func (t *tx) canSignIn(id, user string) bool {
	tok := t.state().Token(id)
	if tok == nil || tok.Session || tok.User != user {
		return false
	}
	_, err := t.state().RightsOf(tok, t.now)
	return err == nil
}

func applySessionEnd(t *tx, _ Command, b SessionEnd) (any, error) {
	if b.ID != "" {
		s := get[Token](t.state(), tableTokens, byID, b.ID)
		if s == nil || !s.Session || b.User != "" && s.User != b.User {
			return nil, notFound("session", b.ID)
		}
		erase(t, tableTokens, s)
		return nil, nil
	}
	if t.state().User(b.User) == nil {
		return nil, notFound("user", b.User)
	}
	t.endSessions(func(s *Token) bool { return s.User == b.User })
	return nil, nil
}

// endSessions ends the sessions for which over returns true.
func (t *tx) endSessions(over func(*Token) bool) {
	for _, s := range collect(t.state().Tokens()) {
		if s.Session && over(s) {
			erase(t, tableTokens, s)
		}
	}
}

func applyTokensUsed(t *tx, _ Command, b TokensUsed) (any, error) {
	for _, use := range b.Uses {
		tok := get[Token](t.state(), tableTokens, byID, use.ID)
		if tok == nil || use.At < tok.LastUsedAt+TokenUseStep {
			continue
		}
		c := *tok
		c.LastUsedAt = min(use.At, t.now)
		put(t, tableTokens, &c, &c.Indexes)
	}
	return nil, nil
}
