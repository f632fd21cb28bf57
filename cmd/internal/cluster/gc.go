package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

type gcCmd struct {
	app    *cli.App
	dryRun bool
	yes    bool
}

func newGC(a *cli.App) *cobra.Command {
	g := &gcCmd{app: a}
	c := &cobra.Command{
		Use: "gc", Short: "Remove the files and images of old deployments", Args: cobra.NoArgs,
		Long: `Removes the site files and images of deployments that are no longer retained. It lists them with the reason and asks for confirmation. The leader
also removes them automatically. Live deployments, targets of running rollbacks and the latest successful deployments are kept (see the keep
setting).

--dry-run also shows what the leader always removes automatically: unused stored files (blobs), and orphaned containers, servers, releases, images and build
leftovers, as last reported by the nodes. It does not show old logs of failed and cancelled deployments, which each node removes itself (see
the keep_logs setting).`,
		RunE: a.WithClient(g.run),
	}
	c.Flags().BoolVar(&g.dryRun, "dry-run", false, "only show what would be removed")
	cli.AddYesFlag(c, &g.yes)
	return c
}

func (g *gcCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	due, err := c.Garbage(ctx)
	if err != nil {
		return err
	}
	if g.dryRun {
		if err := g.print(due); err != nil {
			return err
		}
		g.others(due)
		return nil
	}
	if len(due.Items) == 0 {
		if g.app.JSON {
			return g.print(due)
		}
		g.app.Say("nothing to remove")
		return nil
	}
	for _, o := range due.Items {
		g.app.Say("- remove deployment #%d of project %s on %s: %s", o.Number, o.Project, strings.Join(o.Nodes, ", "), o.Reason)
	}
	if err := g.app.Confirm(g.yes, "Permanently remove "+cli.Count(len(due.Items), "deployment", "deployments")+"? You will no longer be able to roll back to them"); err != nil {
		return err
	}
	done, err := c.CollectGarbage(ctx)
	if err != nil {
		return err
	}
	g.app.Say("%s being removed\n  next: kontiki repairs", cli.Count(len(done.Items), "deployment is", "deployments are"))
	if g.app.JSON {
		return g.print(done)
	}
	return nil
}

func (g *gcCmd) print(found api.Garbage) error {
	if g.app.JSON {
		return g.app.PrintJSON(found)
	}
	head := []string{"deployment?", "project", "number", "status?", "size", "nodes?", "reason"}
	return cli.PrintList(g.app, found.Items, head, func(o api.Collected) []string {
		return []string{o.Deployment, o.Project, fmt.Sprint(o.Number), string(o.Status), cli.Size(o.Bytes), cli.OrDash(strings.Join(o.Nodes, " ")), o.Reason}
	})
}

// others prints the blobs and orphans that the leader removes on its own, whether or not this command is run.
func (g *gcCmd) others(found api.Garbage) {
	var bytes int64
	for _, b := range found.Blobs {
		bytes += b.Size * int64(len(b.Nodes))
	}
	if len(found.Blobs) > 0 {
		g.app.Say("the leader will remove %s, freeing %s across all nodes", cli.Count(len(found.Blobs), "unreferenced blob", "unreferenced blobs"), cli.Size(bytes))
	}
	for _, node := range slices.Sorted(maps.Keys(found.Zombies)) {
		var what []string
		for _, kind := range slices.Sorted(maps.Keys(found.Zombies[node])) {
			what = append(what, fmt.Sprintf("%s (%d)", kind, found.Zombies[node][kind]))
		}
		g.app.Say("unused resources will be removed automatically from node %s: %s", node, strings.Join(what, ", "))
	}
	if found.Unknown != "" {
		g.app.Say("! cannot list the orphaned resources on the nodes: %s", found.Unknown)
	}
}
