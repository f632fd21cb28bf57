// This program uses the Go API as version 0.2.0 has it, including every signature that differs from version 0.1.0. Do not
// modernize it. Its arguments are a project to create and an archive to deploy.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// auditor is the kind of interface that programs declare to mock the client. It requires the exact signature.
type auditor interface {
	Audit(context.Context, client.AuditFilter) (api.Page[fsm.Audit], error)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func main() {
	ctx, project := context.Background(), os.Args[1]
	c := must(client.New(client.Config{Addresses: []string{os.Getenv("KONTIKI_SERVER")}, Token: os.Getenv("KONTIKI_TOKEN")}))
	fmt.Println("ready:", c.Ready(ctx), c.ReadyForWrites(ctx))

	d := must(c.DeployUpload(ctx, client.Upload{Project: project, Archive: must(os.Open(os.Args[2])), Deploy: api.Deploy{Create: true}}))
	must(0, c.Follow(ctx, d.ID, 0, func(api.Event) error { return nil }))
	d = must(c.Deployment(ctx, d.ID))
	fmt.Println("deployment:", d.Status, d.OnDemand(), d.OwnHostOnly(), d.Instances[0].Node, d.Instances[0].Status)
	fmt.Println("project:", must(c.Project(ctx, project)).Health.Status)
	fmt.Println("plan replaces it:", must(c.Plan(ctx, project, client.PlanRequest{})).Replaces != nil)
	records := must(auditor(c).Audit(ctx, client.AuditFilter{Object: project, Action: "deployment.create", List: client.List{Limit: 1}}))
	fmt.Println("audit:", len(records.Items), records.Items[0].Action)

	token := must(c.CreateToken(ctx, api.TokenCreate{Name: project, Role: "viewer", Projects: []string{project}}))
	viewer := must(client.New(client.Config{Addresses: []string{os.Getenv("KONTIKI_SERVER")}, Token: token.Secret}))
	fmt.Println("viewer:", len(must(viewer.Projects(ctx, client.List{})).Items), errs.CodeOf(viewer.DeleteProject(ctx, project)))

	s := fsm.New().State()
	fmt.Println("state:", len(slices.Collect(s.OnDemand())), s.StartsOnDemand(&d), s.CheckSource(project, d.Source), s.CheckBuild(project, fsm.Build{}))
	fmt.Println("settings:", fsm.DefaultSettings().Validate(fsm.Level7))
	sum := api.Summarise(inventory.Report{Zombies: []inventory.Zombie{{Kind: inventory.ZombieBuild}}})
	fmt.Printf("encoded: %s %s\n", must(json.Marshal(sum.Zombies)), must(json.Marshal(fsm.Condition{Status: fsm.HealthDegraded})))
}
