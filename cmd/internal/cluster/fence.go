package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newFence(a *cli.App) *cobra.Command {
	c := cli.Group("fence", "Show whether this node was made read-only (fenced) after a disaster recovery", a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		return runFence(ctx, a, c)
	}), newFenceLift(a), newFenceForget(a))
	c.Long = `Nodes removed by "kontiki recover" may come back and form a second cluster. To prevent this, the recovered cluster checks their addresses for
90 days. If a removed node responds, the recovered cluster raises a critical alert and makes that node read-only (fences it). A fenced cluster
refuses changes. It still runs its containers, serves traffic, and allows reads and backups.

This command lists the removed nodes, and shows whether the node that you are connected to is fenced.`
	return c
}

func runFence(ctx context.Context, a *cli.App, c *client.Client) error {
	now, err := c.Fencing(ctx)
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(now)
	}
	if now.Fence != nil {
		a.Say("node %s: %s\n  next: %s", now.Node, now.Fence.Message(), now.Fence.Hint())
	} else {
		a.Say("node %s is not fenced (not in read-only mode)", now.Node)
	}
	if len(now.Former) == 0 {
		return nil
	}
	var rows [][]string
	for _, n := range now.Former {
		rows = append(rows, []string{n.ID, n.Address, dateOf(n.RecoveredAt), string(n.State), cli.OrDash(n.Reason)})
	}
	return a.Table([]string{"former node", "address", "removed", "state", "reason"}, rows)
}

func newFenceLift(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "lift", Short: "Make a read-only (fenced) cluster accept changes again", Args: cobra.NoArgs,
		Long: `Makes all nodes of a fenced (read-only) cluster accept changes again. Use it if running kontiki recover was a mistake and you want to keep this
cluster. Stop the recovered cluster first. Otherwise both clusters accept changes, which cannot be merged later.`,
		Example: "  kontiki fence lift --server https://10.0.0.2:7400",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := a.Confirm(yes, "If the replacement cluster is still running, both clusters will accept changes. Make this cluster writable again?"); err != nil {
				return err
			}
			now, err := c.LiftFence(ctx)
			if err != nil {
				return err
			}
			return reportFencing(a, now, "fence lifted: the cluster accepts changes again\n  next: remove the node where you ran kontiki recover: kontiki peers remove <node>")
		}),
	}
	cli.AddYesFlag(c, &yes)
	return c
}

func newFenceForget(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "forget <node>", Short: "Dismiss the alert about a node removed by kontiki recover", Args: cobra.ExactArgs(1),
		Long:    "Resolves the alert about a node removed by kontiki recover. The cluster permanently stops checking whether that node is still running,\nand will not make it read-only if it returns. A node that is already read-only stays read-only.",
		Example: "  kontiki fence forget n2",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			now, err := c.ForgetFormerNode(ctx, args[0])
			if err != nil {
				return err
			}
			return reportFencing(a, now, fmt.Sprintf("the cluster no longer checks whether removed node %s is running, and will not alert about it", args[0]))
		}),
	}
}

func reportFencing(a *cli.App, now api.Fencing, done string) error {
	if a.JSON {
		return a.PrintJSON(now)
	}
	a.Say("%s", done)
	if len(now.Pending) > 0 {
		a.Say("! these nodes are unreachable and will apply the change when they reconnect: %s", strings.Join(now.Pending, ", "))
	}
	return nil
}
