package database

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newStatus(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "status <project> [service]", Short: "Show a database's health and recoverable range", Args: cobra.RangeArgs(1, 2),
		Long: `Shows a database's health, and the roles and lag of its members. For PostgreSQL with a WAL archive, also shows the times to which
kontiki db restore can return it, the gaps between them, and where the WAL is stored. Times are in your time zone.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project, service := target(args)
			status, err := c.DatabaseStatus(ctx, project, service)
			if err != nil {
				return err
			}
			return showStatus(a, status)
		}),
	}
}

func showStatus(a *cli.App, status api.DatabaseStatus) error {
	if a.JSON {
		return a.PrintJSON(status)
	}
	field := func(name, format string, args ...any) {
		fmt.Fprintf(a.Out, "%-13s %s\n", name, fmt.Sprintf(format, args...))
	}
	d := status.Database
	field("Database:", "%s (%s)", strings.TrimSuffix(d.Project+"/"+d.Service, "/"), strings.TrimSuffix(string(d.Engine)+", "+string(d.Mode), ", "))
	field("Health:", "%s", d.Health.Status)
	field("Nodes:", "%s", cli.OrDash(strings.Join(d.Nodes, ", ")))
	r := status.Recovery
	if r == nil {
		field("Recoverable:", "from snapshots only; see kontiki volume snapshots %s", d.Project)
		return nil
	}
	if len(r.Ranges) == 0 {
		field("Recoverable:", "not yet")
	}
	for _, x := range r.Ranges {
		field("Recoverable:", "%s to %s", localTime(x.From), localTime(x.Until))
	}
	for _, x := range r.Gaps {
		field("Gap:", "%s to %s", localTime(x.From), localTime(x.Until))
	}
	for _, v := range status.Recovered {
		state := string(v.Status)
		if v.Status == fsm.SnapshotFailed {
			state += ": " + v.Error
		}
		field("Recovered:", "%s, in snapshot %d (%s)", localTime(v.Recovered.Time), v.Number, cli.Visible(state))
	}
	if status.Replication != nil {
		fmt.Fprintln(a.Out)
		if err := showMembers(a, *status.Replication); err != nil {
			return err
		}
	}
	var rows [][]string
	for _, c := range r.Copies {
		rows = append(rows, []string{c.Location, strconv.Itoa(c.Files), localTime(c.Until), cli.Visible(cmp.Or(c.Error, "ok"))})
	}
	if len(rows) > 0 {
		fmt.Fprintln(a.Out)
		if err := a.Table([]string{"wal location", "files", "last commit", "status"}, rows); err != nil {
			return err
		}
	}
	for _, warning := range r.Warnings {
		a.Warn(cli.Visible(warning))
	}
	return nil
}
