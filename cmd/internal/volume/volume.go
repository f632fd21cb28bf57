// Package volume implements kontiki volume.
package volume

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

// Command returns kontiki volume.
func Command(a *cli.App) *cobra.Command {
	return cli.Group("volume", "List, snapshot, restore and move volumes", nil, newVolumeList(a), newVolumeSnapshot(a), newVolumeSnapshots(a), newVolumeDeleteSnapshot(a),
		newVolumeRestore(a), newVolumeExport(a), newVolumeImport(a), newVolumeImportSnapshots(a), newVolumeMove(a), newVolumeDelete(a), newVolumeTrash(a), newVolumeDeleteStale(a), newVolumeAcceptEmpty(a), newVolumeAcceptChange(a))
}

func runVolumeList(ctx context.Context, a *cli.App, c *client.Client, project string) error {
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return err
	}
	return showVolumes(a, project, volumes)
}

// showVolumes prints a project's volumes, and the next steps for those that need attention.
func showVolumes(a *cli.App, project string, volumes api.Volumes) error {
	if a.JSON {
		return a.PrintJSON(volumes)
	}
	if len(volumes.Items) == 0 {
		a.Say("No volumes are recorded for project %s.", project)
	} else if err := volumeTable(a, volumes.Items); err != nil {
		return err
	}
	if m := volumes.Move; m != nil && m.Phase != fsm.RestoreComplete {
		a.Say("\nMove of %s", DescribeMove(*m))
	}
	if err := showStaleVolumes(a, project, volumes.Stale); err != nil {
		return err
	}
	if slices.ContainsFunc(volumes.Items, func(v api.Volume) bool { return v.Status == api.VolumeMissing && v.RestoreSteps == "" }) {
		a.Say("\nIf Docker's disk or data root has changed, put it back first.\nRestore from a backup:   kontiki volume restore %[1]s <backup>\nStart without the data:  kontiki volume accept-empty %[1]s", project)
	}
	for _, v := range volumes.Items {
		if v.RestoreSteps != "" { // the other ways lose newer data
			a.Say("\nTo restore %s, %s.", v.Name, cli.Visible(v.RestoreSteps))
			continue
		}
		recommended := " (recommended)"
		if v.RestoreCopy != "" {
			a.Say("\nRestore %s from its database's other copy in the trash (recommended; requires the operator role on the whole cluster):\n  %s", v.Name, v.RestoreCopy)
			recommended = ""
		}
		if v.RollForward != "" {
			a.Say("\nRestore %s up to its last archived commit%s:\n  %s", v.Name, recommended, v.RollForward)
		}
		for _, old := range volumes.Stale {
			if v.Status == api.VolumeMissing && old.Name == v.Name && !old.Deleting && (v.Snapshot == nil || old.Since > v.Snapshot.DataTime()) {
				a.Say("\nRestore %s from its stale volume on node %s, which may have newer data than any snapshot:\n  kontiki volume restore %s --stale --volume %[1]s --node %[2]s --generation %[4]d",
					v.Name, old.Node, project, old.Generation)
			}
		}
		switch {
		case v.Status != api.VolumeMissing:
		case v.Snapshot == nil: // a deletion or a restore may have ended its lineage
			a.Say("\nTo look for a snapshot with earlier data of %s, run: kontiki volume snapshots %s", v.Name, project)
		case v.RestoreError != "": // the newest snapshot may be the one that fails
			a.Say("\nTo restore %s from another snapshot, see the error above, or: kontiki volume snapshots %s", v.Name, project)
		default:
			which := "newest"
			if v.SkippedSnapshot != 0 {
				which = "newest available"
			}
			a.Say("\nRestore %s from its %s snapshot:\n  kontiki volume restore %s --snapshot %d --volume %[1]s", v.Name, which, project, v.Snapshot.Number)
		}
		for _, m := range v.Manual {
			a.Say("\nTo restore %s manually on %s, create the Docker volume there, copy the data into it, and confirm:\n  %s\n  kontiki volume restore %s --manual --volume %s --node %s --to %s",
				v.Name, m.Node, m.Command, project, v.Name, v.Node, m.Node)
		}
	}
	switch change := volumes.Change; {
	case change == nil:
	case change.Accepted && change.Distribution:
		a.Say("\nThe image of deployment #%d is approved. Deploy or roll back again, and then run REINDEX in every database.", change.Number)
	case change.Accepted && change.MajorVersion:
		a.Say("\nThe image of deployment #%d is approved. Deploy again to use it.", change.Number)
	case change.Accepted:
		a.Say("\nThe volume change of deployment #%d is approved. Deploy again to apply it; any other deployment or restart ends the approval.", change.Number)
	default:
		a.Say("\nDeployment #%d was refused: %s.\n  To allow it: kontiki volume accept-change %s", change.Number, cli.Visible(change.Description), project)
	}
	return nil
}

// warnOfNewerData warns before a missing volume gets older data than its database's standby or WAL archive would give it.
func warnOfNewerData(a *cli.App, v api.Volume) {
	if v.RestoreCopy != "" {
		a.Notice("warning: another copy of volume %s is in the trash, and may have later commits. To use it instead, run: %s", v.Name, v.RestoreCopy)
	}
	if v.RollForward != "" {
		a.Notice("warning: the WAL archive of volume %s may have later commits. If it does, recover them instead with: %s", v.Name, v.RollForward)
	}
}

func noteLaterRecovery(a *cli.App, project, volume string) {
	a.Notice("The database in volume %s can also be recovered to a later time. For the range, run: kontiki db status %s", volume, project)
}

// addVolumeSelector adds the flags that select missing volumes.
func addVolumeSelector(c *cobra.Command, which *api.VolumeSelector) {
	c.Flags().Var((*nameFlag)(&which.Name), "volume", "apply only to the volume with this `name`")
	c.Flags().StringVar(&which.Node, "node", "", "apply only to volumes that are missing on this `node`")
}

// missingVolumes returns the selected volumes that are missing, and an error if there are none.
func missingVolumes(project string, volumes api.Volumes, which api.VolumeSelector) ([]api.Volume, error) {
	missing := slices.DeleteFunc(slices.Clone(volumes.Items), func(v api.Volume) bool {
		return !v.Lost() || which.Name != "" && v.Name != which.Name || which.Node != "" && v.Node != which.Node
	})
	if len(missing) == 0 {
		return nil, errs.New(errs.Conflict, "no missing volume in project %q matches this request", project).
			WithHint("check kontiki volume list %s. If the cluster is being upgraded, run kontiki upgrade --finish first", project)
	}
	return missing, nil
}

type volumeAcceptEmptyCmd struct {
	app      *cli.App
	selector api.VolumeSelector
	yes      bool
}

func newVolumeAcceptEmpty(a *cli.App) *cobra.Command {
	v := &volumeAcceptEmptyCmd{app: a}
	c := &cobra.Command{
		Use: "accept-empty <project>", Short: "Start a project with empty volumes in place of its missing volumes", Args: cobra.ExactArgs(1),
		Long: `Replaces a project's missing volumes with empty volumes, so that the project can start. Other volumes are unchanged.

Future backups contain the empty volumes, and eventually replace the backups that still contain the data. To keep the data, use kontiki volume restore.`,
		RunE: a.WithClient(v.run),
	}
	addVolumeSelector(c, &v.selector)
	cli.AddYesFlag(c, &v.yes)
	return c
}

func (v *volumeAcceptEmptyCmd) run(ctx context.Context, c *client.Client, args []string) error {
	project := args[0]
	volumes, err := c.Volumes(ctx, project)
	if err != nil {
		return err
	}
	missing, err := missingVolumes(project, volumes, v.selector)
	if err != nil {
		return err
	}
	for _, m := range missing {
		v.app.Say("- discard the data of volume %s on node %s", m.Name, m.Node)
		warnOfNewerData(v.app, m)
	}
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Start %s with empty volumes in place of the missing data?", project)); err != nil {
		return err
	}
	// Send only the volumes that the user confirmed, even if another volume has gone missing since.
	for _, m := range missing {
		if volumes, err = c.AcceptEmptyVolumes(ctx, project, api.VolumeSelector{Name: m.Name, Node: m.Node}); err != nil {
			return err
		}
	}
	return v.app.Result(volumes, "Discarded the data of %s.\n  next: kontiki status %s", cli.Count(len(missing), "volume", "volumes"), project)
}

func newVolumeAcceptChange(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "accept-change <project>", Short: "Allow a refused deployment to start without the current data", Args: cobra.ExactArgs(1),
		Long: `A deployment is rejected if its image moves or removes a VOLUME that contains data, for example when upgrading from postgres 17 to 18,
or if it returns to a former volume or database, as an old commit can. This
command approves the changes of the last rejected deployment. When you deploy again, the project starts without the existing data.

Export the data first if you need it. The old volume stays on its node until you delete it, and a rollback uses it again.

If the deployment was rejected for a new major version of PostgreSQL on the same volume, this command allows that version instead. Upgrade
the files with pg_upgrade first. If it was rejected for PostgreSQL on another distribution, run REINDEX in every database after you deploy.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project := args[0]
			volumes, err := c.Volumes(ctx, project)
			if err != nil {
				return err
			}
			change := volumes.Change
			if change == nil {
				return errs.New(errs.Conflict, "project %q has no volume change waiting for approval", project).WithHint("deploy first, and run this command if that deployment is rejected")
			}
			a.Say("! #%d: %s", change.Number, cli.Visible(change.Description))
			question := "Allow the next deployment of %s to start without this data?"
			if change.MajorVersion {
				question = "Allow the next deployment of %s to open this data with the other version? It will not start unless you have run pg_upgrade."
			} else if change.Distribution {
				question = "Allow the next deployment of %s to open this data with the other C library? Queries can return wrong results until you run REINDEX."
			}
			if err := a.Confirm(yes, fmt.Sprintf(question, project)); err != nil {
				return err
			}
			if volumes, err = c.AcceptVolumeChange(ctx, project, change.Deployment); err != nil {
				return err
			}
			return showVolumes(a, project, volumes)
		}),
	}
	cli.AddYesFlag(c, &yes)
	return c
}
