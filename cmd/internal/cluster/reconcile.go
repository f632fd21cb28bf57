package cluster

import (
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

type reconcileCmd struct {
	app    *cli.App
	dryRun bool
}

func newReconcile(a *cli.App) *cobra.Command {
	r := &reconcileCmd{app: a}
	c := &cobra.Command{
		Use: "reconcile", Short: "Check all nodes against the desired state now and repair differences", Args: cobra.NoArgs,
		Long: `Makes the leader compare all nodes with the desired state now, and lists the repairs that it scheduled. Follow them with kontiki repairs.
The leader also does this every minute (see the full_pass setting) and whenever a node reports a change.`,
		Example: "  kontiki reconcile --dry-run",
		RunE:    a.WithClient(r.run),
	}
	c.Flags().BoolVar(&r.dryRun, "dry-run", false, "show the repairs without scheduling them")
	return c
}

func (r *reconcileCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	pass, err := c.Reconcile(ctx, r.dryRun)
	if err != nil {
		return err
	}
	if r.app.JSON {
		return r.app.PrintJSON(pass)
	}
	r.app.Say("checked %s in %s", cli.Count(len(pass.Reports), "node", "nodes"), pass.Took.Std())
	for _, node := range slices.Sorted(maps.Keys(pass.Silent)) {
		r.app.Say("! node %s was skipped because it did not report what it is running: %s", node, pass.Silent[node])
	}
	if len(pass.Held) > 0 {
		r.app.Say("! %s confirmation; see kontiki removals", cli.Count(len(pass.Held), "removal requires", "removals require"))
	}
	if len(pass.Commands) == 0 {
		r.app.Say("nothing to repair: all nodes match the desired state")
		return nil
	}
	rows := make([][]string, len(pass.Commands))
	for i, p := range pass.Commands {
		rows[i] = plannedRow(p)
	}
	if err := r.app.Table([]string{"command", "what", "why"}, rows); err != nil {
		return err
	}
	if r.dryRun {
		r.app.Say("dry run: no repairs were scheduled\n  next: kontiki reconcile")
		return nil
	}
	r.app.Say("repairs scheduled\n  next: kontiki repairs --since 1m")
	return nil
}

func plannedRow(p api.PlannedCommand) []string {
	return []string{string(p.Kind), p.What, cli.OrDash(p.Reason)}
}
