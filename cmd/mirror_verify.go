package cmd

import (
	"context"

	"github.com/spf13/cobra"
)

type mirrorVerifyCmd struct{ app *app }

func newMirrorVerify(a *app) *cobra.Command {
	m := &mirrorVerifyCmd{app: a}
	return &cobra.Command{
		Use: "verify", Short: "Verify the mirror against the cluster's state and correct it", Args: cobra.NoArgs,
		Long: `Compares the entire mirror with the cluster's state now; the leader otherwise does this gradually. Incorrect rows for existing objects are
corrected. Altered history rows are only reported, because the cluster no longer has their values.`,
		RunE: func(c *cobra.Command, _ []string) error { return m.run(c.Context()) },
	}
}

func (m *mirrorVerifyCmd) run(ctx context.Context) error {
	c, err := m.app.client()
	if err != nil {
		return err
	}
	found, err := c.VerifyMirror(ctx)
	if err != nil {
		return err
	}
	if m.app.json {
		return m.app.printJSON(found)
	}
	m.app.say("%s", findings(found))
	return nil
}
