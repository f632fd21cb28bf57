package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

type mirrorVerifyCmd struct{ app *cli.App }

func newMirrorVerify(a *cli.App) *cobra.Command {
	m := &mirrorVerifyCmd{app: a}
	return &cobra.Command{
		Use: "verify", Short: "Verify the PostgreSQL mirror against the cluster's state and correct it", Args: cobra.NoArgs,
		Long: `Compares the entire PostgreSQL mirror with the cluster's state now, instead of waiting for the leader's background check. Rows for objects that still exist are
corrected. Modified history rows are reported but cannot be corrected, because the cluster no longer stores the original values.`,
		RunE: func(c *cobra.Command, _ []string) error { return m.run(c.Context()) },
	}
}

func (m *mirrorVerifyCmd) run(ctx context.Context) error {
	c, err := m.app.Client()
	if err != nil {
		return err
	}
	found, err := c.VerifyMirror(ctx)
	if err != nil {
		return err
	}
	if m.app.JSON {
		return m.app.PrintJSON(found)
	}
	m.app.Say("%s", findings(found))
	return nil
}
