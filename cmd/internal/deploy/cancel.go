package deploy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

type cancelCmd struct {
	app *cli.App
	yes bool
}

func newCancel(a *cli.App) *cobra.Command {
	k := &cancelCmd{app: a}
	c := &cobra.Command{
		Use: "cancel <deployment>", Short: "Cancel a queued or running deployment", Args: cobra.ExactArgs(1),
		Long: `Stops a queued or running deployment. The live deployment keeps serving. Specify the deployment by ID. If a project has only
one deployment in progress, you can specify the project name instead.`,
		Example: "  kontiki cancel hello",
		RunE:    func(c *cobra.Command, args []string) error { return k.run(c.Context(), args[0]) },
	}
	cli.AddYesFlag(c, &k.yes)
	return c
}

func (k *cancelCmd) run(ctx context.Context, id string) error {
	c, err := k.app.Client()
	if err != nil {
		return err
	}
	question := "Cancel deployment " + id + "?"
	if fsm.CheckProjectName(id) == nil && !fsm.ValidID(id) {
		d, err := deploymentInProgress(ctx, c, id)
		if err != nil {
			return err
		}
		question, id = fmt.Sprintf("Cancel deployment #%d of project %s?", d.Number, id), d.ID
	}
	if err := k.app.Confirm(k.yes, question); err != nil {
		return err
	}
	d, err := c.Cancel(ctx, id)
	if err != nil {
		return err
	}
	if snapshot := d.PhaseMetadata[fsm.MetadataSnapshot]; snapshot != "" {
		k.app.Notice("%s", snapshot)
	}
	warnOfConversion(k.app, d)
	if d.Operation == fsm.OperationStart {
		k.app.Notice("The services that it was starting stay stopped. To start them: kontiki start %s", d.Project)
	}
	if d.Operation == fsm.OperationRotatePasswords {
		k.app.Warn("the database's previous passwords apply again")
	}
	return k.app.Result(d, "deployment %s of project %s is %s", d.ID, d.Project, d.Status)
}

// deploymentInProgress returns a project's only queued or running deployment.
func deploymentInProgress(ctx context.Context, c *client.Client, project string) (only fsm.Deployment, err error) {
	var ids, labels []string
	// Query the queued deployments first, so that a deployment that starts between the two requests is still found.
	for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning} {
		found, err := cli.ListAll(0, func(l client.List) (api.Page[fsm.Deployment], error) {
			return c.Deployments(client.WithConsistentReads(ctx), client.Filter{Project: project, Status: status, List: l})
		})
		if err != nil {
			return only, err
		}
		for _, d := range found {
			if !slices.Contains(ids, d.ID) {
				only = d
				ids, labels = append(ids, d.ID), append(labels, fmt.Sprintf("%s (#%d, %s)", d.ID, d.Number, d.Status))
			}
		}
	}
	switch len(ids) {
	case 0:
		return only, errs.New(errs.NotFound, "no deployment of project %q is in progress", project).WithHint("list the deployments: kontiki deployments")
	case 1:
		return only, nil
	}
	return only, errs.New(errs.Conflict, "%d deployments of project %q are in progress: %s", len(ids), project, strings.Join(labels, ", ")).
		WithHint("cancel a deployment by its ID: kontiki cancel <ID>")
}
