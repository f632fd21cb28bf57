package cmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/internal/backup"
)

const generationUsage = "snapshot `generation` to import; required if earlier cluster restores left several generations and the current one cannot be determined"

func newVolumeImportSnapshots(a *app) *cobra.Command {
	var in api.ImportSnapshots
	c := &cobra.Command{
		Use: "import-snapshots", Short: "Import volume snapshots from S3 after a cluster restore or recovery", Args: cobra.NoArgs,
		Long: `Reads the snapshots that this cluster stored in S3 before it was restored or recovered, and creates any projects that do not exist yet.

kontiki restore does this automatically. Use this command after kontiki recover, after kontiki restore --no-snapshots, or if the backup was
created before snapshots_to was set. It is safe to run more than once.`,
		Example: "  kontiki volume import-snapshots --restore",
		RunE: func(c *cobra.Command, _ []string) error {
			cl, err := a.client()
			if err != nil {
				return err
			}
			imported, err := cl.ImportSnapshots(c.Context(), in)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(imported)
			}
			a.showImportedSnapshots(imported, nil)
			return nil
		},
	}
	c.Flags().StringVar(&in.Generation, "generation", "", generationUsage)
	c.Flags().BoolVar(&in.Restore, "restore", false, "also restore each missing volume from its newest snapshot")
	return c
}

func (a *app) showImportedSnapshots(imported api.ImportedSnapshots, data []backup.VolumeData) {
	if len(imported.Projects) == 0 {
		a.say("No snapshots to import in %s", imported.URL)
	}
	for _, p := range imported.Projects {
		a.say("Project %s: %s in S3", p.Name, count(p.Snapshots, "snapshot", "snapshots"))
		a.showImportedProject(p, data)
	}
	for _, name := range imported.Missing {
		a.warn(fmt.Sprintf("the snapshot catalog of project %s is missing from S3, so its volumes cannot be restored from snapshots", name))
	}
	for _, name := range imported.Skipped {
		a.warn(fmt.Sprintf("snapshots for project %s were not imported: they belong to a different project with the same name. To import them, delete the current project and run kontiki volume import-snapshots", name))
	}
}
