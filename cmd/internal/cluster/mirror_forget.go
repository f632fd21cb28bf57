package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

type mirrorForgetCmd struct {
	app *cli.App
	yes bool
}

func newMirrorForget(a *cli.App) *cobra.Command {
	m := &mirrorForgetCmd{app: a}
	c := &cobra.Command{
		Use: "forget", Short: "Discard the history queued for an unused PostgreSQL mirror and stop queueing more", Args: cobra.NoArgs,
		Long: `Stops queueing history for the PostgreSQL mirror, and discards the history that is already queued. Use this command after you have removed the
postgres setting from all nodes and no longer want a mirror. The database is not changed.`,
		RunE: a.WithClient(m.run),
	}
	cli.AddYesFlag(c, &m.yes)
	return c
}

func (m *mirrorForgetCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	m.app.Say("- discard the history that is queued for the PostgreSQL mirror")
	if err := m.app.Confirm(m.yes, "Stop keeping history for the PostgreSQL mirror?"); err != nil {
		return err
	}
	if err := c.ForgetMirror(ctx); err != nil {
		return err
	}
	m.app.Say("stopped queueing history for the PostgreSQL mirror")
	return nil
}
