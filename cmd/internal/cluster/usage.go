package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

type usageCmd struct {
	app  *cli.App
	node string
}

func newUsage(a *cli.App) *cobra.Command {
	u := &usageCmd{app: a}
	c := &cobra.Command{
		Use: "usage [project]", Short: "Show CPU and memory usage of nodes and containers", Args: cobra.MaximumNArgs(1),
		Long: `Shows the current CPU and memory usage of nodes and containers, and the peak in the last hour. The busiest containers come first. Each node
takes a sample once a minute.

A node's CPU usage is a percentage of all its cores; a container's is a percentage of one core. Memory excludes the file cache. A "?" means
that there is no sample from the last minute.`,
		Example: "  kontiki usage\n  kontiki usage shop\n  kontiki usage --node n2",
		RunE:    a.WithClient(u.run),
	}
	c.Flags().StringVar(&u.node, "node", "", "filter by `node`")
	return c
}

func (u *usageCmd) run(ctx context.Context, c *client.Client, args []string) error {
	project := cmp.Or(args...)
	found, err := c.Usage(ctx, u.node, project)
	if err != nil {
		return err
	}
	if u.app.JSON {
		return u.app.PrintJSON(found)
	}
	if project == "" && len(found.Nodes) > 0 {
		rows := make([][]string, len(found.Nodes))
		for i, n := range found.Nodes {
			rows[i] = append([]string{n.Node}, usageCells(n.CPU, n.Memory)...)
		}
		if err := u.app.Table(append([]string{"node"}, usageHead...), rows); err != nil {
			return err
		}
		fmt.Fprintln(u.app.Out)
	}
	slices.SortStableFunc(found.Containers, func(a, b api.ContainerUsage) int { return cmp.Compare(currentValue(b.CPU), currentValue(a.CPU)) })
	rows := make([][]string, len(found.Containers))
	for i, c := range found.Containers {
		rows[i] = append([]string{c.Project, c.Node, c.Container[:min(len(c.Container), 12)]}, usageCells(c.CPU, c.Memory)...)
	}
	if err := u.app.Table(append([]string{"project", "node", "container"}, usageHead...), rows); err != nil {
		return err
	}
	for _, node := range slices.Sorted(maps.Keys(found.Unknown)) {
		u.app.Say("no usage data for node %s: %s", node, found.Unknown[node])
	}
	return nil
}

var usageHead = []string{"cpu", "highest", "memory", "highest", "limit"}

func usageCells(cpu, memory api.Measured) []string {
	limit := "-"
	if memory.Limit > 0 {
		limit = cli.Size(int64(memory.Limit))
	}
	return []string{Percent(cpu.Now), Percent(cpu.Max), BytesOf(memory.Now), BytesOf(memory.Max), limit}
}

// currentValue returns the current value, or -1 if it is unknown.
func currentValue(m api.Measured) float64 {
	if m.Now == nil {
		return -1
	}
	return *m.Now
}

func Percent(v *float64) string {
	if v == nil {
		return "?"
	}
	return fmt.Sprintf("%.0f %%", *v)
}

func BytesOf(v *float64) string {
	if v == nil {
		return "?"
	}
	return cli.Size(int64(*v))
}
