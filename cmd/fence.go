package cmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
)

func newFence(a *app) *cobra.Command {
	c := group("fence", "Show whether this node is fenced (read-only), and the nodes removed by kontiki recover", func(c *cobra.Command, _ []string) error {
		return runFence(c.Context(), a)
	}, newFenceLift(a), newFenceForget(a))
	c.Long = `After kontiki recover, the removed nodes may come back and form a second cluster. The recovered cluster checks their addresses for
90 days, raises a critical alert if one responds, and fences it. A fenced cluster refuses changes, but keeps running its containers and
serving users, reads and backups.

This command lists the removed nodes, and shows whether the node that responds is fenced.`
	return c
}

func runFence(ctx context.Context, a *app) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	now, err := c.Fencing(ctx)
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(now)
	}
	if now.Fence != nil {
		a.say("node %s: %s\n  next: %s", now.Node, now.Fence.Message(), now.Fence.Hint())
	} else {
		a.say("node %s is not fenced", now.Node)
	}
	if len(now.Former) == 0 {
		return nil
	}
	var rows [][]string
	for _, n := range now.Former {
		rows = append(rows, []string{n.ID, n.Address, dateOf(n.RecoveredAt), string(n.State), orDash(n.Reason)})
	}
	return a.table([]string{"former node", "address", "removed", "state", "reason"}, rows)
}

func newFenceLift(a *app) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "lift", Short: "Make a fenced cluster accept changes again", Args: cobra.NoArgs,
		Long: `Lifts the fence on all nodes of a fenced cluster. Use it if the recovery was a mistake and this is the cluster to keep. Stop the
recovered cluster first: the same recovery does not fence this cluster again, and their changes cannot be merged.`,
		Example: "  kontiki fence lift --server https://10.0.0.2:7400",
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := a.client()
			if err != nil {
				return err
			}
			if err := a.confirm(yes, "If the recovered cluster is still running, both will accept changes. Lift the fence?"); err != nil {
				return err
			}
			now, err := client.LiftFence(c.Context())
			if err != nil {
				return err
			}
			return reportFencing(a, now, "fence lifted: the cluster accepts changes again\n  next: remove the recovered node with kontiki peers remove <node>")
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

func newFenceForget(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "forget <node>", Short: "Stop monitoring a node that was removed by kontiki recover", Args: cobra.ExactArgs(1),
		Long:    "Permanently stops checking the address of a former node, which resolves its alert. If the node is fenced, it stays fenced.",
		Example: "  kontiki fence forget n2",
		RunE: func(c *cobra.Command, args []string) error {
			client, err := a.client()
			if err != nil {
				return err
			}
			now, err := client.ForgetFormerNode(c.Context(), args[0])
			if err != nil {
				return err
			}
			return reportFencing(a, now, fmt.Sprintf("node %s is no longer monitored", args[0]))
		},
	}
}

func reportFencing(a *app, now api.Fencing, done string) error {
	if a.json {
		return a.printJSON(now)
	}
	a.say("%s", done)
	if len(now.Pending) > 0 {
		a.say("! these nodes are unreachable and will apply the change when they reconnect: %s", strings.Join(now.Pending, ", "))
	}
	return nil
}
