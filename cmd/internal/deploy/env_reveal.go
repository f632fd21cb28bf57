package deploy

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newEnvReveal(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "reveal <project> <name>", Short: "Print the value of one variable", Args: cobra.ExactArgs(2),
		Long: `Prints the value of a variable of the project or, if the project has none of that name, of its live deployment. The request is recorded
in the audit log. It requires the operator role and the setting reveal_variables.`,
		Example: "  kontiki env reveal shop STRIPE_KEY",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			if !cli.IsPathSegment(args[1]) {
				return cli.InvalidNameError("the variable", args[1], "kontiki env list "+args[0])
			}
			v, err := c.RevealVariable(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(v)
			}
			if a.Screen {
				v.Value = cli.Visible(v.Value)
			}
			_, err = fmt.Fprintln(a.Out, v.Value)
			return err
		}),
	}
}
