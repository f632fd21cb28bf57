package volume

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/plantext"
)

type volumeDeleteCmd struct {
	app  *cli.App
	node string
	yes  bool
}

func newVolumeDelete(a *cli.App) *cobra.Command {
	v := &volumeDeleteCmd{app: a}
	c := &cobra.Command{
		Use: "delete <project> <volume>", Short: "Move a volume to the trash", Args: cobra.ExactArgs(2),
		Long: `Moves a volume that no running service mounts to the trash, where its data is kept for 7 days. A later deployment that
uses the volume starts with an empty one. The project's snapshots are kept.`,
		Example: "  kontiki volume delete shop cache",
		RunE:    func(c *cobra.Command, args []string) error { return v.run(c.Context(), args[0], volumeName(args[1])) },
	}
	c.Flags().StringVar(&v.node, "node", "", "delete only the volume on this `node`")
	cli.AddYesFlag(c, &v.yes)
	return c
}

func (v *volumeDeleteCmd) run(ctx context.Context, project, name string) error {
	if name == "" {
		return cli.Usage("list the volumes with: kontiki volume list "+project, "the volume name is empty")
	}
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	plan, err := c.PlanVolumeDelete(ctx, project, name, v.node)
	if err != nil {
		return err
	}
	for _, line := range plantext.VolumeDelete(plan) {
		v.app.Say("%s %s", line.Mark, line.Text)
	}
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Delete volume %s of project %s?", name, project)); err != nil {
		return err
	}
	volumes, err := c.DeleteVolume(ctx, project, name, v.node)
	if err != nil {
		return err
	}
	return v.app.Result(volumes, "Moved volume %s to the trash. To restore or purge it, see: kontiki volume trash list %s", name, project)
}

// PlanProjectDelete returns the volumes that deleting a project affects.
func PlanProjectDelete(ctx context.Context, c *client.Client, project api.Project) (api.VolumeDeletePlan, error) {
	plan, err := c.PlanVolumeDelete(ctx, project.Name, "", "")
	if errs.CodeOf(err) != errs.NotFound {
		return plan, err
	}
	// The server is an older version, which has no trash.
	plan = api.VolumeDeletePlan{Permanent: true}
	for _, r := range project.Volumes {
		plan.Items = append(plan.Items, api.DeletedVolume{Name: r.Name, Node: r.Node, Path: r.Path})
	}
	if len(plan.Items) > 0 || project.Active == "" {
		return plan, nil
	}
	active, err := c.Deployment(ctx, project.Active)
	for _, v := range active.Spec.Container.Volumes { // below level 8, volumes are not recorded
		plan.Items = append(plan.Items, api.DeletedVolume{Name: v.Name, Path: v.Path})
	}
	return plan, err
}
