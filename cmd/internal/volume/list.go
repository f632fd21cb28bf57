package volume

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newVolumeList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list [project]", Short: "List volumes and their newest snapshots", Args: cobra.MaximumNArgs(1),
		Long: `Lists the volumes of one project, or of all projects that you can view. SIZE is the size at the newest snapshot. COPIES lists where
a snapshot is stored, apart from the volume's own node.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) == 0 {
				return runVolumeListAll(ctx, a, c)
			}
			return runVolumeList(ctx, a, c, args[0])
		}),
	}
}

func runVolumeListAll(ctx context.Context, a *cli.App, c *client.Client) error {
	volumes, err := c.AllVolumes(ctx)
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(volumes)
	}
	if len(volumes.Items) == 0 {
		a.Say("No volumes.")
		return nil
	}
	if err := volumeTable(a, volumes.Items); err != nil {
		return err
	}
	if i := slices.IndexFunc(volumes.Items, api.Volume.Lost); i >= 0 {
		a.Say("\nTo recover a missing volume, see: kontiki volume list %s", volumes.Items[i].Project)
	}
	return nil
}

// volumeTable prints volumes, and a warning about those that would be lost with their node.
func volumeTable(a *cli.App, volumes []api.Volume) error {
	var rows [][]string
	var unprotected []api.Volume
	for _, v := range volumes {
		newest, copies := "none", "none"
		if s := v.Snapshot; s != nil {
			newest = fmt.Sprintf("%d (%s)", s.Number, cli.Age(s.Instant()))
		}
		if len(v.Standbys) > 0 {
			copies = strings.Join(v.Standbys, ", ") + " (replicated)"
		} else if s := v.ReplicatedSnapshot; s != nil {
			if copies = strings.Join(v.CopiesElsewhere(), ", "); s.Number != v.Snapshot.Number {
				copies += fmt.Sprintf(" (snapshot %d)", s.Number)
			}
		} else if v.Needed && !v.Lost() {
			unprotected = append(unprotected, v)
		}
		rows = append(rows, []string{v.Project, cli.OrDash(joinServices(v.Project, v.Services)), v.Name, v.Node, strings.ReplaceAll(v.Status, "_", " "), Size(v), newest, copies, cli.OrDash(v.Path)})
	}
	if err := a.Table([]string{"project", "service", "volume", "node", "status?", "size", "snapshot", "copies", "path?"}, rows); err != nil {
		return err
	}
	for _, v := range volumes {
		if v.Reason != "" {
			a.Say("\nVolume %s of project %s is missing on node %s: %s.", v.Name, v.Project, v.Node, v.Reason)
		}
		if v.Status == api.VolumeUnused && v.Needed {
			a.Say("\nVolume %s of project %s is not mounted on node %s now, but a stopped service, a job or another replica may need it.", v.Name, v.Project, v.Node)
		}
		if v.RestoreError != "" {
			a.Say("  %s (will retry)", v.RestoreError)
		}
		if v.SkippedSnapshot != 0 && !v.Lost() {
			a.Say("\nThe only copy of snapshot %d, the newest of volume %s, is in an S3 bucket that is no longer configured.\n"+
				"  To create another: kontiki volume snapshot %s", v.SkippedSnapshot, v.Name, v.Project)
		} else if v.SkippedSnapshot != 0 {
			a.Say("\nVolume %s of project %s has a newer snapshot, %d, but its only copy is in an S3 bucket that is no longer configured.\n"+
				"  If the bucket still exists: kontiki volume restore %[2]s --snapshot %[3]d --volume %[1]s", v.Name, v.Project, v.SkippedSnapshot)
		}
	}
	if len(unprotected) > 0 {
		a.Say("\n%s no copy on another node.\n  next: kontiki volume snapshot %s", cli.Count(len(unprotected), "volume has", "volumes have"), unprotected[0].Project)
	}
	return nil
}

// Size formats a volume's size.
func Size(v api.Volume) string {
	if v.Snapshot == nil {
		return "-"
	}
	return cli.Size(v.Size)
}

// UnreplicatedRows returns the status row that lists volumes without a copy on another node.
func UnreplicatedRows(volumes []string) [][]string {
	if len(volumes) == 0 {
		return nil
	}
	return [][]string{{"volumes", "no copy on another node: " + cli.FirstNames(volumes)}}
}
