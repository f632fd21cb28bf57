package database

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

// selection holds the flags that select a database beyond its service.
type selection struct {
	target  api.ExecTarget
	options api.DatabaseOptions
}

func (s *selection) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&s.options.Database, "database", "", "use the server's database with this `name` (default: the one in the service's variables)")
	c.Flags().StringVar(&s.target.Deployment, "deployment", "", "use the preview with this `number` or ID instead of the live deployment")
}

func newShell(a *cli.App) *cobra.Command {
	var s selection
	var command api.ExecCommand
	c := &cobra.Command{
		Use: "shell <project> [service] [-- option...]", Short: "Open a database's interactive client",
		Long: `Runs psql, mariadb or redis-cli in the database's container, logged in as the application. Options after -- are passed to that
program. You can omit the service if the project has only one database. Exits with the program's exit code.`,
		Example: `  kontiki db shell shop
  kontiki db shell shop db -- -c 'SELECT count(*) FROM orders'
  kontiki db shell shop db < changes.sql`,
		Args: clientArgs(&command),
		RunE: func(c *cobra.Command, args []string) error {
			command.Stdin, command.TTY = true, a.Terminal && a.Screen
			s.target.Project, s.target.Service = target(args[:len(args)-len(command.Args)])
			return a.RunClient(c.Context(), command, func(ctx context.Context, c *client.Client, command api.ExecCommand, streams client.Streams) (int, error) {
				return c.DatabaseShell(ctx, s.target, s.options, command, streams)
			})
		},
	}
	s.addFlags(c)
	return c
}

// clientArgs checks the arguments "<project> [service] [-- option...]", and stores the options in command.
func clientArgs(command *api.ExecCommand) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if command.Args = nil; c.ArgsLenAtDash() >= 0 {
			command.Args = c.Flags().Args()[c.ArgsLenAtDash():]
		}
		if args = args[:len(args)-len(command.Args)]; len(args) > 2 {
			return cli.Usage(c.CommandPath()+" shop db -- -c 'SELECT 1'", "too many arguments: put -- before the client's options")
		}
		return cobra.MinimumNArgs(1)(c, args)
	}
}
