package cluster

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

type logLevelCmd struct {
	app   *cli.App
	nodes []string
	span  time.Duration
}

var logLevels = []string{"debug", "info", "warn", "error"}

func newLogLevel(a *cli.App) *cobra.Command {
	l := &logLevelCmd{app: a}
	c := &cobra.Command{
		Use: "log-level <level>", Short: "Change the log level of running nodes", ValidArgs: logLevels,
		Args: cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		Long: `Sets the log level of all nodes, or of those given with --node, to debug, info, warn or error. With --for, the previous level is restored after that
time; otherwise the new level lasts until the node restarts.`,
		Example: "  kontiki log-level debug --for 10m\n  kontiki log-level info --node n2",
		RunE:    func(c *cobra.Command, args []string) error { return l.run(c.Context(), args[0]) },
	}
	c.Flags().StringSliceVar(&l.nodes, "node", nil, "change the log level of this node only; repeatable")
	c.Flags().DurationVar(&l.span, "for", 0, "how long the new level lasts, such as 10m")
	return c
}

// levelSet is the result for one node.
type levelSet struct {
	Node string `json:"node"`
	api.LogLevel
	Error string `json:"error,omitempty"`
}

func (l *logLevelCmd) run(ctx context.Context, level string) error {
	if l.span < 0 || l.span > 0 && l.span < time.Second {
		return cli.Usage("specify a duration such as 10m", "invalid --for %s", l.span)
	}
	c, err := l.app.Client()
	if err != nil {
		return err
	}
	nodes, err := l.chosen(ctx, c)
	if err != nil {
		return err
	}
	var out []levelSet
	var failed error
	for _, node := range nodes {
		now, err := c.SetLogLevel(ctx, node, api.LogLevel{Level: level, For: fsm.Millis(l.span.Milliseconds())})
		set := levelSet{Node: node, LogLevel: now}
		if err != nil {
			set.Error, failed = errs.From(err).Message, err
		}
		out = append(out, set)
	}
	if err := cli.PrintList(l.app, out, []string{"node", "level", "for"}, func(s levelSet) []string {
		if s.Error != "" {
			return []string{s.Node, "unchanged", s.Error}
		}
		return []string{s.Node, s.Level, levelDuration(s.For)}
	}); err != nil {
		return err
	}
	return failed
}

// chosen returns the nodes in --node, or all nodes.
func (l *logLevelCmd) chosen(ctx context.Context, c *client.Client) ([]string, error) {
	if len(l.nodes) > 0 {
		return l.nodes, nil
	}
	peers, err := c.Peers(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]string, len(peers.Items))
	for i, p := range peers.Items {
		all[i] = p.ID
	}
	return all, nil
}

func levelDuration(span fsm.Millis) string {
	if span == 0 {
		return "until restart"
	}
	return span.Std().String()
}
