package cluster

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

type silenceCmd struct {
	app    *cli.App
	lasts  time.Duration
	reason string
}

func newAlertsSilence(a *cli.App) *cobra.Command {
	s := &silenceCmd{app: a}
	c := &cobra.Command{
		Use: "silence <kind> [object] --reason <text>", Short: "Temporarily mute notifications for alerts", Args: cobra.RangeArgs(1, 2),
		Long: `Mutes notifications for alerts of one kind. To mute them only for one object, such as a node or project, add its name. The alerts stay open, and still notify if their severity
rises. When the silence expires, notifications are sent for alerts that are still open.`,
		Example: `  kontiki alerts silence disk_low n2 --for 4h --reason "replacing the disk"
  kontiki alerts silence node_away --for 30m --reason "network maintenance"`,
		RunE: func(c *cobra.Command, args []string) error { return s.run(c.Context(), args[0], objectOf(args)) },
	}
	c.Flags().DurationVar(&s.lasts, "for", 4*time.Hour, "duration of the silence, at most 720h")
	c.Flags().StringVar(&s.reason, "reason", "", "reason for the silence, visible to other users")
	return c
}

func objectOf(args []string) string {
	if len(args) < 2 {
		return ""
	}
	return args[1]
}

func (s *silenceCmd) run(ctx context.Context, kind, object string) error {
	if s.reason == "" {
		return cli.Usage(`add a reason, such as --reason "replacing the disk"`, "a silence requires a reason")
	}
	if s.lasts < time.Millisecond {
		return cli.Usage("specify a positive duration, such as 4h", "invalid --for %s", s.lasts)
	}
	c, err := s.app.Client()
	if err != nil {
		return err
	}
	created, err := c.Silence(ctx, api.SilenceSet{Kind: kind, Object: object, For: fsm.Millis(s.lasts.Milliseconds()), Reason: s.reason})
	if err != nil {
		return err
	}
	return s.app.Result(created, "silenced: %s\n  to end the silence: kontiki alerts unsilence %s", silenceText(created), subjectOf(kind, object))
}

// subjectOf formats the kind and object of a silence as command-line arguments.
func subjectOf(kind, object string) string {
	if object == "" {
		return kind
	}
	return kind + " " + object
}

func newAlertsUnsilence(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "unsilence <kind> [object]", Short: "Remove a silence", Args: cobra.RangeArgs(1, 2),
		Long:    "Removes the silence for the given kind and object. Notifications are sent for alerts that are still open.",
		Example: "  kontiki alerts unsilence disk_low n2",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runUnsilence(ctx, a, c, args[0], objectOf(args))
		}),
	}
}

func runUnsilence(ctx context.Context, a *cli.App, c *client.Client, kind, object string) error {
	if err := c.EndSilence(ctx, kind, object); err != nil {
		return err
	}
	return a.Result(map[string]string{"kind": kind, "object": object}, "notifications for %s are enabled again", subjectOf(kind, object))
}
