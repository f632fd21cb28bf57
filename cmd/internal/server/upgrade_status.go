package server

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/buildinfo"
)

// upgradeStatusCmd is the part of kontiki upgrade that works on any machine.
type upgradeStatusCmd struct {
	app    *cli.App
	finish bool
}

func (u *upgradeStatusCmd) addFlags(c *cobra.Command) {
	c.Flags().BoolVar(&u.finish, "finish", false, "finish the upgrade now and enable the new version's features; this cannot be undone")
}

// progress shows the upgrade status of the nodes. With --finish it first raises the cluster's level.
func (u *upgradeStatusCmd) progress(ctx context.Context) error {
	c, err := u.app.Client()
	if err != nil {
		return err
	}
	request := c.Upgrade
	if u.finish {
		request = c.FinishUpgrade
	}
	up, err := request(ctx)
	if errs.CodeOf(err) == errs.NotFound {
		return levelsUnsupported(ctx, c)
	}
	if err != nil {
		return err
	}
	if u.app.JSON {
		return u.app.PrintJSON(up)
	}
	return u.print(up)
}

// levelsUnsupported returns the error for a node that predates feature levels.
func levelsUnsupported(ctx context.Context, c *client.Client) error {
	v, err := c.Version(ctx)
	if err != nil {
		return err
	}
	return errs.New(errs.UpgradePending, "node %s runs kontiki %s, which supports only feature level %d, so the cluster cannot enable newer features", v.Node, buildinfo.Display(v.Version), fsm.Level1).
		WithHint("upgrade kontiki on %s. To check the other nodes, connect to an upgraded node with kontiki upgrade --server …", v.Node)
}

func (u *upgradeStatusCmd) print(up api.Upgrade) error {
	if err := u.app.Table(nil, [][]string{{"level", fmt.Sprint(up.Level)}, {"next", nextLevel(up)}}); err != nil {
		return err
	}
	fmt.Fprintln(u.app.Out)
	rows := make([][]string, len(up.Nodes))
	for i, n := range up.Nodes {
		level, ready := "-", "-"
		if n.Level > 0 {
			level = fmt.Sprint(n.Level)
		}
		if n.Ready > 0 { // nodes of version 0.1.0 do not report Ready
			ready = round(n.Ready)
		}
		rows[i] = []string{n.ID, cli.OrDash(buildinfo.Display(n.Version)), level, ready, cli.OrDash(upgradeBlockers[n.Lacks])}
	}
	if err := u.app.Table([]string{"node", "version", "supports", "ready for", "waits for"}, rows); err != nil {
		return err
	}
	if up.Pending() {
		u.app.Say(`
  ! After the cluster moves to the next feature level, nodes with an older version fail to start, and may wrongly report a damaged snapshot.
    Keep the data of such a node, and upgrade kontiki on it.`)
	}
	if up.Next > 0 {
		u.app.Say("  next: wait, or finish now with kontiki upgrade --finish")
	}
	return nil
}

// upgradeBlockers describes what an upgrade is waiting for on a node.
var upgradeBlockers = map[string]string{api.LacksContact: "a response", api.LacksUpdate: "its upgrade", api.LacksTime: "ten minutes in the ready state"}

func nextLevel(up api.Upgrade) string {
	switch {
	case !up.Pending():
		return "none: no reachable node supports a higher feature level"
	case up.Next == 0:
		return fmt.Sprintf("level %d, once every node is upgraded and has been ready for ten minutes", up.Newest)
	}
	return fmt.Sprintf("level %d will be enabled in %s if all nodes stay ready", up.Next, round(up.In))
}

// round formats a duration in whole seconds.
func round(d fsm.Millis) string { return d.Std().Round(1e9).String() }
