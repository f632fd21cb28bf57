package httpapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// changeMessages returns the messages of a plan's changes, with "! " before warnings.
func changeMessages(plan api.Plan) (out []string) {
	for _, c := range plan.Changes {
		out = append(out, map[bool]string{true: "! "}[c.Warning]+c.Message)
	}
	return out
}

func TestServicesAreUpdatedAsPlanned(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level8})
	c, ctx, live := g.client(t, adminSecret, 0), t.Context(), g.deployShop(t, "1", "db1")
	update := api.UpdateServices{From: live, Services: []fsm.ServiceUpdate{{Name: "web", Replicas: pointer(fsm.Replicas(3))}, {Name: "db", Volumes: []fsm.Volume{}}}}
	before := g.length()
	plan, err := c.PlanUpdateServices(ctx, "shop", update)
	if diff := cmp.Diff([]string{
		"! service db: unmount volume data from /data: its data stays on the node",
		"replace the containers of service db without downtime",
		"! the next push, deployment or `kontiki env apply` resets volumes of service db to the value in the compose file; update the file to keep this change",
		"scale service web from 2 replicas to 3 replicas",
		"! the next push, deployment or `kontiki env apply` resets replicas of service web to the value in the compose file; update the file to keep this change",
	}, changeMessages(plan)); diff != "" || err != nil || g.length() != before {
		t.Fatalf("%s%v; %d new log entries", diff, err, g.length()-before)
	}
	d, err := c.UpdateServices(client.WithKey(ctx, "k"), "shop", update)
	if err != nil || d.Operation != fsm.OperationUpdate || len(d.Warnings) != 3 {
		t.Fatalf("%+v, %v", d, err)
	}
	if again, err := c.UpdateServices(client.WithKey(ctx, "k"), "shop", update); err != nil || again.ID != d.ID {
		t.Errorf("the retry returned %s, %v", again.ID, err)
	}
	g.start(t, d.ID)
	g.FinishServices(t, d.ID)
	if _, err := c.Stop(ctx, "shop", "db"); err != nil {
		t.Fatal(err)
	}

	found, err := c.Replicas(ctx, "")
	var rows []string
	for _, r := range found.Items {
		rows = append(rows, fmt.Sprintf("%s.%d #%d %s", r.Service, r.Replica, r.Number, r.Health))
	}
	if want := []string{"db.1 #2 stopped", "web.1 #1 healthy", "web.2 #1 healthy", "web.3 #2 healthy"}; err != nil || !slices.Equal(rows, want) {
		t.Errorf("the replicas are %q, %v", rows, err)
	}
	stranger := g.client(t, g.limited(t, "stranger", in(fsm.Admin, "other")), 0)
	if found, err := stranger.Replicas(ctx, ""); err != nil || len(found.Items) > 0 {
		t.Errorf("another project's token sees %+v, %v", found.Items, err)
	}
	if _, err := stranger.Replicas(ctx, "shop"); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("another project's token gets %v", err)
	}
	audit, err := c.Audit(ctx, client.AuditFilter{Action: "project", Object: "shop"})
	if err != nil || len(audit.Items) != 2 || audit.Items[0].Changes != "db" || audit.Items[1].Changes != "web replicas: 2 → 3; db changed volumes" {
		t.Errorf("the audit log is %+v, %v", audit.Items, err)
	}
}

func TestAPushOverwritesExactlyWhatThePlanWarnedOf(t *testing.T) {
	g := hooked(t, 1)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level8})
	c, ctx, file := g.client(t, adminSecret, 0), t.Context(), api.Spec{Port: new(8080)}
	g.readFile(t, g.push(t, strings.Repeat("1", 40)), file)
	update := api.UpdateServices{Services: []fsm.ServiceUpdate{{Port: new(9000), Replicas: pointer(fsm.Replicas(2)), Resources: &fsm.Resources{Memory: 64 << 20}}}}
	d, err := c.UpdateServices(ctx, "app", update)
	if want := []string{"the next push or deployment resets port to the value in kontiki.yaml; update the file to keep this change"}; err != nil || !slices.Equal(d.Warnings, want) {
		t.Fatalf("the warnings are %q, %v", d.Warnings, err)
	}
	g.readFile(t, d.ID, file)
	if same, err := c.UpdateServices(ctx, "app", update); err != nil || !same.Unchanged || same.ID != d.ID {
		t.Errorf("repeating the update returned %s, %v", same.ID, err)
	}
	next := g.readFile(t, g.push(t, strings.Repeat("2", 40)), file).Spec
	if next.Container.Port != 8080 || next.Replicas != 2 || next.Container.Resources.Memory != 64<<20 {
		t.Errorf("after a push, the settings are %+v", next)
	}
}
