package database

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newInspect(a *cli.App) *cobra.Command {
	var snapshot uint64
	var command api.ExecCommand
	c := &cobra.Command{
		Use: "inspect <project> [service] [-- option...]", Short: "Query a recovered copy of a PostgreSQL database", Args: clientArgs(&command),
		Long: `Runs psql on a temporary copy of the data that kontiki db restore --at has recovered. Nothing that you do there changes the database
or the snapshot. Options after -- are passed to psql. Exits with its exit code.`,
		Example: `  kontiki db inspect shop
  kontiki db inspect shop --snapshot 12 -- -c 'SELECT count(*) FROM orders'`,
		RunE: func(c *cobra.Command, args []string) error {
			command.Stdin, command.TTY = true, a.Terminal && a.Screen
			project, service := target(args[:len(args)-len(command.Args)])
			return a.RunSession(c.Context(), command, func(ctx context.Context, c *client.Client, command api.ExecCommand, streams client.Streams) (int, error) {
				number := snapshot
				if number == 0 {
					v, err := findRecovered(ctx, c, project, service, 0)
					if err != nil {
						return 0, err
					}
					number = v.Number
					a.Notice("Opening snapshot %d, which has the data of %s", number, zonedTime(v.Recovered.Time))
				}
				return c.InspectDatabase(ctx, project, service, number, command, streams)
			})
		},
	}
	c.Flags().Uint64Var(&snapshot, "snapshot", 0, "use the snapshot with this `number` (default: the most recent recovery)")
	return c
}
