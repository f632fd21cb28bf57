package fsm

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
)

func TestRoleDenialsAreAudited(t *testing.T) {
	m := atLevel(t, Level6)
	cmd := m.stamp(AccessRefused{Route: "POST /api/projects/:project/rollback", Project: "shop", Role: "deployer"})
	cmd.Actor, cmd.Caller = "vera", &Caller{Token: "session", Address: "203.0.113.7", Request: "r-1"}
	if r := m.send(cmd)[0]; errs.CodeOf(r.Err) != errs.Forbidden {
		t.Errorf("the answer is %v", r.Err)
	}
	got := m.f.Audit(1)[0]
	want := Audit{Index: got.Index, At: got.At, Actor: "vera", Action: "access.refused", Object: "POST /api/projects/:project/rollback shop", Refused: "forbidden", Project: "shop", Caller: *cmd.Caller}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestTheAuditNamesTheProject(t *testing.T) {
	early := three(t)
	early.ok(ProjectCreate{Name: "shop"})
	if got := early.f.Audit(1)[0].Project; got != "" {
		t.Errorf("below level 6 the record names %q", got)
	}
	m := atLevel(t, Level6)
	d := m.create(1, "shop")
	m.ok(ProjectUpdate{Name: "shop", Domains: &[]string{"shop.example.org"}})
	for _, tt := range []struct {
		body Body
		want string
	}{
		{ProjectUpdate{Name: "shop", Metadata: map[string]string{"a": "b"}}, "shop"},
		{DeploymentCancel{ID: d}, "shop"},
		{CertificateRemove{Name: "shop.example.org"}, "shop"}, // rejected, because it does not exist
		{ProjectDelete{Name: "shop"}, "shop"},
		{NodeDrain{ID: "n1"}, ""},
	} {
		m.send(m.stamp(tt.body))
		if got := m.f.Audit(1)[0]; got.Action != tt.body.Kind() || got.Project != tt.want {
			t.Errorf("%s names %q, want %q", got.Action, got.Project, tt.want)
		}
	}
}

func TestTheAuditNamesAPreviewsProject(t *testing.T) {
	m := atLevel(t, Level9)
	for _, b := range []Body{PullRequestUpdate{Project: "shop"}, PreviewDeploy{Project: "shop"}, PreviewRemove{Project: "shop"}} {
		m.send(m.stamp(b))
		if got := m.f.Audit(1)[0]; got.Action != b.Kind() || got.Project != "shop" {
			t.Errorf("%s names %q", got.Action, got.Project)
		}
	}
}

// Revoking a token also revokes everything created with it, transitively.
func TestRevokingATokenRevokesDerivedTokens(t *testing.T) {
	m := atLevel(t, Level6)
	limited := func(id, maker string) TokenCreate {
		return TokenCreate{Token: Token{ID: id, Name: id, Hash: hashed(id), Role: TokenLimited, Grants: []Grant{{Role: Deployer, Projects: []string{"shop"}}}, Maker: maker}}
	}
	m.ok(limited("first", ""))
	m.ok(limited("second", "first"))
	m.ok(limited("third", "second"))
	m.ok(limited("other", ""))
	m.ok(TokenRevoke{ID: "first"})
	for id, ended := range map[string]bool{"first": true, "second": true, "third": true, "other": false} {
		if tok := m.state().TokenByHash(hashed(id)); (tok.RevokedAt != 0) != ended {
			t.Errorf("%s has ended: %t", id, !ended)
		}
	}
	m.refuse(errs.Unauthorized, limited("late", "first"))
}
