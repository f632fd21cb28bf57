package httpapi_test

import (
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// token creates a token with the caller's rights, or with the given grants.
func (x tenants) token(by *client.Client, name string, grants ...fsm.Grant) *client.Client {
	x.t.Helper()
	made, err := by.CreateToken(x.t.Context(), api.TokenCreate{Name: name, Grants: grants})
	if err != nil {
		x.t.Fatal(err)
	}
	return x.client(x.t, made.Secret, 0)
}

func (x tenants) addUser(by *client.Client, name string) error {
	_, err := by.AddUser(x.t.Context(), api.UserAdd{Name: name, Grants: []fsm.Grant{in(fsm.Viewer, "shop")}})
	return err
}

func TestATokenIsNeverRecordedAsAUser(t *testing.T) {
	testtier.Slow(t)
	forEachLevel(t, func(t *testing.T, x tenants) {
		deployer := in(fsm.Deployer, "shop")
		tokens := map[string]*client.Client{"ci": x.token(x.admin, "ci", deployer), "token:carl": x.token(x.admin, "carl", deployer)}
		for _, name := range []string{"ann", "Alex", "carl"} {
			if err := x.addUser(x.admin, name); err != nil {
				t.Fatal(err)
			}
		}
		tokens["token:a1ex"] = x.token(x.admin, "a1ex", deployer)
		for _, name := range []string{"ann", "future-user", "leader", "webhook", "n1"} {
			tokens["token:"+name] = x.token(x.shop, name)
		}
		for want, c := range tokens {
			d := deploySite(t, c, "shop", want)
			if _, err := c.ChangeEnv(t.Context(), "shop", api.EnvChange{Set: map[string]string{"A": want}}); err != nil {
				t.Fatal(err)
			}
			got := []string{d.Actor, x.State().Project("shop").EnvChanged["A"].By, x.Audit(1)[0].Actor}
			if !slices.Equal(got, []string{want, want, want}) {
				t.Errorf("deployment, variable and audit record are by %q, want %q", got, want)
			}
		}
		for who, want := range map[string]int{"ann": 0, "token:ann": 2} {
			if found, err := x.admin.Audit(t.Context(), client.AuditFilter{Who: who}); err != nil || len(found.Items) != want {
				t.Errorf("audit of %s: %+v, %v; want %d records", who, found.Items, err, want)
			}
		}
	})
}

func TestAUserCannotBeNamedLikeAnotherActor(t *testing.T) {
	x := newTenants(t, fsm.Level7)
	lead := x.client(t, x.limited(t, "lead", in(fsm.Admin, "shop")), 0)
	for _, name := range []string{"ann", "lan", "jos\u00e9", "jose", "вера", "ann2"} {
		if err := x.addUser(lead, name); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	for _, name := range []string{"Ann", "\u0430nn", "\uff41nn", "an\u200bn", "Ian", "1an", "jose\u0301", "ВЕРА", "admin", "Adrnin"} {
		refusedWith(t, name, x.addUser(lead, name), errs.Exists)
	}
	for _, name := range []string{"node:n1", "node\uff1an1", "token\ua789ci", "the\u00a0cluster", "\u200b"} {
		refusedWith(t, name, x.addUser(lead, name), errs.Invalid)
	}
	if err := x.addUser(x.admin, "admin"); err != nil {
		t.Errorf("a cluster administrator cannot reuse a token's name: %v", err)
	}
}
