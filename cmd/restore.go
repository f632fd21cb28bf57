package cmd

import (
	"cmp"
	"context"
	"io"
	"os"

	"github.com/spf13/cobra"

	"kontiki/node"
)

type restoreCmd struct {
	app  *app
	node *nodeConfig
	key  keyFlags
}

func newRestore(a *app) *cobra.Command {
	r := &restoreCmd{app: a}
	c := &cobra.Command{
		Use: "restore <backup>", Short: "Make a new cluster from a backup, with this machine as its first node", Args: cobra.ExactArgs(1),
		Long: `Makes a cluster from a file of kontiki backup, in an empty data directory. The file is read whole before anything is written. It does not
start the node: kontiki server does. More nodes join as they join any cluster.

The cluster keeps its ID, certificate authority, tokens, webhooks and secrets, so that commands and git servers only need the new address. The
nodes of before are no members any more and are refused: give this one an ID that none of them had. Sites are served as soon as the node
runs, containers when it has an engine. The data of volumes, if the backup has them, wait on this node, and are put back before a project's first
container starts, on whichever node that is. Deployments that were running in the backup end, or are made again on this node.

The data directory keeps what is given here, so that kontiki server needs only --data. Of a configuration file it keeps the path.
What has a password in it is not kept: the command says what kontiki server has to be given again.`,
		Example: "  kontiki restore --data /var/lib/kontiki --node n4 --advertise 10.0.0.4 cluster.age",
		RunE:    func(c *cobra.Command, args []string) error { return r.run(c.Context(), args[0]) },
	}
	r.node = addNodeFlags(a, c)
	r.key.add(c)
	return c
}

func (r *restoreCmd) run(ctx context.Context, file string) error {
	if err := r.node.load("data", "node"); err != nil {
		return err
	}
	if err := cmp.Or(r.node.refuseFreePorts(), r.node.refuseSystem()); err != nil {
		return err
	}
	r.node.prefer("log_level", "warn") // how a log begins is nobody's news here
	cfg, err := r.node.config()
	if err != nil {
		return err
	}
	with, err := r.app.openers(r.key)
	if err != nil {
		return err
	}
	owner := r.node.owner()
	m, err := node.Restore(ctx, node.RestoreOptions{Config: cfg, NodeID: r.node.text("node"), With: with, Open: func() (io.ReadCloser, error) { return os.Open(file) }})
	if err != nil {
		return configError(err)
	}
	if err := owner.take(cfg.DataDir); err != nil {
		return err
	}
	id, err := node.LoadIdentity(cfg.DataDir)
	if err != nil {
		return err
	}
	server := "https://" + reachable(id.APIAddr, id.Advertise)
	if r.app.json {
		return r.app.printJSON(map[string]any{"backup": m, "node": id.NodeID, "server": server, "fingerprint": id.Fingerprint})
	}
	if err := r.app.showBackup(file, m); err != nil {
		return err
	}
	r.app.say(`
restored cluster %s with node %s
  next: %s
  then, with a token of before: kontiki context set --server %s --ca %s --token-file -
  or, when none is left: kontiki token create <name> --data %s`, m.Cluster, id.NodeID, r.node.serverLine(), server, id.Fingerprint, shellWord(cfg.DataDir))
	return nil
}
