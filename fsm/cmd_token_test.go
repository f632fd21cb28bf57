package fsm

import (
	"testing"

	"kontiki/errs"
)

func token(id, name string) Token {
	return Token{ID: id, Name: name, Role: "admin", Hash: []byte("hash of " + id)}
}

func TestTokenCreate(t *testing.T) {
	m := three(t)
	m.ok(TokenCreate{Token: token("t2", "ci")})
	if tok := m.state().TokenByHash([]byte("hash of t2")); tok == nil || tok.Name != "ci" || tok.CreateIndex != m.index {
		t.Errorf("token is %+v", tok)
	}
	if tok := m.state().TokenByHash([]byte("hash of")); tok != nil {
		t.Errorf("a part of a hash finds %+v", tok)
	}
	if got := ids(m.state().Tokens(), func(t *Token) string { return t.Name }); got != "root ci" {
		t.Errorf("tokens are %q", got)
	}
	m.refuse(errs.Exists, TokenCreate{Token: token("t2", "another")})
	m.refuse(errs.Exists, TokenCreate{Token: token("t3", "ci")})
	m.refuse(errs.Invalid, TokenCreate{Token: token("t3", "C I")})
	m.refuse(errs.BadCommand, TokenCreate{Token: Token{ID: "t3", Name: "ci2"}})
	m.refuse(errs.BadCommand, TokenCreate{Token: Token{Name: "ci2", Hash: []byte("x")}})
	same := token("t3", "ci2")
	same.Hash = []byte("hash of t2")
	m.refuse(errs.Exists, TokenCreate{Token: same})
}

func TestTokenRevoke(t *testing.T) {
	m := three(t)
	m.ok(TokenCreate{Token: token("t2", "ci")})
	m.ok(TokenRevoke{ID: "t2"})
	tok := m.state().TokenByHash([]byte("hash of t2"))
	if tok == nil || tok.RevokedAt != m.lastTime() {
		t.Fatalf("token is %+v", tok)
	}
	m.ok(TokenRevoke{ID: "t2"})
	if again := m.state().TokenByHash([]byte("hash of t2")); again != tok {
		t.Errorf("revoking again made %+v", again)
	}
	m.ok(TokenCreate{Token: token("t3", "ci")}) // the name is free again
	m.refuse(errs.NotFound, TokenRevoke{ID: "t9"})
}

func TestLastTokenCannotBeRevoked(t *testing.T) {
	m := three(t)
	m.refuse(errs.Conflict, TokenRevoke{ID: "t1"})
	m.ok(TokenCreate{Token: token("t2", "ci")})
	m.ok(TokenRevoke{ID: "t1"})
	m.refuse(errs.Conflict, TokenRevoke{ID: "t2"})
}

func TestJoinTokenCreate(t *testing.T) {
	m := three(t)
	m.ok(JoinTokenCreate{ID: secret("old"), ExpiresAt: m.lastTime() + 1500})
	m.ok(JoinTokenCreate{ID: secret("new"), ExpiresAt: 2_000_000_000})
	if m.state().JoinToken(secret("old")) != nil {
		t.Error("an expired join token is kept")
	}
	if m.state().JoinToken(secret("new")) == nil {
		t.Error("the join token is not there")
	}
	m.refuse(errs.BadCommand, JoinTokenCreate{ID: "short", ExpiresAt: 2_000_000_000})
}

// Creating a join token twice must not make it usable again.
func TestJoinTokenCreateTwice(t *testing.T) {
	m := three(t)
	m.refuse(errs.Exists, JoinTokenCreate{ID: secret("n2"), ExpiresAt: 2_000_000_000})
}

// The node that creates the next join token may have a clock that is ahead of this token's creator.
func TestAnExpiredJoinTokenStaysForADay(t *testing.T) {
	m := three(t)
	m.ok(ClusterLevel{Level: Level2})
	m.ok(JoinTokenCreate{ID: secret("old"), ExpiresAt: m.lastTime() + 1500})
	late := m.stamp(JoinTokenCreate{ID: secret("new"), ExpiresAt: 2_000_000_000})
	late.Time += 23 * 60 * 60 * 1000
	later := m.stamp(JoinTokenCreate{ID: secret("newer"), ExpiresAt: 2_000_000_000})
	later.Time += 25 * 60 * 60 * 1000
	for _, step := range []struct {
		cmd   Command
		stays bool
	}{{late, true}, {later, false}} {
		if r := m.send(step.cmd)[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
		if stays := m.state().JoinToken(secret("old")) != nil; stays != step.stays {
			t.Errorf("at %d it is there: %v", step.cmd.Time, stays)
		}
	}
}

func TestLongExpiredTokensArePruned(t *testing.T) {
	for level, left := range map[Level]int{Level5: 5, Level6: 3} {
		m := atLevel(t, level)
		m.ok(TokenCreate{Token: token("revoked", "first")})
		m.ok(TokenRevoke{ID: "revoked"})
		if level >= Level6 {
			build := token("expired", "build")
			build.Role, build.Grants, build.ExpiresAt = TokenLimited, []Grant{{Role: Viewer}}, m.lastTime()+60_000
			m.ok(TokenCreate{Token: build})
		} else {
			m.ok(TokenCreate{Token: token("other", "other")})
		}
		m.f.now += keepEndedToken / 2
		m.ok(TokenCreate{Token: token("second", "second")})
		if n := count(m.state().Tokens()); n != 4 {
			t.Errorf("level %d: %d tokens are there after half the time", level, n)
		}
		m.f.now += keepEndedToken
		m.ok(TokenCreate{Token: token("third", "third")})
		if n := count(m.state().Tokens()); n != left || m.state().Token("third") == nil || m.state().Token("t1") == nil {
			t.Errorf("level %d: %d tokens are there, want %d", level, n, left)
		}
	}
}

func TestALogTimeThatIsAheadPrunesNoValidToken(t *testing.T) {
	m := atLevel(t, Level9)
	build := token("valid", "build")
	build.Role, build.Grants, build.ExpiresAt = TokenLimited, []Grant{{Role: Viewer}}, m.lastTime()+60_000
	m.ok(TokenCreate{Token: build})
	m.f.now += 2 * keepEndedToken
	if m.ok(TokenCreate{Token: token("second", "second")}); m.state().Token("valid") == nil {
		t.Error("the token was removed")
	}
}
