package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/plantext"
	"kontiki/inventory"
)

type peerRemoveCmd struct {
	app     *cli.App
	yes     bool
	discard bool
}

func newPeerRemove(a *cli.App) *cobra.Command {
	p := &peerRemoveCmd{app: a}
	c := &cobra.Command{
		Use: "remove <node>", Short: "Permanently remove a node from the cluster", Args: cobra.ExactArgs(1),
		Long: `Permanently removes a node from the cluster. Replicas that run only on this node are moved to other nodes first. The node's ID can never be
reused, but the machine can rejoin with a new ID. The removal is refused if the cluster would lose quorum, or while a service
runs there with its data in a host path or driver volume; stop that service first.

This command does not move volumes. Move them first with kontiki volume move or, if the node is lost, fail over with kontiki node failover.
Otherwise, projects with volumes on this node stay stopped until you run kontiki node failover, kontiki volume restore or kontiki volume accept-empty.
The old volumes stay on the node's Docker engine, and this command lists them.

The plan lists the node's volumes and trash entries, and the snapshots that only it has. A ready node stays until those snapshots are copied, or until it has been unreachable for
node_lost. A node that is away or lost is removed at once, and those snapshots are lost.

After kontiki restore, the first node holds the backup's volume data until the volumes are restored. To remove that node before then and discard the data, pass
--discard-kept-volumes. The command lists what is lost.

The node removes its containers before it stops, except those with databases or uploads outside their volumes. If it is unreachable,
this command prints a cleanup command to run on its machine.

The removal continues if you interrupt the command, or if it stops waiting after a minute.`,
		RunE: func(c *cobra.Command, args []string) error { return p.run(c.Context(), args[0]) },
	}
	cli.AddYesFlag(c, &p.yes)
	c.Flags().BoolVar(&p.discard, "discard-kept-volumes", false, "remove the node even if it holds unrestored volume data from a backup; that data is discarded")
	return c
}

func (p *peerRemoveCmd) run(ctx context.Context, id string) error {
	has, moves, err := p.fetchRemovalPlan(ctx, id)
	confirmable := p.yes || p.app.Terminal // otherwise the command shows what it can of the plan, and asks for --yes
	if err != nil && confirmable {
		return err
	}
	if len(has.Kept) > 0 && has.State != fsm.NodeLost && !p.discard && confirmable {
		return fsm.RefuseKept(id, has.Kept)
	}
	p.app.Say("- remove node %s; its ID can never be used again\n  ! projects with volumes on this node stay stopped until you fail over, restore the volumes or choose to start with empty volumes%s", id, removalPlan(has))
	for _, line := range plantext.NodeRemoval(has, moves) {
		p.app.Say("  %s %s", line.Mark, line.Text)
	}
	if err := p.app.Confirm(p.yes, fmt.Sprintf("Permanently remove node %s?", id)); err != nil {
		return err
	}
	c, err := p.app.Client()
	if err != nil {
		return err
	}
	if !p.yes {
		if err := c.CheckPeerRemoval(ctx, id, has.Digest()); err != nil {
			return err
		}
	}
	remove := c.RemovePeer
	if p.discard {
		remove = c.DiscardPeer
	}
	if err := remove(ctx, id); err != nil {
		return err
	}
	gone, err := awaitRemoved(ctx, c, id)
	if err != nil {
		return err
	}
	if p.app.JSON {
		out := peerRemoved{Volumes: has.Volumes, Engine: has.Engine, Cleanup: has.Cleanup, Discarded: has.Kept, Snapshots: has.Snapshots}
		if out.Leaving = id; gone {
			out.Leaving, out.Removed = "", id
		}
		return p.app.PrintJSON(out)
	}
	if gone {
		p.app.Say("removed node %s", id)
	} else {
		p.app.Say("node %s is leaving: it will be removed once other nodes have its replicas and data", id)
	}
	next := "kontiki peers"
	if len(has.Current) > 0 {
		next = "its volumes do not fail over automatically; to start their services from snapshots, run: kontiki node failover " + id + "\n  for volumes that no service uses, see: kontiki volume list"
	}
	p.app.Say("%s  next: %s", describeLeftovers(has), next)
	return nil
}

// peerRemoved is what the command prints with --json.
type peerRemoved struct {
	Removed string                `json:"removed,omitempty"`
	Leaving string                `json:"leaving,omitempty"`
	Engine  string                `json:"engine,omitempty"`
	Volumes []inventory.Belonging `json:"volumes,omitempty"` // volumes that stay on the node's engine
	Cleanup string                `json:"cleanup,omitempty"` // command to run on the node's machine
	// Discarded is the volume data on the node that had not been restored yet.
	Discarded []fsm.KeptData `json:"discarded,omitempty"`
	// Snapshots are those that only the node had when its removal began.
	Snapshots []fsm.ProjectSnapshots `json:"snapshots,omitempty"`
}

// fetchRemovalPlan fetches the data that is at risk on the node, and the replicas that would move. Older nodes do not report them.
func (p *peerRemoveCmd) fetchRemovalPlan(ctx context.Context, id string) (has api.PeerRemoval, moves api.DrainPlan, err error) {
	c, err := p.app.Client()
	if err != nil {
		return has, moves, err
	}
	if has, err = c.PeerRemoval(ctx, id); err == nil || errs.CodeOf(err) == errs.NotFound {
		moves, err = c.DrainPlan(ctx, id)
	}
	if errs.CodeOf(err) == errs.NotFound {
		err = nil
	}
	return has, moves, err
}

func removalPlan(has api.PeerRemoval) string {
	var b strings.Builder
	for _, k := range has.Kept {
		fmt.Fprintf(&b, "\n  - discard the unrestored backup of project %s's volumes (originally on node %s): %s, %s", k.Project, k.From, strings.Join(k.Names, ", "), cli.Size(k.Size))
	}
	risk := "they are lost if it fails before a ready node has copied them"
	if has.State.Unreachable() {
		risk = "they will be lost. To keep them, start the node before you remove it"
	}
	for _, s := range has.Snapshots {
		fmt.Fprintf(&b, "\n  ! only this node has these snapshots of project %s: %s; %s", s.Project, joinNumbers(s.Numbers), risk)
	}
	for _, project := range has.UnsentWAL {
		fmt.Fprintf(&b, "\n  ! the latest WAL segments of project %s may be only on this node; %s", project, risk)
	}
	switch {
	case has.Cleanup != "":
		b.WriteString("\n  ! the node is unreachable: its containers will keep running on its machine")
	case len(has.Containers) > 0:
		fmt.Fprintf(&b, "\n  - remove its %s", cli.Count(len(has.Containers), "container", "containers"))
	}
	return b.String()
}

func joinNumbers(numbers []uint64) string {
	var texts []string
	for _, n := range numbers {
		texts = append(texts, fmt.Sprint(n))
	}
	return strings.Join(texts, ", ")
}

// describeLeftovers lists what remains on the node's machine, with the commands to clean it up.
func describeLeftovers(has api.PeerRemoval) string {
	var b strings.Builder
	if has.Cleanup != "" {
		fmt.Fprintf(&b, "  ! the node's containers may still be running; to remove them, run this on its machine: %s\n", has.Cleanup)
	}
	for _, v := range has.Volumes {
		inspect, remove := engine.VolumeCommands(has.Engine, v.ID)
		if slices.Contains(has.Current, v.Project+"/"+v.Name) {
			fmt.Fprintf(&b, "  ! volume %s of project %s stays on the node's machine, and may be newer than its snapshots. Inspect it with %s; to use it, see kontiki volume import --help\n",
				v.Name, v.Project, inspect)
			continue
		}
		fmt.Fprintf(&b, "  ! volume %s of project %s stays on the node's machine. Inspect it with %s, or remove it with %s\n", v.Name, v.Project, inspect, remove)
	}
	return b.String()
}

// removalTimeout is how long the command waits for the node's replicas to move.
const removalTimeout = time.Minute

// awaitRemoved waits until the node is no longer a member, and reports whether that happened in time. Request errors are
// ignored, because the removed node may be the leader or the node that is queried.
func awaitRemoved(ctx context.Context, c *client.Client, id string) (bool, error) {
	limit, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		peers, err := c.Peers(limit)
		if err == nil && !slices.ContainsFunc(peers.Items, func(p api.Peer) bool { return p.ID == id }) {
			return true, nil
		}
		select {
		case <-tick.C:
		case <-limit.Done():
			return false, ctx.Err()
		}
	}
}
