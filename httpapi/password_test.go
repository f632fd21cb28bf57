package httpapi_test

import (
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/auth"
	"kontiki/internal/base/testtier"
)

func TestAGuessablePasswordCannotBeSetButStillSignsIn(t *testing.T) {
	testtier.Slow(t)
	g, admin := withPeople(t, 1)
	const weak = "password1234"
	invited, err := admin.AddUser(t.Context(), api.UserAdd{Name: "ann", Grants: []fsm.Grant{in(fsm.Viewer)}})
	if err != nil {
		t.Fatal(err)
	}
	key := keyOf(t, invited)
	refusedWith(t, "with an invitation", admin.SetPassword(t.Context(), api.PasswordSet{Name: "ann", Key: key, Password: weak}), errs.Invalid)

	hash, err := auth.NewChecker().Hash(t.Context(), "test", weak)
	if err != nil {
		t.Fatal(err)
	}
	g.must(t, fsm.UserPassword{Name: "ann", Invite: hashOf(key), Password: hash}) // as an earlier version did
	if _, err := admin.SignIn(t.Context(), api.SignIn{Name: "ann", Password: weak}); err != nil {
		t.Errorf("signing in with the existing password: %v", err)
	}
	refusedWith(t, "as a change", admin.SetPassword(t.Context(), api.PasswordSet{Name: "ann", Old: weak, Password: "Kontiki2026!"}), errs.Invalid)
}
