package httpapi_test

import (
	"encoding/hex"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

func TestTokensWithLimits(t *testing.T) {
	g := current(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	day := fsm.Millis(24 * 60 * 60 * 1000)
	for _, tt := range []struct {
		name string
		in   api.TokenCreate
		want fsm.Token
	}{
		{"without anything", api.TokenCreate{Name: "a"}, fsm.Token{Role: fsm.TokenAdmin}},
		{"admin", api.TokenCreate{Name: "b", Role: "admin"}, fsm.Token{Role: fsm.TokenAdmin}},
		{"for one project", api.TokenCreate{Name: "c", Role: "deployer", Projects: []string{"shop", "blog"}, Actions: []string{"metrics", "deploy", "deploy"}},
			fsm.Token{Role: fsm.TokenLimited, Grants: []fsm.Grant{in(fsm.Deployer, "blog", "shop")}, Actions: []string{"deploy", "metrics"}}},
		{"several roles", api.TokenCreate{Name: "d", Grants: []fsm.Grant{in(fsm.Viewer), in(fsm.Operator, "shop")}},
			fsm.Token{Role: fsm.TokenLimited, Grants: []fsm.Grant{in(fsm.Viewer), in(fsm.Operator, "shop")}}},
		{"admin for a day", api.TokenCreate{Name: "e", TTL: day}, fsm.Token{Role: fsm.TokenLimited, Grants: []fsm.Grant{in(fsm.Admin)}}},
	} {
		made, err := c.CreateToken(t.Context(), tt.in)
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
			continue
		}
		got := made.Token
		if left := time.Until(got.ExpiresAt.Std()); (got.ExpiresAt != 0) != (tt.in.TTL != 0) || tt.in.TTL != 0 && (left > 24*time.Hour || left < 23*time.Hour) {
			t.Errorf("%s: it ends in %s", tt.name, left)
		}
		if diff := cmp.Diff([]any{tt.want.Role, tt.want.Grants, tt.want.Actions}, []any{got.Role, got.Grants, got.Actions}); diff != "" {
			t.Errorf("%s: %s", tt.name, diff)
		}
	}
	for _, in := range []api.TokenCreate{{Name: "x", Role: "king"}, {Name: "x", Projects: []string{"shop"}}, {Name: "x", TTL: 1}, {Name: "x", TTL: 1 << 50}, {Name: "x", Role: "viewer", Projects: []string{"no name"}},
		{Name: "x", Role: "viewer", Grants: []fsm.Grant{in(fsm.Viewer)}}} {
		_, err := c.CreateToken(t.Context(), in)
		wantCode(t, err, errs.Invalid)
	}
	_, err := c.CreateToken(t.Context(), api.TokenCreate{Name: "x", Actions: []string{"depoly"}})
	wantCode(t, err, errs.UnknownField)
}

// A token cannot have more permissions or a longer lifetime than its creator, and ends with the credential that created
// it.
func TestCallersCannotGrantMoreThanTheyHave(t *testing.T) {
	g := current(t, 1, nil)
	admin := g.client(t, adminSecret, 0)
	week := fsm.Millis(7 * 24 * 60 * 60 * 1000)
	first, err := admin.CreateToken(t.Context(), api.TokenCreate{Name: "team", Role: "deployer", Projects: []string{"shop"}, TTL: week})
	if err != nil {
		t.Fatal(err)
	}
	c := g.client(t, first.Secret, 0)
	for _, in := range []api.TokenCreate{{Name: "x", Role: "operator", Projects: []string{"shop"}}, {Name: "x", Role: "viewer"}, {Name: "x", Role: "viewer", Projects: []string{"blog"}},
		{Name: "x", Role: "admin"}, {Name: "x", TTL: 2 * week}} {
		_, err := c.CreateToken(t.Context(), in)
		wantCode(t, err, errs.Forbidden)
	}
	second, err := c.CreateToken(t.Context(), api.TokenCreate{Name: "ci"})
	if err != nil {
		t.Fatal(err)
	}
	if !cmp.Equal(second.Token.Grants, first.Token.Grants) || second.Token.ExpiresAt != first.Token.ExpiresAt || second.Token.Maker != first.Token.ID {
		t.Errorf("it is %+v, and was made with %+v", second.Token, first.Token)
	}
	if err := admin.RevokeToken(t.Context(), first.Token.ID); err != nil {
		t.Fatal(err)
	}
	_, err = g.client(t, second.Secret, 0).Projects(t.Context(), client.List{})
	wantCode(t, err, errs.Unauthorized)
}

func TestTokenVisibilityAndRevocation(t *testing.T) {
	g := current(t, 1, nil)
	admin := g.client(t, adminSecret, 0)
	g.must(t, fsm.UserPut{Name: "vera", New: true, Grants: []fsm.Grant{in(fsm.Deployer, "shop")}, Invite: hashOf("i"), InviteUntil: fsm.Now() + 1_000_000},
		fsm.UserPassword{Name: "vera", Invite: hashOf("i"), Password: "hashed"},
		fsm.SessionBegin{Password: "hashed", Token: fsm.Token{ID: fsm.NewID(), Hash: hashOf("kt_session"), User: "vera", ExpiresAt: fsm.Now() + 1_000_000}})
	vera := g.client(t, "kt_session", 0)
	own, err := vera.CreateToken(t.Context(), api.TokenCreate{Name: "veras"})
	if err != nil {
		t.Fatal(err)
	}
	if own.Token.User != "vera" || own.Token.Maker != "" || own.Token.ExpiresAt != 0 {
		t.Errorf("a person's token is %+v", own.Token)
	}
	boss := g.client(t, g.limited(t, "boss", in(fsm.Admin, "shop")), 0)
	g.limited(t, "ci", in(fsm.Deployer, "shop"))
	g.limited(t, "wide", in(fsm.Viewer))
	ids := map[string]string{}
	for name, tt := range map[string]struct {
		c    *client.Client
		want []string
	}{
		"an administrator":          {admin, []string{"admin", "boss", "ci", "veras", "wide"}},
		"a person":                  {vera, []string{"veras"}},
		"a project's administrator": {boss, []string{"boss", "ci"}},
	} {
		page, err := tt.c.Tokens(t.Context(), client.List{})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, tok := range page.Items {
			got = append(got, tok.Name)
			ids[tok.Name] = tok.ID
		}
		slices.Sort(got)
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s sees %v, want %v", name, got, tt.want)
		}
	}
	wantCode(t, vera.RevokeToken(t.Context(), ids["ci"]), errs.NotFound)
	wantCode(t, boss.RevokeToken(t.Context(), ids["veras"]), errs.NotFound)
	if err := boss.RevokeToken(t.Context(), ids["ci"]); err != nil {
		t.Error(err)
	}
	if err := vera.RevokeToken(t.Context(), ids["veras"]); err != nil {
		t.Error(err)
	}
}

// A personal token, even an administrator's, is valid only as long as its user. A token created with a role is for
// automation and outlives the user.
func TestRemovingAUserRevokesTheirAccess(t *testing.T) {
	testtier.Slow(t)
	g, root := withPeople(t, 1)
	add(t, root, "boss", in(fsm.Admin))
	add(t, root, "dora", in(fsm.Deployer, "shop"))
	create := func(secret string, in api.TokenCreate) api.TokenCreated {
		t.Helper()
		made, err := g.client(t, secret, 0).CreateToken(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}
		return made
	}
	good := func(secret string) bool {
		_, err := g.client(t, secret, 0).Me(t.Context())
		return err == nil
	}
	_, session := g.enter(t, "boss", 0)
	own, program := create(session.Secret, api.TokenCreate{Name: "laptop"}), create(session.Secret, api.TokenCreate{Name: "ci", Role: "admin"})
	if own.Token.User != "boss" || own.Token.Role != fsm.TokenLimited || program.Token.User != "" || program.Token.Role != fsm.TokenAdmin {
		t.Errorf("an administrator's own token is %+v, a program's %+v", own.Token, program.Token)
	}
	if err := root.RemoveUser(t.Context(), "boss"); err != nil {
		t.Fatal(err)
	}
	if good(own.Secret) || !good(program.Secret) {
		t.Errorf("after the administrator: own token %t, program's %t", good(own.Secret), good(program.Secret))
	}

	// Tokens created after kontiki login outlive kontiki logout, but keep any limit of the token that created them.
	_, session = g.enter(t, "dora", 0)
	login := create(session.Secret, api.TokenCreate{Name: "login", Hash: hex.EncodeToString(hashOf("kt_login"))})
	less := create(session.Secret, api.TokenCreate{Name: "less", Role: "viewer", Projects: []string{"shop"}, Hash: hex.EncodeToString(hashOf("kt_less"))})
	if login.Secret != "" || login.Token.User != "dora" || less.Token.User != "dora" || !cmp.Equal(less.Token.Grants, []fsm.Grant{in(fsm.Viewer, "shop")}) {
		t.Errorf("the command lines have %+v and %+v", login, less)
	}
	stays, ends := create("kt_login", api.TokenCreate{Name: "stays"}), create("kt_less", api.TokenCreate{Name: "ends"})
	for _, id := range []string{login.Token.ID, less.Token.ID} {
		if err := root.RevokeToken(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	if !good(stays.Secret) || good(ends.Secret) {
		t.Errorf("after the logout: %t, after a limited token: %t", good(stays.Secret), good(ends.Secret))
	}
}

// A deploy-only token can make the requests that `kontiki deploy` needs, and no others.
func TestATokenForDeployingOnly(t *testing.T) {
	g := current(t, 1, nil)
	made, err := g.client(t, adminSecret, 0).CreateToken(t.Context(), api.TokenCreate{Name: "ci", Role: "deployer", Projects: []string{"shop"}, Actions: []string{api.ActionDeploy}})
	if err != nil {
		t.Fatal(err)
	}
	c := g.client(t, made.Secret, 0)
	d := deploySite(t, c, "shop", "one")
	g.bring(t, d.ID)
	if _, err := c.Deployment(t.Context(), d.ID); err != nil {
		t.Error(err)
	}
	res := g.ask(t, http.MethodPost, "/api/projects/shop/rollback", "{}", "Authorization", "Bearer "+made.Secret)
	if body := read(t, res); res.StatusCode != http.StatusForbidden || !strings.Contains(body, "limited to the deploy scope") {
		t.Errorf("a rollback is answered with %d %s", res.StatusCode, body)
	}
}
