package httpapi_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestPromotionPrefersTheTargetsCredential(t *testing.T) {
	const registry, other = "registry.example.org", "other.example.org"
	for name, tt := range map[string]struct {
		limit  []string // the projects of staging's credential
		server string   // the registry of the target's image and credential
		want   string   // "" if the promotion is refused
	}{
		"limited":                     {[]string{"staging"}, registry, "shop"},
		"unlimited":                   {nil, registry, "shop"},
		"limited, another registry":   {[]string{"staging"}, other, ""},
		"unlimited, another registry": {nil, other, "staging"},
	} {
		t.Run(name, func(t *testing.T) {
			g := current(t, 1, nil)
			deploy := func(project, server string, limit []string) string {
				id := fsm.NewID()
				g.must(t, fsm.CredentialSet{Name: project, Type: fsm.CredentialRegistry, Server: server, Projects: limit, Secret: fsm.Sealed{Key: "key-1", Box: []byte("box:x")}},
					fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
						Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: server + "/shop:1", Credential: project}}})
				g.Run(t, id, "n1", nil)
				return id
			}
			from := deploy("staging", registry, tt.limit)
			deploy("shop", tt.server, nil)
			c, promotion := g.client(t, adminSecret, 0), api.Promotion{From: "staging"}
			plan, err := c.PlanPromotion(t.Context(), "shop", promotion)
			if tt.want == "" {
				if errs.CodeOf(err) != errs.Policy || !strings.HasSuffix(errs.From(err).Hint, "kontiki credential allow staging --project staging --project shop") {
					t.Errorf("the error is %+v", errs.From(err))
				}
				return
			}
			warns := slices.ContainsFunc(plan.Changes, func(c api.PlanChange) bool { return c.Warning && strings.Contains(c.Message, "shop has no credential") })
			if err != nil || warns != (tt.want == "staging") {
				t.Fatalf("the plan has %+v: %v", plan.Changes, err)
			}
			if _, err := c.Promote(t.Context(), "shop", promotion); err != nil {
				t.Fatal(err)
			}
			if got := slices.Collect(g.State().DeploymentsOf("shop", 0))[0].Source.Image.Credential; got != tt.want {
				t.Errorf("the credential is %q, want %q", got, tt.want)
			}
			if got := g.State().Deployment(from).Source.Image.Credential; got != "staging" {
				t.Errorf("staging's credential changed to %q", got)
			}
		})
	}
}

func TestAPromotionSaysThatANewProjectGetsNoAccessRules(t *testing.T) {
	g, id, spec := current(t, 1, nil), fsm.NewID(), fsm.DefaultSpec()
	spec.Edge.Access.Networks = []string{"10.0.0.0/8"}
	g.must(t, fsm.DeploymentCreate{ID: id, Project: "staging", Create: true, Spec: spec, Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "admin:1"}}})
	g.Run(t, id, "n1", nil)
	plan, err := g.client(t, adminSecret, 0).PlanPromotion(t.Context(), "shop", api.Promotion{From: "staging"})
	if err != nil || !slices.ContainsFunc(plan.Changes, func(c api.PlanChange) bool { return c.Warning && strings.Contains(c.Message, "shop will be public") }) {
		t.Errorf("the plan has %+v: %v", plan.Changes, err)
	}
}
