package setup

import (
	"context"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/provision"
)

type upgradeCmd struct {
	machines
	user string
}

func newUpgrade(a *cli.App) *cobra.Command {
	u := &upgradeCmd{app: a}
	c := &cobra.Command{
		Use: "upgrade [machine]...", Short: "Upgrade the cluster's nodes over SSH, one at a time",
		Long: `Installs a newer package on each node, the leader last. A node that does not become ready returns to its previous version, and the
command stops. All nodes must be ready before the next one is restarted. Without arguments, it connects to the addresses of the nodes.

` + machinesHelp,
		Example: "  kontiki cluster upgrade --package bin\n  kontiki cluster upgrade admin@a admin@b admin@c",
		RunE:    a.WithClient(u.run),
	}
	u.addFlags(c)
	c.Flags().StringVar(&u.user, "ssh-user", "root", "the `user` to sign in as if no machines are given")
	return c
}

func (u *upgradeCmd) run(ctx context.Context, c *client.Client, targets []string) error {
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	if len(targets) == 0 {
		for _, p := range status.Peers {
			host, _, _ := net.SplitHostPort(p.APIAddr) // a node's address always has a port
			targets = append(targets, u.user+"@"+host)
		}
	}
	defer u.ssh.Close()
	setup, err := u.connect(ctx, targets)
	if err != nil {
		return err
	}
	steps, err := provision.Upgrade(ctx, c, status.ID, setup.Hosts, setup.Packages)
	if err != nil {
		return err
	}
	for _, p := range status.Peers {
		if !slices.ContainsFunc(setup.Hosts, func(h *provision.Host) bool { return h.Name == p.ID }) {
			u.app.Warn("node " + p.ID + " is on none of these machines, and is not upgraded")
		}
	}
	if err := u.apply(ctx, steps, "Upgrade the nodes?"); err != nil || u.dryRun {
		return err
	}
	return u.app.Result(map[string]int{"upgraded": len(steps)},
		"Upgraded %s. New features are enabled ten minutes after all nodes run the new version.\n  next: kontiki upgrade", cli.Count(len(steps), "node", "nodes"))
}
