package volume

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/backup"
)

// GenerationUsage is the description of the flag that selects a generation of snapshots.
const GenerationUsage = "snapshot `generation` to import; required if restores or copies of the cluster left several generations and the current one cannot be determined"

func newVolumeImportSnapshots(a *cli.App) *cobra.Command {
	var in api.ImportSnapshots
	c := &cobra.Command{
		Use: "import-snapshots", Short: "Import volume snapshots from S3 after a cluster restore or recovery", Args: cobra.NoArgs,
		Long: `Reads the snapshots that this cluster stored in S3 before it was restored or recovered, and creates any projects that do not exist yet.

kontiki restore does this automatically. Use this command after kontiki recover, after kontiki restore --no-snapshots, or if the backup was
created before snapshots_to was set. It is safe to run more than once.`,
		Example: "  kontiki volume import-snapshots --restore",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			imported, err := c.ImportSnapshots(ctx, in)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(imported)
			}
			ShowImportedSnapshots(a, imported, nil)
			return nil
		}),
	}
	c.Flags().StringVar(&in.Generation, "generation", "", GenerationUsage)
	c.Flags().BoolVar(&in.Restore, "restore", false, "also restore each missing volume from its newest snapshot")
	return c
}

// ShowImportedSnapshots prints the result of importing snapshots.
func ShowImportedSnapshots(a *cli.App, imported api.ImportedSnapshots, data []backup.VolumeData) {
	if len(imported.Projects) == 0 {
		a.Say("No snapshots to import in %s", imported.URL)
	} else {
		a.Say("Read the snapshots in %s", imported.URL)
	}
	for _, p := range imported.Projects {
		a.Say("Project %s: %s in S3", p.Name, cli.Count(p.Snapshots, "snapshot", "snapshots"))
		ShowImportedProject(a, p, data)
	}
	for _, name := range imported.Missing {
		a.Warn(fmt.Sprintf("the snapshot catalog of project %s is missing from S3, so its volumes cannot be restored from snapshots", name))
	}
	for _, name := range imported.Skipped {
		a.Warn(fmt.Sprintf("snapshots for project %s were not imported: they belong to a different project with the same name. To import them, delete the current project and run kontiki volume import-snapshots", name))
	}
}

// ShowImportedProject prints where the data of each missing volume comes from, and what is skipped. data is the volume
// data in the backup, if there is one.
func ShowImportedProject(a *cli.App, p api.ImportedProject, data []backup.VolumeData) {
	for _, v := range p.Volumes {
		inBackup := slices.ContainsFunc(data, func(d backup.VolumeData) bool { return d.Project == p.Name && slices.Contains(d.Names, v.Name) })
		switch {
		case v.Snapshot != 0 && inBackup:
			a.Say("  volume %s: will be restored from snapshot %d (%s); skipped the backup's data, which ends earlier", v.Name, v.Snapshot, v.TakenAt.Std().UTC().Format(time.RFC3339))
		case v.SkippedSnapshot != 0:
			a.Say("  volume %s: will be restored from the backup; skipped snapshot %d", v.Name, v.SkippedSnapshot)
		case v.Snapshot != 0:
			a.Say("  volume %s: will be restored from snapshot %d (%s)", v.Name, v.Snapshot, v.TakenAt.Std().UTC().Format(time.RFC3339))
		case v.Backup:
			a.Say("  volume %s: will be restored from the backup", v.Name)
		default:
			a.Say("  volume %s: missing; see kontiki volume list %s", v.Name, p.Name)
		}
	}
	for _, warning := range p.Warnings {
		a.Say("  %s", warning)
	}
	if !p.Deployed {
		a.Say("  project %s has no live deployment; deploy it again", p.Name)
	}
}
