package httpapi_test

import (
	"encoding/json"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestDatabasesRespectProjectRoles(t *testing.T) {
	g, ctx := current(t, 1, nil), t.Context()
	viewer := g.client(t, g.limited(t, "viewer", in(fsm.Viewer, "shop")), 0)
	deployer := g.client(t, g.limited(t, "deployer", in(fsm.Deployer, "shop")), 0)
	operator := g.client(t, g.limited(t, "operator", in(fsm.Operator, "shop")), 0)
	postgres := api.AddDatabase{Engine: fsm.EnginePostgres}

	plan, err := viewer.PlanAddDatabase(ctx, "shop", postgres)
	if err != nil || plan.Service != "db" || len(plan.Changes) != 2 || g.State().Project("shop") != nil {
		t.Fatalf("the plan is %+v: %v", plan, err)
	}
	_, err = viewer.AddDatabase(ctx, "shop", postgres)
	wantCode(t, err, errs.Forbidden)
	if _, err = deployer.AddDatabase(ctx, "other", postgres); err == nil || g.State().Project("other") != nil {
		t.Fatal("a token for one project added a database to another")
	}

	retried := client.WithKey(ctx, "add-once")
	created, err := deployer.AddDatabase(retried, "shop", postgres)
	if err != nil || created.Deployment.Operation != fsm.OperationAddDatabase {
		t.Fatalf("%+v: %v", created, err)
	}
	if again, err := deployer.AddDatabase(retried, "shop", postgres); err != nil || again.Deployment.ID != created.Deployment.ID || again.Service != "db" {
		t.Fatalf("a retry returns %+v: %v", again, err)
	}
	g.Run(t, created.Deployment.ID, "n1", nil)
	if db := g.State().AttachedDatabases("shop")[0]; db.ClusterWide {
		t.Error("the database may use the images of other projects")
	}
	if created, err = deployer.AddDatabase(ctx, "shop", api.AddDatabase{Engine: fsm.EngineRedis}); err != nil {
		t.Fatal(err)
	}
	g.Run(t, created.Deployment.ID, "n1", nil)
	g.spread()

	list, err := viewer.Databases(ctx, "")
	if err != nil || len(list.Items) != 2 || list.Items[0].Variable != "DATABASE_URL" || list.Items[0].Mode != fsm.PostgresArchived || !list.Items[1].Attached {
		t.Fatalf("the databases are %+v: %v", list, err)
	}
	if text, _ := json.Marshal([]any{created, list}); strings.Contains(string(text), "redis://") || strings.Contains(string(text), "requirepass") {
		t.Errorf("a response has a password: %s", text)
	}
	if same, err := deployer.UpdateDatabase(ctx, "shop", "db", api.UpdateDatabase{Replicated: new(false)}); err != nil || !same.Unchanged {
		t.Errorf("an update that changes nothing returns %+v: %v", same, err)
	}
	_, err = deployer.UpdateDatabase(ctx, "shop", "redis", api.UpdateDatabase{Replicated: new(true)})
	wantCode(t, err, errs.Invalid)
	_, err = viewer.UpdateDatabase(ctx, "shop", "db", api.UpdateDatabase{RotatePasswords: true})
	wantCode(t, err, errs.Forbidden)
	if created, err = deployer.UpdateDatabase(ctx, "shop", "redis", api.UpdateDatabase{RotatePasswords: true}); err != nil {
		t.Fatal(err)
	}
	if text, _ := json.Marshal(created); strings.Contains(string(text), "requirepass") || !g.Run(t, created.Deployment.ID, "n1", nil).Live() {
		t.Errorf("the rotation has failed, or its response has a password: %s", text)
	}
	g.spread()
	_, err = deployer.RemoveDatabase(ctx, "shop", "redis")
	wantCode(t, err, errs.Forbidden)
	_, err = operator.RemoveDatabase(ctx, "shop", "")
	wantCode(t, err, errs.Invalid)
	if created, err = operator.RemoveDatabase(ctx, "shop", "redis"); err != nil {
		t.Fatal(err)
	}
	g.Run(t, created.Deployment.ID, "n1", nil)
	g.spread()
	_, err = operator.RemoveDatabase(ctx, "shop", "")
	wantCode(t, err, errs.Conflict) // it is the project's only service
}

func TestReusedVolumeGetsTheImageThatWroteIt(t *testing.T) {
	for image, want := range map[string]string{"postgres:18-alpine": "postgres:18-alpine", "postgres:17": "postgres:17@sha256:"} {
		g, ctx := current(t, 1, nil), t.Context()
		c := g.client(t, g.limited(t, "deployer", in(fsm.Deployer, "shop")), 0)
		add := func(in api.AddDatabase) string {
			t.Helper()
			created, err := c.AddDatabase(ctx, "shop", in)
			if err != nil {
				t.Fatal(err)
			}
			g.Run(t, created.Deployment.ID, "n1", nil)
			g.spread()
			return g.State().AttachedDatabases("shop")[0].Source.Image.Reference
		}
		add(api.AddDatabase{Engine: fsm.EnginePostgres, Image: image})
		g.Must(t, fsm.ProjectDelete{Name: "shop"})
		g.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{g.State().Trash()[0].ID}})
		g.spread()
		c = g.client(t, g.limited(t, "next", in(fsm.Deployer, "shop")), 0)
		if got := add(api.AddDatabase{Engine: fsm.EnginePostgres, ReuseVolume: true}); !strings.Contains(got, want) {
			t.Errorf("the data of %s is opened with %s", image, got)
		}
	}
}

func TestARotationIsRefusedWhileAServiceHasACopyOfThePassword(t *testing.T) {
	g, ctx := current(t, 1, nil), t.Context()
	c := g.client(t, adminSecret, 0)
	created, err := c.AddDatabase(ctx, "shop", api.AddDatabase{Engine: fsm.EnginePostgres})
	if err != nil {
		t.Fatal(err)
	}
	g.Run(t, created.Deployment.ID, "n1", nil)
	spec := fsm.DefaultSpec()
	var secrets replica
	url, err := secrets.OpenSecret(ctx, "env/DATABASE_URL", g.State().AttachedDatabases("shop")[0].Spec.Env["DATABASE_URL"])
	if err != nil {
		t.Fatal(err)
	}
	spec.Env = map[string]fsm.Sealed{"DSN": {Key: "key-1", Box: append([]byte("box:"), scramble("env/DSN", []byte(url+"&pool=5"))...)}}
	spec.Jobs = []fsm.JobSpec{{Name: "report", Command: []string{"report"}}}
	id := fsm.NewID()
	g.must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Spec: spec, Nodes: []string{"n1"}, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "shop:1"}}})
	g.Run(t, id, "n1", nil)
	g.spread()
	rotate := api.UpdateDatabase{RotatePasswords: true}
	if _, err = c.UpdateDatabase(ctx, "shop", "", rotate); errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "DSN of web, report") {
		t.Fatalf("got %v", err)
	}
	g.must(t, fsm.ProjectStop{Project: "shop", Services: []string{"web", "report"}})
	if created, err = c.UpdateDatabase(ctx, "shop", "", rotate); err != nil {
		t.Fatal(err)
	}
	g.Run(t, created.Deployment.ID, "n1", nil)
	id = fsm.NewID()
	g.must(t, fsm.ProjectStart{ID: id, Project: "shop", Services: []string{"web"}})
	g.Run(t, id, "n1", nil)
	g.spread()
	if _, err = c.UpdateDatabase(ctx, "shop", "", rotate); errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "DSN of web") {
		t.Errorf("with a copy of an earlier password: %v", err)
	}
}

func TestADeployTokenCannotCancelAChangeOfADatabase(t *testing.T) {
	g, ctx := current(t, 1, nil), t.Context()
	g.must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: "ci", Hash: hashOf("kt_ci"), Role: fsm.TokenLimited,
		Grants: []fsm.Grant{in(fsm.Deployer, "shop")}, Actions: []string{api.ActionDeploy}}})
	deployer := g.client(t, g.limited(t, "deployer", in(fsm.Deployer, "shop")), 0)
	created, err := deployer.AddDatabase(ctx, "shop", api.AddDatabase{Engine: fsm.EngineRedis})
	if err != nil {
		t.Fatal(err)
	}
	g.must(t, fsm.DeploymentStart{ID: created.Deployment.ID, Builder: "n1", Targets: []string{"n1"}})
	service := g.State().Workload(g.State().Deployment(created.Deployment.ID), "redis")
	for _, id := range []string{created.Deployment.ID, service.ID} {
		_, err = g.client(t, "kt_ci", 0).Cancel(ctx, id)
		wantCode(t, err, errs.Forbidden)
	}
	if _, err := deployer.Cancel(ctx, created.Deployment.ID); err != nil {
		t.Error(err)
	}
}
