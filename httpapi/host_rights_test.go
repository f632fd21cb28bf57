package httpapi_test

import (
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestOnlyAdministratorsChangeHostRights(t *testing.T) {
	g := current(t, 1, nil)
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	admin, ctx := g.client(t, adminSecret, 0), t.Context()
	if p, err := admin.GrantHostRight(ctx, "shop", "docker-socket"); err != nil || !slices.Equal(p.HostRights, []string{"docker-socket"}) {
		t.Fatalf("granted %v: %v", p.HostRights, err)
	}
	for _, in := range []api.TokenCreate{{Name: "project", Role: "operator", Projects: []string{"shop"}}, {Name: "cluster", Role: "operator"}} {
		token, err := admin.CreateToken(ctx, in)
		if err != nil {
			t.Fatal(err)
		}
		operator := g.client(t, token.Secret, 0)
		_, err = operator.GrantHostRight(ctx, "shop", "privileged")
		wantCode(t, err, errs.Forbidden)
		_, err = operator.RevokeHostRight(ctx, "shop", "docker-socket")
		wantCode(t, err, errs.Forbidden)
	}
	_, err := admin.GrantHostRight(ctx, "shop", "everything")
	wantCode(t, err, errs.Invalid)
	if p, err := admin.RevokeHostRight(ctx, "shop", "docker-socket"); err != nil || len(p.HostRights) > 0 {
		t.Errorf("left %v: %v", p.HostRights, err)
	}
}

func TestProjectTokenGainsNoHostRightFromRuntimeOptions(t *testing.T) {
	g := current(t, 1, nil)
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	token, err := g.client(t, adminSecret, 0).CreateToken(t.Context(), api.TokenCreate{Name: "project", Role: "operator", Projects: []string{"shop"}})
	if err != nil {
		t.Fatal(err)
	}
	d, err := g.client(t, token.Secret, 0).DeploySource(t.Context(), "shop",
		api.Deploy{Image: &fsm.Image{Reference: "nginx"}, Spec: api.Spec{Runtime: &api.RuntimeSpec{Privileged: new(true)}}})
	if err != nil {
		t.Fatal(err)
	}
	g.must(t, fsm.DeploymentStart{ID: d.ID, Builder: "n1", Targets: []string{"n1"}})
	g.must(t, fsm.StepReport{Deployment: d.ID, Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n1",
		Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: digestOf("image")}}})
	if f := g.State().Deployment(d.ID).Failure; f == nil || f.Code != errs.Policy {
		t.Errorf("the failure is %+v", f)
	}
}
