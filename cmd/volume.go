package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/errs"
)

func newVolume(a *app) *cobra.Command {
	list := &cobra.Command{
		Use: "list <project>", Short: "List a project's volumes", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return runVolumeList(c.Context(), a, args[0]) },
	}
	return group("volume", "List, snapshot and restore volumes", nil, list, newVolumeSnapshot(a), newVolumeSnapshots(a), newVolumeDeleteSnapshot(a),
		newVolumeRestore(a), newVolumeAcceptEmpty(a), newVolumeAcceptChange(a))
}

func runVolumeList(ctx context.Context, a *app, project string) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return err
	}
	return a.showVolumes(project, volumes)
}

// showVolumes prints a project's volumes, and the next steps for those that need attention.
func (a *app) showVolumes(project string, volumes api.Volumes) error {
	if a.json {
		return a.printJSON(volumes)
	}
	var rows [][]string
	for _, v := range volumes.Items {
		data, newest, copies := "-", "none", "-"
		if s := v.Snapshot; s != nil {
			data, newest, copies = size(s.Size), fmt.Sprintf("%d (%s)", s.Number, age(s.CreatedAt)), strings.Join(s.Copies, ", ")
		}
		rows = append(rows, []string{v.Name, v.Node, cmp.Or(v.Path, "-"), strings.ReplaceAll(v.Status, "_", " "), newest, data, copies, cmp.Or(v.Reason, "-")})
	}
	if len(rows) == 0 {
		a.say("No volumes are recorded for project %s.", project)
	} else if err := a.table([]string{"volume", "node", "path?", "status", "snapshot", "snapshot size?", "copies", "reason"}, rows); err != nil {
		return err
	}
	if slices.ContainsFunc(volumes.Items, func(v api.Volume) bool { return v.Status == api.VolumeMissing }) {
		a.say("\nRestore from a backup:   kontiki volume restore %[1]s <backup>\nStart without the data:  kontiki volume accept-empty %[1]s", project)
	}
	for _, v := range volumes.Items {
		if v.Status == api.VolumeMissing && v.Snapshot != nil {
			a.say("\nRestore %s from its newest snapshot:\n  kontiki volume restore %s --snapshot %d --volume %[1]s", v.Name, project, v.Snapshot.Number)
		}
		for _, m := range v.Manual {
			a.say("\nTo restore %s manually on %s, create the Docker volume there, copy the data into it, and confirm:\n  %s\n  kontiki volume restore %s --manual --volume %s --node %s --to %s",
				v.Name, m.Node, m.Command, project, v.Name, v.Node, m.Node)
		}
	}
	switch change := volumes.Change; {
	case change == nil:
	case change.Accepted:
		a.say("\nThe volume path changes in #%d are approved. Deploy it again to apply them.", change.Number)
	default:
		a.say("\n#%d was refused: %s.\n  To allow it: kontiki volume accept-change %s", change.Number, visible(change.Description), project)
	}
	return nil
}

// addVolumeSelector adds the flags that select missing volumes.
func addVolumeSelector(c *cobra.Command, which *api.VolumeSelector) {
	c.Flags().StringVar(&which.Name, "volume", "", "only the volume with this `name`")
	c.Flags().StringVar(&which.Node, "node", "", "only volumes that are missing on this `node`")
}

// missingVolumes returns the selected volumes that are missing, and an error if there are none.
func missingVolumes(project string, volumes api.Volumes, which api.VolumeSelector) ([]api.Volume, error) {
	missing := slices.DeleteFunc(slices.Clone(volumes.Items), func(v api.Volume) bool {
		return !v.Lost() || which.Name != "" && v.Name != which.Name || which.Node != "" && v.Node != which.Node
	})
	if len(missing) == 0 {
		return nil, errs.New(errs.Conflict, "project %q has no missing volume that matches", project).
			WithHint("see kontiki volume list %s; during an upgrade, run kontiki upgrade --finish first", project)
	}
	return missing, nil
}

type volumeAcceptEmptyCmd struct {
	app      *app
	selector api.VolumeSelector
	yes      bool
}

func newVolumeAcceptEmpty(a *app) *cobra.Command {
	v := &volumeAcceptEmptyCmd{app: a}
	c := &cobra.Command{
		Use: "accept-empty <project>", Short: "Start a project with empty volumes in place of its missing volumes", Args: cobra.ExactArgs(1),
		Long: `Starts a project that is stopped by missing volumes, with empty ones in their place. Volumes that are not missing are unchanged.

Later backups contain the empty volumes and eventually replace those that have the data. To keep the data, use kontiki volume restore.`,
		RunE: func(c *cobra.Command, args []string) error { return v.run(c.Context(), args[0]) },
	}
	addVolumeSelector(c, &v.selector)
	c.Flags().BoolVar(&v.yes, "yes", false, "skip the confirmation prompt")
	return c
}

func (v *volumeAcceptEmptyCmd) run(ctx context.Context, project string) error {
	c, err := v.app.client()
	if err != nil {
		return err
	}
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return err
	}
	missing, err := missingVolumes(project, volumes, v.selector)
	if err != nil {
		return err
	}
	for _, m := range missing {
		v.app.say("- discard the data of volume %s on node %s", m.Name, m.Node)
	}
	if err := v.app.confirm(v.yes, fmt.Sprintf("Start %s without this data?", project)); err != nil {
		return err
	}
	// Send only the volumes that the user confirmed, even if another volume has gone missing since.
	for _, m := range missing {
		if volumes, err = c.AcceptEmptyVolumes(ctx, project, api.VolumeSelector{Name: m.Name, Node: m.Node}); err != nil {
			return err
		}
	}
	if v.app.json {
		return v.app.printJSON(volumes)
	}
	v.app.say("Accepted the loss of %s.\n  next: kontiki status %s", count(len(missing), "volume", "volumes"), project)
	return nil
}

func newVolumeAcceptChange(a *app) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "accept-change <project>", Short: "Allow a deployment that changes volume paths to start without the existing data", Args: cobra.ExactArgs(1),
		Long: `A deployment is refused if its image moves or drops a VOLUME that has data, as postgres 18 does after 17. This command allows the
volume paths of the last refused deployment. Deploy it again afterwards: it starts without the existing data.

Export the data first if you need it. The old volume stays on its node until the project is deleted, and a rollback returns to it.`,
		RunE: func(c *cobra.Command, args []string) error {
			return runVolumeAcceptChange(c.Context(), a, args[0], yes)
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

func runVolumeAcceptChange(ctx context.Context, a *app, project string, yes bool) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return err
	}
	change := volumes.Change
	if change == nil {
		return errs.New(errs.Conflict, "no deployment of project %q was refused because of changed volume paths", project).WithHint("deploy the new image first")
	}
	a.say("! #%d: %s", change.Number, visible(change.Description))
	if err := a.confirm(yes, fmt.Sprintf("Allow the next deployment of %s to start without this data?", project)); err != nil {
		return err
	}
	if volumes, err = c.AcceptVolumeChange(ctx, project, change.Deployment); err != nil {
		return err
	}
	return a.showVolumes(project, volumes)
}
