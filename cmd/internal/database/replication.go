package database

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
)

func newMembers(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "members <project> [service]", Short: "Show the members of a replicated database", Args: cobra.RangeArgs(1, 2),
		Long: `Shows the role of each member of a replicated PostgreSQL service, and how much WAL each standby has yet to replay.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project, service := target(args)
			r, err := c.Replication(ctx, project, service)
			if err != nil {
				return err
			}
			return showMembers(a, r)
		}),
	}
}

func showMembers(a *cli.App, r api.Replication) error {
	if a.JSON {
		return a.PrintJSON(r)
	}
	var rows [][]string
	for _, m := range r.Members {
		rows = append(rows, []string{m.Name, m.Node, string(m.Role), string(m.State), lag(m), cli.Visible(m.Activity)})
	}
	fmt.Fprintf(a.Out, "%s: %s\n", r.Service, r.Summary())
	if r.Revert != nil {
		fmt.Fprintln(a.Out, r.Revert)
	}
	if err := a.Table([]string{"member", "node", "role", "state", "lag", "activity"}, rows); err != nil {
		return err
	}
	for _, m := range r.Members {
		if m.Problem != "" && m.Problem != m.Activity {
			a.Warn(fmt.Sprintf("member %s: %s", m.Name, cli.Visible(m.Problem)))
		}
	}
	return nil
}

func lag(m api.ReplicationMember) string {
	if m.Lag == nil {
		return "-"
	}
	return bytesize.Format(int64(min(*m.Lag, 1<<62)))
}

// Replicated returns the status of a deployment's running replicated databases, as far as it is available. d may be nil.
func Replicated(ctx context.Context, c *client.Client, d *fsm.Deployment) (out []api.Replication) {
	if d == nil {
		return nil
	}
	for _, s := range d.Services {
		if s.Postgres != fsm.PostgresReplicated || s.Health.Status == fsm.HealthStopped {
			continue
		}
		if r, err := c.Replication(ctx, d.Project, s.Name); err == nil {
			out = append(out, r)
		}
	}
	return out
}

// StatusRows returns the rows of kontiki status for a replicated database.
func StatusRows(r api.Replication) [][]string {
	rows := [][]string{{"database", r.Service + ": " + r.Summary()}}
	for _, m := range r.Members {
		text := fmt.Sprintf("%s on %s: %s", m.Role, m.Node, cli.Visible(m.Activity))
		if m.Lag != nil {
			text += ", lag " + lag(m)
		}
		rows = append(rows, []string{"", text})
	}
	return rows
}

func newSwitchover(a *cli.App) *cobra.Command {
	var in api.Switchover
	c := &cobra.Command{
		Use: "switchover <project> [service]", Short: "Make a standby the primary", Args: cobra.RangeArgs(1, 2),
		Long: `Moves the primary of a replicated PostgreSQL service to a standby. No commit is lost. Writes pause briefly, and clients must
reconnect.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project, service := target(args)
			before, _ := c.Replication(ctx, project, service) // the switchover reports any error
			r, err := c.SwitchOver(ctx, project, service, in)
			if err != nil {
				return err
			}
			former := cmp.Or(before.Primary, r.Primary) // the response to a retried request may already name the new primary
			if r, err = awaitPrimary(ctx, c, r); err != nil {
				return err
			}
			if in.To == "" && r.Primary == former || in.To != "" && r.Primary != in.To {
				return errs.New(errs.Conflict, "the standby did not take over, and the primary is on node %s; no commit was lost", r.Primary).
					WithHint("a standby takes over only if it responds and gets the last WAL within seconds, which an overloaded node can prevent. "+
						"Check the members, and try again: kontiki db members %s %s", project, r.Service)
			}
			return showMembers(a, r)
		}),
	}
	c.Flags().StringVar(&in.To, "to", "", "node of the new primary (default: the standby with the least lag)")
	return c
}

func newPromote(a *cli.App) *cobra.Command {
	var in api.Promote
	c := &cobra.Command{
		Use: "promote <project> [service]", Short: "Continue with the last member of a replicated database", Args: cobra.RangeArgs(1, 2),
		Long: `Makes the remaining member the primary after two members were permanently lost. Commits that only those two had are lost,
and their volumes become stale. Commits do not wait for a standby until two new members have joined. If the WAL archive may have
some of the lost commits, the command is refused until you have recovered them.

If a node is only down, start it instead: writes then resume with every commit.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project, service := target(args)
			r, err := c.PromoteDatabase(ctx, project, service, in)
			if err == nil && r.Health.Status == fsm.HealthStopped {
				a.Say("the database can now start with its remaining member: kontiki start %s %s", project, r.Service)
			} else if err == nil {
				r, err = awaitPrimary(ctx, c, r)
			}
			if err != nil {
				return err
			}
			a.Notice("If a lost node returns and is still a member, its stale volume may have the missing commits. To inspect them, run: kontiki volume restore %s --stale --node NODE --into OTHER-PROJECT", project)
			return showMembers(a, r)
		}),
	}
	c.Flags().BoolVar(&in.AcceptLoss, "accept-loss", false, "accept that acknowledged commits may be lost (required)")
	c.Flags().BoolVar(&in.IgnoreArchive, "ignore-archive", false, "also give up the commits that only the WAL archive has")
	return c
}

// promotionTimeout is how long a command waits for the new primary.
const promotionTimeout = 5 * time.Minute

// awaitPrimary waits until a database accepts writes after the switchover or promotion that r shows.
func awaitPrimary(ctx context.Context, c *client.Client, r api.Replication) (now api.Replication, err error) {
	ctx, cancel := context.WithTimeout(ctx, promotionTimeout)
	defer cancel()
	err = client.Await(ctx, "the new primary", func(ctx context.Context) (_ bool, err error) {
		now, err = c.Replication(ctx, r.Project, r.Service)
		return now.Writable && now.Phase != fsm.GroupSwitching && now.Epoch >= r.Epoch, err
	})
	return now, err
}
