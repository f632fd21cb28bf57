// This program uses the Go API as version 0.1.0 has it, including every name that was deprecated since. Do not modernize it.
// Its arguments are a project to create and an archive to deploy.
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

// These fields must keep their types.
var (
	_ map[string]map[inventory.StrayKind]int = api.Garbage{}.Strays
	_ map[inventory.StrayKind]int            = api.NodeSummary{}.Strays
	_ map[fsm.Well]int                       = api.Stats{}.Projects
	_ fsm.Well                               = inventory.Container{}.Judged
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func decode[T any](text string) (v T) {
	err := json.Unmarshal([]byte(text), &v)
	return must(v, err)
}

func main() {
	ctx, project := context.Background(), os.Args[1]
	c := must(client.New(client.Config{Addresses: []string{os.Getenv("KONTIKI_SERVER")}, Token: os.Getenv("KONTIKI_TOKEN")}))
	fmt.Println("ready:", c.Ready(ctx))
	_, err := c.Project(ctx, project)
	fmt.Println("missing project:", errs.CodeOf(err))

	d := must(c.Deploy(ctx, client.DeployRequest{Project: project, Archive: must(os.Open(os.Args[2])), How: client.How{Create: true}}))
	must(0, c.Follow(ctx, d.ID, 0, func(api.Event) error { return nil }))
	d = must(c.Deployment(ctx, d.ID))
	fmt.Println("deployment:", d.Status, d.Wanted(), d.Aside(), d.Instances[0].Node, d.Instances[0].Well)
	preview := must(c.DeployUpload(ctx, client.Upload{Project: project, Archive: must(os.Open(os.Args[2])), Deploy: api.Deploy{Preview: true}}))
	fmt.Println("preview:", preview.Wanted(), preview.Aside())
	fmt.Println("project:", must(c.Project(ctx, project)).Health.Well)
	for p, err := range client.All(func(l client.List) (api.Page[fsm.Project], error) { return c.Projects(ctx, l) }) {
		if must(p, err).Name == project {
			fmt.Println("listed:", p.Health.Well)
		}
	}
	peer := must(c.Peers(ctx)).Items[0]
	fmt.Println("node has a status:", slices.Contains([]fsm.Well{fsm.WellHealthy, fsm.WellDegraded, fsm.WellStarting, fsm.WellUnknown}, peer.Health.Well))
	fmt.Println("healthy projects:", must(c.Stats(ctx)).Projects[fsm.WellHealthy] > 0)
	token := must(c.CreateToken(ctx, api.TokenCreate{Name: project}))
	fmt.Println("token:", token.Token.Role, c.RevokeToken(ctx, token.Token.ID))

	// A node without Docker reports no containers, so these responses are fixed.
	pass := decode[api.Pass](`{"reports":{"n1":{"holdings":[{"container":{"state":"running","judged":"unhealthy"}}],"strays":[{"kind":"image","id":"a"}]}}}`)
	report := pass.Reports["n1"]
	fmt.Println("report:", report.Holdings[0].Container.Judged, slices.Contains(report.Strays, inventory.Stray{Kind: inventory.StrayImage, ID: "a"}))
	fmt.Println("garbage:", decode[api.Garbage](`{"strays":{"n1":{"release":2}}}`).Strays["n1"][inventory.StrayRelease])
	fmt.Println("summary:", decode[api.NodeSummary](`{"strays":{"server":3}}`).Strays[inventory.StrayServer])
	sum := api.Summarise(inventory.Report{Strays: []inventory.Stray{{Kind: inventory.StrayBuild}, {Kind: inventory.StrayContainer}},
		Holdings: []inventory.Holding{{Container: &inventory.Container{State: "running", Judged: fsm.WellUnhealthy}}}})
	fmt.Println("summarised:", sum.Strays, sum.Containers.Unhealthy)

	note := fsm.HealthNote{Deployment: "d", Well: fsm.WellDegraded, Instances: []fsm.InstanceNote{{Node: "n1", Well: fsm.WellUnhealthy}}}
	fmt.Printf("command: %q\n", fsm.NewCommand(note, "node:n1").Body)
	s := fsm.New().State()
	fmt.Println("state:", len(slices.Collect(s.Wanted())), len(slices.Collect(s.LiveAside())), errs.CodeOf(s.Wantable(&d)))
}
