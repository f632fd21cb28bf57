package cmd

import (
	"context"

	"github.com/spf13/cobra"
)

type mirrorForgetCmd struct {
	app *app
	yes bool
}

func newMirrorForget(a *app) *cobra.Command {
	m := &mirrorForgetCmd{app: a}
	c := &cobra.Command{
		Use: "forget", Short: "Stop retaining history for a PostgreSQL mirror that is no longer used", Args: cobra.NoArgs,
		Long: `Once a mirror has been configured, the cluster retains history until the mirror has received it. Use this command after you have removed the
postgres setting from all nodes and no longer want a mirror. The database is not changed.`,
		RunE: func(c *cobra.Command, _ []string) error { return m.run(c.Context()) },
	}
	c.Flags().BoolVar(&m.yes, "yes", false, "skip the confirmation prompt")
	return c
}

func (m *mirrorForgetCmd) run(ctx context.Context) error {
	c, err := m.app.client()
	if err != nil {
		return err
	}
	m.app.say("- discard the history that is queued for the mirror")
	if err := m.app.confirm(m.yes, "Stop keeping history for a mirror?"); err != nil {
		return err
	}
	if err := c.ForgetMirror(ctx); err != nil {
		return err
	}
	m.app.say("the cluster no longer keeps history for a mirror")
	return nil
}
