package cmd

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/node"
)

type joinCmd struct {
	app       *app
	node      *nodeConfig
	tokenFile string
}

func newJoin(a *app) *cobra.Command {
	j := &joinCmd{app: a}
	c := &cobra.Command{
		Use: "join <URL of any node>", Short: "Make this machine a node of an existing cluster", Args: cobra.ExactArgs(1),
		Long: `Makes this machine a new node of a cluster, in an empty data directory. It does not start the node: kontiki server does.

The join token comes from kontiki token join on the cluster. It admits one node, and has the fingerprint by which this machine
recognizes the cluster. Give it in a file (--token-file, - for standard input), as KONTIKI_JOIN_TOKEN, or with --token.

The data directory keeps what is given here, so that kontiki server needs only --data. Of a configuration file it keeps the path.
What has a password in it is not kept: the command says what kontiki server has to be given again.`,
		Example: "  kontiki join --data /var/lib/kontiki --node n2 --advertise 10.0.0.2 --token-file token https://10.0.0.1:7400",
		RunE:    func(c *cobra.Command, args []string) error { return j.run(c.Context(), args[0]) },
	}
	j.node = addNodeFlags(a, c)
	c.Flags().StringVar(&j.tokenFile, "token-file", "", "`file` with the join token, - for standard input")
	return c
}

func (j *joinCmd) run(ctx context.Context, server string) error {
	if err := j.node.load("data", "node"); err != nil {
		return err
	}
	if err := cmp.Or(j.node.refuseFreePorts(), j.node.refuseSystem()); err != nil {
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
	owner := j.node.owner()
	made, err := node.Join(ctx, node.JoinOptions{Config: cfg, NodeID: j.node.text("node"), URL: server, Token: token})
	if err != nil {
		return configError(err)
	}
	if err := owner.take(cfg.DataDir); err != nil {
		return err
	}
	if j.app.json {
		return j.app.printJSON(map[string]string{"cluster": made.ClusterID, "node": made.NodeID})
	}
	j.app.say("node %s has joined cluster %s\n  next: %s", made.NodeID, made.ClusterID, j.node.serverLine())
	return nil
}

// token finds the join token.
func (j *joinCmd) token() (string, error) {
	if j.tokenFile != "" {
		text, err := j.app.secret(j.tokenFile, "join token", false)
		return strings.TrimSpace(text), err
	}
	if token := cmp.Or(j.app.access.token, j.app.Getenv("KONTIKI_JOIN_TOKEN")); token != "" {
		return token, nil
	}
	return "", usage("make one on the cluster: kontiki token join; give it with --token-file", "no join token is given")
}
