package fsm

import (
	"testing"

	"kontiki/errs"
)

func TestRolesIncludeThoseBefore(t *testing.T) {
	for i, r := range UserRoles {
		for j, needed := range UserRoles {
			if r.Covers(needed) != (i >= j) {
				t.Errorf("%s covers %s: %t", r, needed, r.Covers(needed))
			}
		}
		if UserRole("").Covers(r) || !r.Covers("") {
			t.Errorf("no role covers %s, or it does not cover none", r)
		}
	}
}

func TestTokenPermissions(t *testing.T) {
	m := atLevel(t, Level6)
	m.ok(UserPut{Name: "vera", New: true, Grants: []Grant{{Role: Viewer}, {Role: Operator, Projects: []string{"shop", "docs", "shop"}}}})
	for _, tt := range []struct {
		name                  string
		token                 Token
		cluster, shop, others UserRole
	}{
		{"without limits", Token{Role: TokenAdmin}, Admin, Admin, Admin},
		{"with a role", Token{Role: TokenLimited, Grants: []Grant{{Role: Deployer}}}, Deployer, Deployer, Deployer},
		{"for a project", Token{Role: TokenLimited, Grants: []Grant{{Role: Admin, Projects: []string{"shop"}}}}, "", Admin, ""},
		{"of a person", Token{Role: TokenLimited, User: "vera"}, Viewer, Operator, Viewer},
		{"of a person, for a project", Token{Role: TokenLimited, User: "vera", Grants: []Grant{{Role: Deployer, Projects: []string{"shop"}}}}, "", Deployer, ""},
		{"of a person, with more than he has", Token{Role: TokenLimited, User: "vera", Grants: []Grant{{Role: Admin}}}, Viewer, Operator, Viewer},
		{"with nothing", Token{Role: TokenLimited}, "", "", ""},
	} {
		r, err := m.state().RightsOf(&tt.token, 1)
		if err != nil || r.Role("") != tt.cluster || r.Role("shop") != tt.shop || r.Role("blog") != tt.others {
			t.Errorf("a token %s has the roles %q, %q and %q: %v", tt.name, r.Role(""), r.Role("shop"), r.Role("blog"), err)
		}
	}
	for name, tok := range map[string]Token{"revoked": {Role: TokenAdmin, RevokedAt: 1}, "expired": {Role: TokenLimited, Grants: []Grant{{Role: Viewer}}, ExpiresAt: 5},
		"of nobody": {Role: TokenLimited, User: "gone"}} {
		if _, err := m.state().RightsOf(&tok, 5); errs.CodeOf(err) != errs.Unauthorized {
			t.Errorf("a token that is %s gives %v", name, err)
		}
	}
}

func TestATokenOfALaterVersionIsRefused(t *testing.T) {
	if _, err := atLevel(t, Level6).state().RightsOf(&Token{Role: "emperor"}, 5); errs.CodeOf(err) != errs.Forbidden {
		t.Errorf("it gives %v", err)
	}
}

func TestCallersCannotGrantMoreThanTheyHave(t *testing.T) {
	m := atLevel(t, Level6)
	tok := Token{Role: TokenLimited, Grants: []Grant{{Role: Deployer}, {Role: Admin, Projects: []string{"shop"}}}}
	r, err := m.state().RightsOf(&tok, 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		grant Grant
		may   bool
	}{{Grant{Role: Deployer}, true}, {Grant{Role: Operator}, false}, {Grant{Role: Admin, Projects: []string{"shop"}}, true}, {Grant{Role: Admin, Projects: []string{"docs", "shop"}}, false}} {
		if r.Covers([]Grant{tt.grant}) != tt.may {
			t.Errorf("%+v may be given: %t", tt.grant, !tt.may)
		}
	}
}
