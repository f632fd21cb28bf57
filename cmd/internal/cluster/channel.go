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
	"kontiki/errs"
)

func newChannel(a *cli.App) *cobra.Command {
	c := cli.Group("channel", "Manage notification channels: webhook, email or chat", nil, newChannelSet(a), newChannelList(a), newChannelTest(a), newChannelDelete(a))
	c.Aliases = []string{"channels"}
	return c
}

func newChannelList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List channels and their delivery status", Args: cobra.NoArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := cli.ListAll(0, func(l client.List) (api.Page[api.Channel], error) { return c.Channels(ctx, l) })
			if err != nil {
				return err
			}
			return cli.PrintList(a, all, []string{"channel", "kind", "to", "project?", "events?", "last message?", "waiting", "problem"}, func(o api.Channel) []string {
				return []string{o.Name, string(o.Kind), channelTo(o), cli.OrDash(o.Project), strings.Join(o.Events, ","), cli.Age(o.Delivery.LastAt), fmt.Sprint(o.Waiting), cli.OrDash(o.Delivery.Error)}
			})
		}),
	}
}

// channelTo returns the destination of a channel's messages.
func channelTo(o api.Channel) string { return cmp.Or(strings.Join(o.To, ", "), o.Host) }

func newChannelTest(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "test <name>", Short: "Send a test message to a channel", Args: cobra.ExactArgs(1),
		Long: `Sends a test message from the node that handles the request, and reports the result. If the test succeeds, messages that were queued after
earlier failures are sent too.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			name := args[0]
			result, err := c.TestChannel(ctx, name)
			if err != nil {
				return err
			}
			if !result.Delivered {
				return errs.New(errs.Unavailable, "the test message was not delivered: %s", result.Error).WithHint("%s", cmp.Or(result.Hint, "check the channel: kontiki channel list"))
			}
			return a.Result(result, "the test message to channel %s was delivered", name)
		}),
	}
}

func newChannelDelete(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "delete <name>", Short: "Remove a channel", Args: cobra.ExactArgs(1), Aliases: []string{"remove"},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			name := args[0]
			o, err := c.Channel(ctx, name)
			if err != nil {
				return err
			}
			a.Say("- remove channel %s (sends to %s) and discard its %d queued events", o.Name, channelTo(o), o.Waiting)
			if err := a.Confirm(yes, "Remove channel "+name+"?"); err != nil {
				return err
			}
			if err := c.DeleteChannel(ctx, name); err != nil {
				return err
			}
			return a.Result(map[string]string{"removed": name}, "removed channel %s", name)
		}),
	}
	cli.AddYesFlag(c, &yes)
	return c
}
