package httpapi_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/httpapi/internal/volumes"
)

func TestProjectRightsDoNotReachADeletedNamesake(t *testing.T) {
	g, ctx := current(t, 1, nil), t.Context()
	admin := g.client(t, adminSecret, 0)
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	g.must(t, fsm.TrashAdd{Project: "shop", Name: "old", Node: "n1", Index: 1 << 40, Reason: "test"})
	g.must(t, fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{"KEY": {Key: "k1", Box: []byte("sealed")}}})
	g.must(t, fsm.ProjectDelete{Name: "shop"})
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	g.must(t, fsm.TrashAdd{Project: "shop", Name: "own", Node: "n1", Index: 1 << 40, Reason: "test"})
	token, err := admin.CreateToken(ctx, api.TokenCreate{Name: "operator", Role: "operator", Projects: []string{"shop"}})
	if err != nil {
		t.Fatal(err)
	}
	operator := g.client(t, token.Secret, 0)

	for c, want := range map[*client.Client]bool{admin: false, operator: true} {
		if plan, err := c.PlanVolumeDelete(ctx, "shop", "", ""); err != nil || plan.Limited != want {
			t.Errorf("the plan for a deletion is %+v, want limited %t: %v", plan, want, err)
		}
	}
	all, err := admin.Trash(ctx, "")
	if err != nil || all.Limited || len(all.Items) != 2 || !all.Items[0].ProjectDeleted || all.Items[1].ProjectDeleted || !slices.Equal(all.Items[0].Variables, []string{"KEY"}) {
		t.Fatalf("an admin sees %+v: %v", all, err)
	}
	old, own := all.Items[0].ID, all.Items[1].ID
	if seen, err := operator.Trash(ctx, "shop"); err != nil || !seen.Limited || len(seen.Items) != 1 || seen.Items[0].ID != own {
		t.Errorf("the project's operator sees %+v: %v", seen, err)
	}
	_, err = operator.RestoreTrash(ctx, "shop", api.TrashRestore{IDs: []string{own, old}})
	wantCode(t, err, errs.NotFound)
	_, err = operator.PurgeTrash(ctx, "shop", old)
	wantCode(t, err, errs.NotFound)
	_, err = operator.ExportTrash(ctx, "shop", old, io.Discard)
	wantCode(t, err, errs.NotFound)

	if _, err := operator.RestoreTrash(ctx, "shop", api.TrashRestore{IDs: []string{own}}); err != nil || len(g.State().Project("shop").Env) > 0 {
		t.Errorf("the project's operator restores the variables %v: %v", g.State().Project("shop").Env, err)
	}
	if volumes, err := admin.RestoreTrash(ctx, "shop", api.TrashRestore{IDs: []string{old}}); err != nil || len(volumes.Items) != 2 {
		t.Errorf("after both restores, the project has %+v: %v", volumes, err)
	}
}

// prunedVolumes is a cluster in which only the volumes named "pruned" are gone, and those named "away" are unreachable.
type prunedVolumes struct{ volumes.VolumeReader }

func (prunedVolumes) Size(_ context.Context, _, name, _ string, _ uint64) (int64, error) {
	switch name {
	case "pruned":
		return 0, errs.New(errs.NotFound, "no such volume")
	case "away":
		return 0, context.DeadlineExceeded
	}
	return 1, nil
}

func TestATrashEntryWithoutDataIsNotRestored(t *testing.T) {
	g, ctx := current(t, 1, func(d *httpapi.Deps) { d.VolumeReader = prunedVolumes{} }), t.Context()
	admin := g.client(t, adminSecret, 0)
	var ids []string
	for _, name := range []string{"intact", "away", "pruned"} {
		g.must(t, fsm.TrashAdd{Project: "shop", Name: name, Node: "n1", Reason: "test"})
		ids = append(ids, g.State().TrashEntryOf("shop", name, "n1", 0).ID)
	}
	_, err := admin.RestoreTrash(ctx, "shop", api.TrashRestore{IDs: ids})
	wantCode(t, err, errs.Conflict)
	if left := g.State().Trash(); len(left) != len(ids) {
		t.Errorf("the refused restore left the entries %+v", left)
	}
	if volumes, err := admin.RestoreTrash(ctx, "shop", api.TrashRestore{IDs: ids[:2]}); err != nil || len(volumes.Items) != 2 {
		t.Errorf("the other entries are restored as %+v: %v", volumes, err)
	}
}

func TestATrashRestoreComparesTheValuesOfVariables(t *testing.T) {
	g, ctx := current(t, 1, nil), t.Context()
	admin := g.client(t, adminSecret, 0)
	set := func(password string) {
		if _, err := admin.ChangeEnv(ctx, "shop", api.EnvChange{Set: map[string]string{"USER": "app", "PASSWORD": password}}); err != nil {
			t.Fatal(err)
		}
	}
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	set("first")
	for name, sealed := range g.State().Project("shop").Env { // as before a rotation
		g.must(t, fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{name: {Key: "key-0", Box: sealed.Box}}})
	}
	g.must(t, fsm.TrashAdd{Project: "shop", Name: "data", Node: "n1", Index: 1 << 40, Reason: "test"}, fsm.ProjectDelete{Name: "shop"}, fsm.ProjectCreate{Name: "shop"})
	restore := api.TrashRestore{IDs: []string{g.State().Trash()[0].ID}}
	set("second")
	if _, err := admin.RestoreTrash(ctx, "shop", restore); err == nil || !strings.Contains(err.Error(), "new values for PASSWORD, but") {
		t.Errorf("with another password: %v", err)
	}
	set("first")
	if _, err := admin.RestoreTrash(ctx, "shop", restore); err != nil {
		t.Errorf("with the same values: %v", err)
	}
}

func TestAPlanWarnsOfANewVolumeWhoseDataIsInTheTrash(t *testing.T) {
	g, ctx := current(t, 1, nil), t.Context()
	admin := g.client(t, adminSecret, 0)
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	g.must(t, fsm.TrashAdd{Project: "shop", Name: "data", Node: "n1", Index: 1 << 40, Reason: "test"}, fsm.ProjectDelete{Name: "shop"})
	data := fsm.Volume{Name: "data", Path: "/data"}
	single := api.PlanRequest{Create: true, Spec: api.Spec{Volumes: []fsm.Volume{data}}}
	compose := api.PlanRequest{Create: true, Services: []string{"db", "web"}, VolumeUses: []fsm.VolumeUse{{Volume: data, Service: "db"}, {Volume: data, Service: "web"}}}
	hint := "first run: kontiki volume trash restore " + g.State().Trash()[0].ID
	expect := func(who string, c *client.Client, want bool) {
		t.Helper()
		for _, in := range []api.PlanRequest{single, compose} {
			plan, err := c.PlanDeploy(ctx, "shop", in)
			if warns := slices.ContainsFunc(plan.Changes, func(c api.PlanChange) bool { return c.Warning && strings.HasSuffix(c.Message, hint) }); err != nil || warns != want {
				t.Errorf("the plan of %s is %+v, want a warning: %t; %v", who, plan.Changes, want, err)
			}
		}
	}
	expect("a deleted project", admin, true)
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	token, err := admin.CreateToken(ctx, api.TokenCreate{Name: "ci", Role: "operator", Projects: []string{"shop"}})
	if err != nil {
		t.Fatal(err)
	}
	expect("the project's operator", g.client(t, token.Secret, 0), false)
	g.must(t, fsm.TrashRestore{Project: "shop", IDs: []string{g.State().Trash()[0].ID}})
	expect("a restored project", admin, false)
}

func TestARestoredValueIsNotReplacedBeforeItIsApplied(t *testing.T) {
	g, ctx := current(t, 1, nil), t.Context()
	admin := g.client(t, adminSecret, 0)
	change := func(in api.EnvChange) error {
		_, err := admin.ChangeEnv(ctx, "shop", in)
		return err
	}
	deploy := func(env map[string]string) error {
		_, err := admin.DeploySource(ctx, "shop", api.Deploy{Image: &fsm.Image{Reference: "registry.example.org/app:1"}, Spec: api.Spec{Env: env}})
		return err
	}
	right, wrong := map[string]string{"KEY": "right"}, map[string]string{"KEY": "wrong"}
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	if err := change(api.EnvChange{Set: right}); err != nil {
		t.Fatal(err)
	}
	g.must(t, fsm.TrashAdd{Project: "shop", Name: "data", Node: "n1", Index: 1 << 40, Reason: "test"}, fsm.ProjectDelete{Name: "shop"})
	g.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	g.must(t, fsm.TrashRestore{Project: "shop", IDs: []string{g.State().Trash()[0].ID}})
	for name, err := range map[string]error{"env set": change(api.EnvChange{Set: wrong}), "deploy": deploy(wrong)} {
		if errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "other values for KEY") {
			t.Errorf("%s with another value returns %v", name, err)
		}
	}
	if err := errors.Join(change(api.EnvChange{Set: right}), deploy(right), change(api.EnvChange{Unset: []string{"KEY"}}), change(api.EnvChange{Set: wrong})); err != nil {
		t.Errorf("with the same value, or after discarding it: %v", err)
	}
}
