package cmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/inventory"
	"kontiki/node"
)

type peerRemoveCmd struct {
	app     *app
	yes     bool
	discard bool
}

func newPeerRemove(a *app) *cobra.Command {
	p := &peerRemoveCmd{app: a}
	c := &cobra.Command{
		Use: "remove <node>", Short: "Remove a node from the cluster for good", Args: cobra.ExactArgs(1),
		Long: `Removes a node from the cluster for good. Other nodes first take over what only this one serves. The ID can never be used
again: the machine may return under a new ID. A removal that would leave the cluster without a majority is refused.

Volumes do not move: projects that have some on this node stay stopped until you run kontiki volume restore or
kontiki volume accept-empty. The old volumes stay on the node's Docker engine, and are listed here.

A restored cluster keeps the data of volumes on its first node until they are put back. To remove that node before, give them
up with --discard-kept-volumes. The command says what is lost.

The node removes its containers before it stops. If it cannot be reached, this command prints the command that removes
them on its machine.

When you interrupt the command, or when it stops waiting after a minute, the removal continues.`,
		RunE: func(c *cobra.Command, args []string) error { return p.run(c.Context(), args[0]) },
	}
	c.Flags().BoolVar(&p.yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&p.discard, "discard-kept-volumes", false, "give up data of volumes that the node keeps since the cluster was restored")
	return c
}

func (p *peerRemoveCmd) run(ctx context.Context, id string) error {
	has := p.belongings(ctx, id)
	if len(has.Kept) > 0 && has.State != fsm.NodeLost && !p.discard {
		return fsm.RefuseKept(id, has.Kept)
	}
	p.app.say("- remove node %s; its ID can never be used again\n  ! projects with volumes there stop until the volumes are restored, or empty ones are accepted%s", id, removalPlan(has))
	if err := p.app.confirm(p.yes, fmt.Sprintf("Remove node %s for good?", id)); err != nil {
		return err
	}
	c, err := p.app.client()
	if err != nil {
		return err
	}
	remove := c.RemovePeer
	if p.discard {
		remove = c.DiscardPeer
	}
	if err := remove(ctx, id); err != nil {
		return err
	}
	gone, err := awaitGone(ctx, c, id)
	if err != nil {
		return err
	}
	if p.app.json {
		out := peerRemoved{Volumes: has.Volumes, Engine: has.Engine, Cleanup: has.Cleanup, Discarded: has.Kept}
		if out.Leaving = id; gone {
			out.Leaving, out.Removed = "", id
		}
		return p.app.printJSON(out)
	}
	if gone {
		p.app.say("removed node %s", id)
	} else {
		p.app.say("node %s is leaving: it is removed once other nodes serve what it serves", id)
	}
	p.app.say("%s  next: kontiki peers", whatStays(has))
	return nil
}

// peerRemoved is what the command prints with --json.
type peerRemoved struct {
	Removed string                `json:"removed,omitempty"`
	Leaving string                `json:"leaving,omitempty"`
	Engine  string                `json:"engine,omitempty"`
	Volumes []inventory.Belonging `json:"volumes,omitempty"` // they stay there
	Cleanup string                `json:"cleanup,omitempty"` // to be called on the node's machine
	// Discarded are the data that waited there to be put back.
	Discarded []fsm.KeptData `json:"discarded,omitempty"`
}

// askPlan is how long the cluster is asked what a node has: the removal does not depend on it.
const askPlan = 5 * time.Second

// belongings asks what the node has on its engine. Nodes of an earlier version do not know.
func (p *peerRemoveCmd) belongings(ctx context.Context, id string) (has api.PeerRemoval) {
	if !p.yes && !p.app.Terminal {
		return has // it will be refused
	}
	ctx, cancel := context.WithTimeout(ctx, askPlan)
	defer cancel()
	if c, err := p.app.client(); err == nil {
		has, _ = c.PeerRemoval(ctx, id)
	}
	return has
}

func removalPlan(has api.PeerRemoval) string {
	var b strings.Builder
	for _, k := range has.Kept {
		fmt.Fprintf(&b, "\n  - discard the data that volumes of project %s had on node %s before the restore: %s, %s", k.Project, k.From, strings.Join(k.Names, ", "), size(k.Size))
	}
	switch {
	case has.Cleanup != "":
		b.WriteString("\n  ! it cannot be reached: the containers that it has on its machine run on there")
	case len(has.Containers) > 0:
		fmt.Fprintf(&b, "\n  - it takes down its %s", count(len(has.Containers), "container", "containers"))
	}
	return b.String()
}

// whatStays says what is left on the node's machine, and what can be done about it there.
func whatStays(has api.PeerRemoval) string {
	var b strings.Builder
	if has.Cleanup != "" {
		fmt.Fprintf(&b, "  ! its containers may still run; to remove them, run on its machine: %s\n", has.Cleanup)
	}
	for _, v := range has.Volumes {
		inspect, remove := node.VolumeCommands(has.Engine, v.ID)
		fmt.Fprintf(&b, "  ! volume %s of project %s stays on its machine; look: %s; remove: %s\n", v.Name, v.Project, inspect, remove)
	}
	return b.String()
}

// leaveWait is how long the command waits for a node that has work to hand over.
const leaveWait = time.Minute

// awaitGone waits until the node is a member no more, and reports whether it is so. Answers that fail meanwhile say
// nothing: the node that is removed may be the one that was asked, or the leader.
func awaitGone(ctx context.Context, c *client.Client, id string) (bool, error) {
	limit, cancel := context.WithTimeout(ctx, leaveWait)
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
