package setup

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

// NewNodeAdd returns kontiki node add.
func NewNodeAdd(a *cli.App) *cobra.Command {
	m := &machines{app: a}
	c := &cobra.Command{
		Use: "add <machine>...", Short: "Add machines to the cluster over SSH", Args: cobra.MinimumNArgs(1),
		Long: `Checks the machines, installs Docker where it is missing, installs Kontiki's package, and joins each machine to the cluster that you are
signed in to.

` + machinesHelp,
		Example: "  kontiki node add root@d\n  kontiki node add admin@d --name d=n4 --advertise d=10.0.0.4",
		RunE:    a.WithClient(m.add),
	}
	m.addNodeFlags(c)
	return c
}

func (m *machines) add(ctx context.Context, c *client.Client, targets []string) error {
	me, err := c.Me(ctx)
	if err != nil {
		return err
	}
	if role := me.Lacks("POST /api/cluster/join-tokens", ""); role != "" { // before anything is installed
		return errs.New(errs.Forbidden, "adding a node requires the %s role on the cluster", role).WithHint("ask an administrator for that role")
	}
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	defer m.ssh.Close()
	setup, err := m.connect(ctx, targets)
	if err != nil {
		return err
	}
	steps, err := setup.Add(ctx, c, status.ID)
	if err != nil {
		return err
	}
	if err := m.apply(ctx, steps, "Add the machines?"); err != nil || m.dryRun {
		return err
	}
	var names []string
	for _, h := range setup.Hosts {
		names = append(names, h.Name)
	}
	return m.app.Result(map[string][]string{"nodes": names}, "The cluster now includes %s.\n  next: add them to your DNS records or load balancer", strings.Join(names, ", "))
}
