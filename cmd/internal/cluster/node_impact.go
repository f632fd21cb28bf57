package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/volume"
	"kontiki/internal/plantext"
)

func newNodeImpact(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "impact <node>", Short: "Show what would happen if a node failed now", Args: cobra.ExactArgs(1),
		Long: `Simulates the failure of a node, without changing anything. It shows whether the cluster keeps
its quorum, which services move or go down, and how much volume data is at risk.

Nodes that are already unreachable are assumed to stay unreachable. Times exclude leader elections and container start-up.`,
		Example: "  kontiki node impact n2",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			impact, err := c.NodeImpact(ctx, args[0])
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(impact)
			}
			return showImpact(a, impact)
		}),
	}
}

func showImpact(a *cli.App, impact api.NodeImpact) error {
	summary := [][]string{{"node", impact.Node}, {"quorum", plantext.Quorum(impact.Quorum)}}
	var services, volumes [][]string
	for _, s := range impact.Services {
		project := s.Project
		if s.Preview != 0 {
			project = fmt.Sprintf("%s #%d", s.Project, s.Preview)
		}
		services = append(services, []string{project, cli.OrDash(s.Service), string(s.Outcome), plantext.ServiceImpact(s)})
	}
	for _, v := range impact.Volumes {
		risk, copies := "all data", "none"
		if len(v.Standbys) > 0 {
			if risk, copies = "nothing", strings.Join(v.Standbys, ", ")+" (replicated)"; !v.SurvivesNode() {
				risk = "commits that the standby has not received"
			}
		} else if s := v.ReplicatedSnapshot; s != nil {
			risk, copies = fmt.Sprintf("writes since snapshot %d (%s)", s.Number, cli.Age(s.Instant())), strings.Join(v.CopiesElsewhere(), ", ")
			if v.WALArchived {
				risk = "unarchived commits; at worst, " + risk
			}
		}
		volumes = append(volumes, []string{v.Project, v.Name, volume.Size(v), copies, risk})
	}
	if len(services) == 0 {
		summary = append(summary, []string{"services", "none affected"})
	}
	if len(volumes) == 0 {
		summary = append(summary, []string{"volumes", "none on this node"})
	}
	for _, d := range impact.FailedDeployments {
		summary = append(summary, []string{"deployment", fmt.Sprintf("#%d of project %s would fail: %s", d.Number, d.Project, d.Reason)})
	}
	for _, warning := range impact.Warnings {
		summary = append(summary, []string{"failover", warning})
	}
	return cmp.Or(a.Table(nil, summary),
		nextTable(a, []string{"project", "service", "outcome", "details"}, services),
		nextTable(a, []string{"project", "volume", "size?", "copies", "at risk"}, volumes))
}

// nextTable prints a blank line and a table, or nothing if there are no rows.
func nextTable(a *cli.App, head []string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(a.Out)
	return a.Table(head, rows)
}
