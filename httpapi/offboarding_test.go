package httpapi_test

import (
	"bytes"
	"encoding/hex"
	"io"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/base/testtier"
)

func TestAnInvitationEndsWithItsCreatorsRights(t *testing.T) {
	g := current(t, 1, nil)
	root := g.client(t, adminSecret, 0)
	ann := g.client(t, g.limited(t, "ann", in(fsm.Admin, "shop")), 0)
	invited, err := ann.AddUser(t.Context(), api.UserAdd{Name: "bob", Grants: []fsm.Grant{in(fsm.Viewer, "shop")}})
	if err != nil {
		t.Fatal(err)
	}
	valid := func() bool { return g.State().UserByInvite(hashOf(keyOf(t, invited)), fsm.Now()) != nil }
	for i, role := range []fsm.Grant{in(fsm.Admin, "shop"), in(fsm.Admin), in(fsm.Admin, "shop")} {
		if _, err := root.SetUser(t.Context(), "bob", api.UserSet{Grants: []fsm.Grant{role}}); err != nil || valid() != (i == 0) {
			t.Errorf("after change %d, to the role %+v, the link is valid: %t, %v", i+1, role, valid(), err)
		}
	}
	if invited, err = ann.InviteUser(t.Context(), "bob"); err != nil || !valid() {
		t.Fatalf("a new link is not valid: %v", err)
	}
	g.must(t, fsm.TokenRevoke{ID: g.State().User("bob").InvitedBy.Token})
	wantCode(t, root.SetPassword(t.Context(), api.PasswordSet{Name: "bob", Key: keyOf(t, invited), Password: herPassword}), errs.Unauthorized)
}

func TestAnInvitationEndsWithAPersonalTokenButNotWithALogin(t *testing.T) {
	admin := []fsm.Grant{in(fsm.Admin, "shop")}
	for name, grants := range map[string][]fsm.Grant{"login": nil, "personal": admin} {
		g, id := current(t, 1, nil), fsm.NewID()
		g.must(t, fsm.UserPut{Name: "ann", New: true, Grants: admin},
			fsm.TokenCreate{Token: fsm.Token{ID: id, Name: name, Hash: hashOf("kt_ann"), Role: fsm.TokenLimited, User: "ann", Grants: grants}})
		invited, err := g.client(t, "kt_ann", 0).AddUser(t.Context(), api.UserAdd{Name: "bob", Grants: admin})
		if err != nil {
			t.Fatal(err)
		}
		valid := func() bool { return g.State().UserByInvite(hashOf(keyOf(t, invited)), fsm.Now()) != nil }
		before := valid()
		if g.must(t, fsm.TokenRevoke{ID: id}); !before || valid() != (name == "login") {
			t.Errorf("%s: the link was valid: %t, and is: %t", name, before, valid())
		}
	}
}

func TestAJoinTokenEndsWithItsCreator(t *testing.T) {
	g := current(t, 1, nil)
	g.must(t, fsm.UserPut{Name: "ann", New: true, Grants: []fsm.Grant{in(fsm.Admin)}},
		fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: "laptop", Hash: hashOf("kt_ann"), Role: fsm.TokenLimited, User: "ann"}})
	for range 2 {
		if _, err := g.client(t, "kt_ann", 0).CreateJoinToken(t.Context(), 3_600_000); err != nil {
			t.Fatal(err)
		}
	}
	tokens := slices.Collect(g.State().JoinTokens())
	g.must(t, fsm.NodeJoin{TokenID: tokens[len(tokens)-1].ID, Node: fsm.Node{ID: "n8", ClusterAddr: "127.0.0.1:8"}}, fsm.UserRemove{Name: "ann"})
	tokens = slices.DeleteFunc(slices.Collect(g.State().JoinTokens()), func(j *fsm.JoinToken) bool { return j.UsedBy != "" })
	wantCode(t, g.Try(fsm.NodeJoin{TokenID: tokens[0].ID, Node: fsm.Node{ID: "n9", ClusterAddr: "127.0.0.1:9"}}), errs.JoinToken)
}

func TestEndedSecretsDoNotReturnWithTheirCreator(t *testing.T) {
	admin, viewer := []fsm.Grant{in(fsm.Admin)}, []fsm.Grant{in(fsm.Viewer)}
	for name, commands := range map[string][]fsm.Body{
		"unchanged": {fsm.UserPut{Name: "ann", Grants: admin}},
		"same name": {fsm.UserRemove{Name: "ann"}, fsm.UserPut{Name: "ann", New: true, Grants: admin}},
		"same role": {fsm.UserPut{Name: "ann", Grants: viewer}, fsm.UserPut{Name: "ann", Grants: admin}},
	} {
		g := current(t, 1, nil)
		by, until := &fsm.Issuer{User: "ann"}, fsm.Now()+3_600_000
		token := fsm.JoinTokenCreate{ID: hex.EncodeToString(hashOf("join")), ExpiresAt: until, Issuer: by}
		g.must(t, fsm.UserPut{Name: "ann", New: true, Grants: admin}, token,
			fsm.UserPut{Name: "bob", New: true, Grants: admin, Invite: hashOf("key"), InviteUntil: until, InvitedBy: by})
		g.must(t, commands...)
		err := g.Try(fsm.NodeJoin{TokenID: token.ID, Node: fsm.Node{ID: "n9", ClusterAddr: "127.0.0.1:9"}})
		if invited := g.State().UserByInvite(hashOf("key"), g.State().LogTime) != nil; invited != (name == "unchanged") || invited != (err == nil) {
			t.Errorf("%s: the invitation is valid: %t, and a join returns %v", name, invited, err)
		}
	}
}

func TestAnUploadEndsWithItsToken(t *testing.T) {
	testtier.Slow(t)
	g := current(t, 1, nil)
	token, err := g.client(t, adminSecret, 0).CreateToken(t.Context(), api.TokenCreate{Name: "ci", Role: "deployer"})
	if err != nil {
		t.Fatal(err)
	}
	sent, tick := 0, time.Tick(20*time.Millisecond)
	slow := iofunc.Reader(func(b []byte) (int, error) {
		switch <-tick; {
		case sent == 10:
			g.must(t, fsm.TokenRevoke{ID: token.Token.ID})
		case sent == 1000:
			return 0, io.EOF
		}
		sent++
		return min(len(b), 100), nil
	})
	_, err = g.client(t, token.Secret, 0).DeployStream(t.Context(), "shop", api.Deploy{Create: true}, io.MultiReader(bytes.NewReader(archive("")), slow))
	if err == nil || g.State().Project("shop") != nil {
		t.Errorf("the upload was accepted: %v", err)
	}
}
