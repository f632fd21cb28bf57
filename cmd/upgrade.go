package cmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

type upgradeCmd struct {
	app       *app
	finish    bool
	check     bool
	installed bool          // the new binary is already installed
	previous  string        // path of the previous binary, if installed is set
	resumed   bool          // an interrupted upgrade installed the new binary
	to        string        // path of the installed binary
	unit      string        // systemd unit
	restart   string        // restart command, used instead of the unit
	data      string        // data directory of this machine's node
	within    time.Duration // timeout for the node to become ready
	force     bool
	yes       bool
}

func newUpgrade(a *app) *cobra.Command {
	u := &upgradeCmd{app: a}
	c := &cobra.Command{
		Use: "upgrade", Short: "Upgrade this machine's node, or show the cluster's upgrade progress", Args: cobra.NoArgs,
		Long: `When run from a new binary, it replaces the installed binary, restarts this machine's node and waits until the node accepts writes. If the
node is not ready in time, the previous binary is restored. --check only reports whether the upgrade is possible, and in which order to upgrade
the nodes. Upgrade one node at a time; the cluster stays available.

The node is found through its systemd service, or among the processes that run the installed binary. Without systemd the command prints what to
restart, unless you pass a command with --restart.

When run from the installed binary, it shows the cluster's feature level and each node's version. A new version may support a higher level. The
cluster stays at its level until all nodes are upgraded, and until then each node can be downgraded.

Once all nodes have been ready on the new version for ten minutes, the cluster moves to the next level automatically; --finish does so
immediately. An unreachable node blocks this until it returns or is removed.

This step cannot be undone. A node that is started with an older version afterwards exits, and may claim that its snapshot is damaged and that
you should move its data away. The data is not damaged: keep it, and upgrade kontiki on that node.`,
		Example: "  ./kontiki upgrade --check\n  ./kontiki upgrade\n  kontiki upgrade\n  kontiki upgrade --finish",
		RunE:    func(c *cobra.Command, _ []string) error { return u.run(c.Context()) },
	}
	f := c.Flags()
	f.BoolVar(&u.finish, "finish", false, "move the cluster to the next level now")
	f.BoolVar(&u.check, "check", false, "only check whether the upgrade is possible, and show the node order")
	f.StringVar(&u.to, "to", "", "`path` of the installed binary (default that of the service, or kontiki in PATH)")
	f.StringVar(&u.unit, "unit", "kontiki.service", "the node's systemd `service`")
	f.StringVar(&u.restart, "restart", "", "`command` that restarts the node, instead of systemctl restart")
	f.StringVar(&u.data, "data", "", "data `directory` of this machine's node (default that of the service or process)")
	f.DurationVar(&u.within, "within", 3*time.Minute, "how long to wait for the node to become ready")
	f.BoolVar(&u.installed, "installed", false, "the new version is already installed: only restart the node")
	f.StringVar(&u.previous, "previous", "", "with --installed: `file` with the previous binary, which is restored if the new one fails")
	f.BoolVar(&u.force, "force", false, "restart the node even if other nodes are down and the cluster loses quorum meanwhile")
	f.BoolVar(&u.yes, "yes", false, "skip the confirmation prompt")
	return c
}

func (u *upgradeCmd) run(ctx context.Context) error {
	if u.installed != (u.previous != "") {
		return usage("kontiki upgrade --installed --previous FILE", "--installed and --previous must be used together")
	}
	if u.finish {
		return u.progress(ctx)
	}
	self, err := thisProgram()
	if err == nil && u.installed {
		u.previous, err = filepath.Abs(u.previous)
	}
	if err != nil {
		return err
	}
	m, err := u.find(ctx, self)
	if err != nil {
		return err
	}
	if u.installed && u.to != "" { // the new binary is not this program
		if self, err = programAt(ctx, m.binary); err != nil {
			return err
		}
	}
	if u.check {
		return u.runCheck(ctx, self, m)
	}
	if !u.installed {
		if there, err := u.isThere(ctx, self, m); err != nil || there {
			return cmp.Or(err, u.progress(ctx))
		}
	}
	return u.replace(ctx, self, m)
}

// progress shows the upgrade status of the nodes. With --finish it first raises the cluster's level.
func (u *upgradeCmd) progress(ctx context.Context) error {
	c, err := u.app.client()
	if err != nil {
		return err
	}
	ask := c.Upgrade
	if u.finish {
		ask = c.FinishUpgrade
	}
	up, err := ask(ctx)
	if errs.CodeOf(err) == errs.NotFound {
		return unaware(ctx, c)
	}
	if err != nil {
		return err
	}
	if u.app.json {
		return u.app.printJSON(up)
	}
	return u.print(up)
}

// unaware returns the error for a node that predates feature levels.
func unaware(ctx context.Context, c *client.Client) error {
	v, err := c.Version(ctx)
	if err != nil {
		return err
	}
	return errs.New(errs.UpgradePending, "node %s runs kontiki %s, which supports only level %d: the cluster stays at that level", v.Node, v.Version, fsm.Level1).
		WithHint("update kontiki on %s; to see the other nodes, ask one that is updated: kontiki upgrade --server …", v.Node)
}

func (u *upgradeCmd) print(up api.Upgrade) error {
	if err := u.app.table(nil, [][]string{{"level", fmt.Sprint(up.Level)}, {"next", nextLevel(up)}}); err != nil {
		return err
	}
	fmt.Fprintln(u.app.Out)
	rows := make([][]string, len(up.Nodes))
	for i, n := range up.Nodes {
		level, ready := "-", "-"
		if n.Level > 0 {
			level = fmt.Sprint(n.Level)
		}
		if n.Ready > 0 { // not reported by nodes of commit 112726b
			ready = round(n.Ready)
		}
		rows[i] = []string{n.ID, orDash(n.Version), level, ready, orDash(lacking[n.Lacks])}
	}
	if err := u.app.table([]string{"node", "version", "supports", "ready for", "waits for"}, rows); err != nil {
		return err
	}
	if up.Pending() {
		u.app.say(`
  ! After the cluster moves to the next level, nodes with an older version exit. Such a node may claim that its snapshot is damaged and
    that you should move its data away. Keep the data, and update kontiki there.`)
	}
	if up.Next > 0 {
		u.app.say("  next: wait, or finish now: kontiki upgrade --finish")
	}
	return nil
}

// lacking describes what an upgrade is waiting for on a node.
var lacking = map[string]string{api.LacksContact: "an answer", api.LacksUpdate: "its update", api.LacksTime: "more time in state ready"}

func nextLevel(up api.Upgrade) string {
	switch {
	case !up.Pending():
		return "none: no reachable node supports a higher level"
	case up.Next == 0:
		return fmt.Sprintf("%d, when every node is updated and has been ready for ten minutes", up.Newest)
	}
	return fmt.Sprintf("%d in %s, if all nodes stay ready", up.Next, round(up.In))
}

// round formats a duration in whole seconds.
func round(d fsm.Millis) string { return d.Std().Round(1e9).String() }
