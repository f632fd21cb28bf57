package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

type mirrorRebuildCmd struct {
	app *cli.App
	yes bool
}

func newMirrorRebuild(a *cli.App) *cobra.Command {
	m := &mirrorRebuildCmd{app: a}
	c := &cobra.Command{
		Use: "rebuild", Short: "Rebuild the PostgreSQL mirror from the cluster's state", Args: cobra.NoArgs,
		Long: `Compares the entire PostgreSQL mirror with the cluster's state and corrects it in one transaction. Use this if the mirror is ahead of the cluster, as
happens after restoring an older backup. A mirror that is behind or empty catches up automatically. Rows for objects that the cluster no longer
has are kept, except for audit records that were written after the backup. The cluster keeps working during the rebuild.`,
		RunE: a.WithClient(m.run),
	}
	cli.AddYesFlag(c, &m.yes)
	return c
}

func (m *mirrorRebuildCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	m.app.Say("~ rebuild the PostgreSQL mirror from the cluster's state")
	m.app.Notice("! after a restore, this deletes the audit records that were written since the backup; copy the table audit first if you need them")
	if err := m.app.Confirm(m.yes, "Rebuild the PostgreSQL mirror?"); err != nil {
		return err
	}
	done, err := c.RebuildMirror(ctx)
	if err != nil {
		return err
	}
	return m.app.Result(done, "rebuilt the mirror up to Raft log index %d (%s in %s)", done.Applied, cli.Count(done.Rows, "row", "rows"), done.Took.Std())
}
