//go:build linux

package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/config/nodeconf"
	"kontiki/internal/engine/teardown"
	"kontiki/node"
)

type recoverCmd struct {
	app  *cli.App
	data string
	yes  bool
	keep bool
}

func newRecover(a *cli.App) *cobra.Command {
	r := &recoverCmd{app: a}
	c := &cobra.Command{
		Use: "recover", Short: "Recover the cluster from this node after most voters are permanently lost", Args: cobra.NoArgs,
		Long: `Turns this node into a single-node cluster, using its data directory. This is a last resort for when a majority of the voters is permanently
lost and no leader can be elected. Stop the node first.

Acknowledged writes that had not reached this node are lost. If several nodes survive, recover the one with the highest log index. With
--keep-running, the others stay in the cluster with their volumes, snapshots and content. Otherwise they are removed too, and must rejoin with empty data directories.

Volume data on the removed nodes is also lost, and the projects that used it stay stopped. With snapshots in S3, run kontiki volume import-snapshots --restore first.
To start them from a snapshot that has a remaining copy, run kontiki node failover. Otherwise, run kontiki volume restore or kontiki volume accept-empty. A replicated database that has a remaining member continues after
kontiki db promote --accept-loss. A service with data in a host path or driver volume on a removed node is stopped; provide the data on a
remaining node and run kontiki start.

The command first contacts the other nodes, and refuses if they have a leader or form a quorum with this node; in that case just start this
node. It shows what would be lost, asks for confirmation, and backs up the log before changing it. After the recovery, the removed nodes can no longer connect.
If they return and form their own cluster, the recovered cluster raises an alert and makes them read-only (see kontiki fence).`,
		Example: "  kontiki recover --data /var/lib/kontiki",
		RunE:    func(c *cobra.Command, _ []string) error { return r.run(c.Context()) },
	}
	c.Flags().StringVar(&r.data, "data", "", "the node's data directory")
	c.Flags().BoolVar(&r.keep, "keep-running", false, "keep the other nodes that are still running in the cluster")
	cli.AddYesFlag(c, &r.yes)
	return c
}

func (r *recoverCmd) run(ctx context.Context) (err error) {
	if r.data == "" {
		if r.data, err = nodeSources(r.app).PackageData("sudo kontiki recover"); err != nil {
			return cli.ConfigError(err)
		}
	}
	if r.data == "" {
		return cli.Usage("kontiki recover --data /var/lib/kontiki", "--data is required")
	}
	owner := nodeconf.OwnerOf(r.data, false)
	if _, invalid := node.LoadIdentity(r.data); invalid == nil { // any other directory must keep its owners
		defer func() { err = cmp.Or(err, owner.Chown(r.data)) }() // deferred, so that ownership is also restored after a partial failure
	}
	start := nodeSources(r.app).StartCommand(r.data, owner)
	options := node.RecoverOptions{DataDir: r.data, Start: start, KeepRunning: r.keep}
	found, err := node.PreviewRecovery(ctx, options)
	if err != nil {
		return err
	}
	if !r.app.JSON {
		if err := r.show(found); err != nil {
			return err
		}
	}
	result := "a single-node cluster"
	if len(found.Kept) > 0 {
		result = "a cluster with " + strings.Join(found.Kept, ", ")
	}
	if err := r.app.Confirm(r.yes, describeLoss(found)+" Recover as "+result+"?"); err != nil {
		return err
	}
	options.MustKeep = found.Kept
	done, err := node.Recover(ctx, options)
	if err != nil {
		return err
	}
	if r.app.JSON {
		return r.app.PrintJSON(done)
	}
	r.app.Say("node %s is now %s; the previous log is saved in %s\n  next: %s", done.Node, result, done.Copy, start)
	for _, other := range done.Running {
		if !r.keep {
			r.app.Say("  then: node %s will stop because it is no longer in the cluster; rejoin its machine with a new ID and an empty data directory", other.Node)
		}
	}
	if len(done.Kept) > 0 {
		r.app.Say("  then: keep the removed nodes off until kontiki peers shows the kept nodes as ready, or those may rejoin the old cluster")
	}
	if done.S3 && len(done.Leave) > 0 {
		if done.FormerGeneration != "" {
			r.app.Say("  then: if you have not imported the snapshots since the previous recovery, do so first: kontiki volume import-snapshots --restore --generation %s", done.FormerGeneration)
		}
		r.app.Say("  then: S3 may have newer data than this node, also for its own volumes; import it: kontiki volume import-snapshots --restore")
	}
	for _, id := range done.Leave {
		if slices.ContainsFunc(done.Unmanaged, func(u node.UnmanagedService) bool { return u.Node == id }) {
			r.app.Say("  then: if the machine of node %s returns, its containers still write to their host paths; remove them there: %s", id, teardown.CleanupLine(done.Cluster, id))
		}
	}
	for _, project := range done.Databases {
		r.app.Say("  then: if a replicated database of project %s is unavailable, continue with its remaining member: kontiki db promote %[1]s --accept-loss (name the service if there are several)", project)
	}
	sayHowToStart(r.app, done.Unmanaged)
	return nil
}

// show prints the node's state and what the recovery would lose.
func (r *recoverCmd) show(found node.Recovery) error {
	rows := [][]string{{"cluster", found.Cluster}, {"node", found.Node}, {"log index", fmt.Sprint(found.Index)},
		{"last change", found.At.Std().Local().Format(time.DateTime)}, {"projects", fmt.Sprint(found.Projects)},
		{"content stored only on other nodes", fmt.Sprintf("%d blobs", len(found.Missing))}, {"nodes to be removed", cli.OrDash(strings.Join(found.Leave, ", "))}}
	for _, other := range found.Running {
		rows = append(rows, []string{"other running node (no quorum)", fmt.Sprintf("%s (last log index %d)", other.Node, other.Index)})
	}
	if found.LostSnapshots > 0 {
		rows = append(rows, []string{"snapshots that will be lost", fmt.Sprint(found.LostSnapshots)})
	}
	list := func(title string, volumes []node.LostVolumes) {
		for _, v := range volumes {
			rows = append(rows, []string{title, fmt.Sprintf("%s of project %s, on node %s", strings.Join(v.Names, ", "), v.Project, v.Node)})
			title = ""
		}
	}
	const title = "volumes that will be lost"
	if len(found.Volumes) == 0 {
		rows = append(rows, []string{title, "-"})
	}
	list(title, found.Volumes)
	list("stale volumes that will be lost", found.Stale)
	list("trash entries that lose their data", found.Trash)
	if err := r.app.Table(nil, rows); err != nil {
		return err
	}
	if len(found.Volumes) > 0 {
		r.app.Say("! the volumes lose their current data. After the recovery, kontiki volume list shows the snapshots that can replace it, including those in S3")
	}
	for _, u := range found.Unmanaged {
		r.app.Say("! %s will be stopped, because its data is in a host path or driver volume on node %s. Any deployment or move in progress in its project will be cancelled", u.Name(), u.Node)
	}
	for _, warning := range found.Warnings {
		r.app.Say("! %s", warning)
	}
	for _, project := range found.Databases {
		r.app.Say("! the replicated database of project %s loses members. If only one remains, commits that it lacks are lost unless they were archived", project)
	}
	for _, other := range found.Running {
		if other.Index > found.Index && !r.keep {
			r.app.Say("! node %s has more recent data. To keep that data, stop that node and run kontiki recover there instead", other.Node)
		}
	}
	if len(found.Running) > 0 && !r.keep {
		r.app.Say("! the running nodes will be removed too. To keep them and their data in the cluster, add --keep-running")
	}
	return nil
}

// maxProjectsInPrompt is the maximum number of projects listed in the prompt.
const maxProjectsInPrompt = 10

// describeLoss summarizes the data loss for the confirmation prompt.
func describeLoss(found node.Recovery) string {
	text := fmt.Sprintf("Changes that this node did not receive (after log index %d) will be lost.", found.Index)
	var projects []string
	for _, v := range found.Volumes {
		projects = append(projects, v.Project)
	}
	projects = slices.Compact(projects) // the volumes are sorted by project
	if more := len(projects) - maxProjectsInPrompt; more > 0 {
		projects = append(projects[:maxProjectsInPrompt], fmt.Sprintf("%d more", more))
	}
	if len(projects) > 0 {
		text += " These projects will also lose their volumes on other nodes: " + strings.Join(projects, ", ") + "."
	}
	if len(found.Kept) > 0 {
		text += " The removed nodes must stay off until the recovered cluster is running."
	}
	return text
}
