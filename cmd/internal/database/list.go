package database

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list [project]", Short: "List databases", Args: cobra.MaximumNArgs(1),
		Long: `Lists the databases of one project, or of all projects that you can view. This includes the services of a compose file that
run PostgreSQL, MariaDB, Redis or Valkey. VARIABLE holds the URL of a database that was added with kontiki db add.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			databases, err := c.Databases(ctx, append(args, "")[0])
			if err != nil {
				return err
			}
			return showList(a, databases)
		}),
	}
}

func showList(a *cli.App, databases api.Databases) error {
	if a.JSON {
		return a.PrintJSON(databases)
	}
	if len(databases.Items) == 0 {
		a.Say("No databases.\n  next: kontiki db add <project> postgres")
		return nil
	}
	var rows [][]string
	for _, d := range databases.Items {
		rows = append(rows, []string{d.Project, cli.OrDash(d.Service), string(d.Engine), string(d.Health.Status), cli.OrDash(strings.Join(d.Nodes, ", ")),
			cli.OrDash(d.Variable), cli.OrDash(string(d.Mode)), cli.OrDash(shortImage(d))})
	}
	return a.Table([]string{"project", "service", "engine", "health", "nodes", "variable", "mode?", "image"}, rows)
}

func shortImage(d api.Database) string {
	return cli.Visible(strings.TrimPrefix(d.Image, "docker.io/library/"))
}
