package httpapi_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

func (g *group) tokenSession(t *testing.T, secret string) api.SignedIn {
	t.Helper()
	session, err := g.client(t, secret, 0).SignInWithToken(t.Context())
	if err != nil || session.Secret == "" || session.Secret == secret {
		t.Fatalf("signing in: %+v, %v", session, err)
	}
	return session
}

func TestATokenSessionHasTheTokensRightsOnEveryNode(t *testing.T) {
	g := current(t, 2, nil)
	admin := g.client(t, adminSecret, 0)
	add(t, admin, "ann", in(fsm.Admin))
	for name, token := range map[string]fsm.Token{
		"unlimited": {Role: fsm.TokenAdmin},
		"limited":   {Role: fsm.TokenLimited, Grants: []fsm.Grant{in(fsm.Deployer, "shop")}, ExpiresAt: fsm.Now() + 3_600_000},
		"personal":  {Role: fsm.TokenLimited, Grants: []fsm.Grant{in(fsm.Viewer, "shop")}, User: "ann"},
	} {
		token.ID, token.Name, token.Hash = fsm.NewID(), name, hashOf("kt_"+name)
		g.must(t, fsm.TokenCreate{Token: token})
		first, second := g.tokenSession(t, "kt_"+name), g.tokenSession(t, "kt_"+name)
		one, two := g.client(t, first.Secret, 1), g.client(t, second.Secret, 1)
		want, _ := g.client(t, "kt_"+name, 1).Me(t.Context())
		if got, err := one.Me(t.Context()); err != nil || !cmp.Equal(got, want) {
			t.Errorf("%s: the session is %+v, %v; want %+v", name, got, err, want)
		}
		if token.ExpiresAt != 0 && first.ExpiresAt != token.ExpiresAt {
			t.Errorf("%s: the session expires at %d, the token at %d", name, first.ExpiresAt, token.ExpiresAt)
		}
		_, err := one.SignInWithToken(t.Context())
		refusedWith(t, "extending a session", err, errs.Conflict)

		if err := g.client(t, first.Secret, 0).EndSessions(t.Context(), api.ThisSession); err != nil {
			t.Fatal(err)
		}
		_, err = one.Me(t.Context())
		refusedWith(t, name+" after sign-out", err, errs.Unauthorized)
		if _, err := two.Me(t.Context()); err != nil {
			t.Errorf("%s: the other session: %v", name, err)
		}
		g.must(t, fsm.TokenRevoke{ID: token.ID})
		_, err = two.Me(t.Context())
		refusedWith(t, name+" after revocation", err, errs.Unauthorized)
	}
}

func TestSigningAUserOutEndsTheirTokenSessions(t *testing.T) {
	x := newTenants(t, fsm.Level8)
	add(t, x.admin, "ann", in(fsm.Viewer))
	ann, _ := x.enter(t, "ann", 0)
	signedIn, err := x.token(ann, "laptop").SignInWithToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	session := x.client(t, signedIn.Secret, 0)
	if list, err := session.Sessions(t.Context(), client.List{}); err != nil || len(list.Items) != 2 || !list.Items[1].This {
		t.Errorf("her sessions: %+v, %v", list.Items, err)
	}
	x.must(t, fsm.SessionEnd{User: "ann"})
	_, err = session.Me(t.Context())
	refusedWith(t, "the session", err, errs.Unauthorized)
}

func TestATokenSessionIsLocalWhenItCannotBeCommitted(t *testing.T) {
	forEachLevel(t, func(t *testing.T, x tenants) {
		if x.State().Level() == fsm.Level8 {
			x.down.Store(errs.New(errs.NoLeader, "no leader, for the test"))
		}
		before := x.length()
		var sessions []*client.Client
		for range 51 {
			sessions = append(sessions, x.client(t, x.tokenSession(t, "kt_shop-ops").Secret, 0))
		}
		if err := sessions[1].EndSessions(t.Context(), api.ThisSession); err != nil || x.length() != before {
			t.Fatalf("signing out: %v; %d entries were committed", err, x.length()-before)
		}
		for i, want := range []errs.Code{errs.Unauthorized, errs.Unauthorized, ""} { // over the limit, signed out, valid
			_, err := sessions[i].Me(t.Context())
			refusedWith(t, "a session", err, want)
		}
		me, _ := sessions[2].Me(t.Context())
		x.must(t, fsm.TokenRevoke{ID: me.ID})
		_, err := sessions[2].Me(t.Context())
		refusedWith(t, "after revocation", err, errs.Unauthorized)
	})
}
