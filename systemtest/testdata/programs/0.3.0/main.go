// This program uses the Go API as version 0.3.0 has it, mainly for volumes and services. Do not modernize it. Its arguments
// are a project to create and an archive to deploy.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func main() {
	ctx, project := context.Background(), os.Args[1]
	c := must(client.New(client.Config{Addresses: []string{os.Getenv("KONTIKI_SERVER")}, Token: os.Getenv("KONTIKI_TOKEN")}))

	d := must(c.DeployUpload(ctx, client.Upload{Project: project, Archive: must(os.Open(os.Args[2])), Deploy: api.Deploy{Create: true}}))
	must(0, c.Follow(ctx, d.ID, 0, func(api.Event) error { return nil }))
	fmt.Println("deployment:", must(c.Deployment(ctx, d.ID)).Status)
	fmt.Println("project:", must(c.Project(ctx, project)).Health.Status)
	fmt.Println("jobs:", len(must(c.Jobs(ctx, project)).Items))

	volumes := must(c.Volumes(ctx, project))
	fmt.Println("volumes:", len(volumes.Items), len(volumes.Stale), len(must(c.Snapshots(ctx, project)).Items))
	_, err := c.RestoreSnapshot(ctx, project, 1, api.RestoreSnapshot{Confirm: project})
	fmt.Println("restore without a snapshot:", errs.CodeOf(err))
	fmt.Println("settings:", fsm.DefaultSettings().Validate(fsm.Level8))

	must(0, c.DeleteProject(ctx, project))
}
