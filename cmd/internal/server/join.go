//go:build linux

package server

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/base/input"
	"kontiki/node"
)

type joinCmd struct {
	app       *cli.App
	node      *nodeConfig
	tokenFile string
}

func newJoin(a *cli.App) *cobra.Command {
	j := &joinCmd{app: a}
	c := &cobra.Command{
		Use: "join <URL of any node>", Short: "Join this machine to an existing cluster", Args: cobra.ExactArgs(1),
		Long: `Joins this machine to a cluster as a new node, using an empty data directory. Start the node afterwards with kontiki server.

Create the join token with kontiki token join. It is valid for one node, and contains the fingerprint that this machine uses to verify the cluster.
Pass it with --token-file (- for standard input), KONTIKI_JOIN_TOKEN or --token.

The settings and the path of the configuration file are saved in the data directory, so kontiki server needs only --data. Settings that contain
a password are not saved; the command lists those that you must pass to kontiki server again.`,
		Example: "  kontiki join --data /var/lib/kontiki --node n2 --advertise 10.0.0.2 --token-file token https://10.0.0.1:7400",
		RunE:    func(c *cobra.Command, args []string) error { return j.run(c.Context(), args[0]) },
	}
	j.node = addNodeFlags(a, c)
	c.Flags().StringVar(&j.tokenFile, "token-file", "", "`file` with the join token, - for standard input")
	return c
}

func (j *joinCmd) run(ctx context.Context, server string) error {
	if err := j.node.loadForNewNode(); err != nil {
		return err
	}
	cfg, err := j.node.config()
	if err != nil {
		return err
	}
	token, err := j.token()
	if err != nil {
		return err
	}
	owner := j.node.Owner()
	created, err := node.Join(ctx, node.JoinOptions{Config: cfg, NodeID: j.node.Text("node"), URL: server, Token: token})
	if err != nil {
		return cli.ConfigError(err)
	}
	if err := owner.Chown(cfg.DataDir); err != nil {
		return err
	}
	return j.app.Result(map[string]string{"cluster": created.ClusterID, "node": created.NodeID}, "node %s has joined cluster %s\n  next: %s", created.NodeID, created.ClusterID, j.node.StartCommand())
}

// token returns the join token from the flags or the environment.
func (j *joinCmd) token() (string, error) {
	if j.tokenFile != "" {
		text, err := j.app.Secret(j.tokenFile, "join token", false)
		return input.Trim(text), err
	}
	if token := input.Trim(cmp.Or(j.app.Access.Token, j.app.Getenv("KONTIKI_JOIN_TOKEN"))); token != "" {
		return token, nil
	}
	return "", cli.Usage("create a join token on the cluster with kontiki token join, and pass it with --token-file", "a join token is required")
}
