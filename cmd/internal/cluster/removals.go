package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

type removalsCmd struct {
	app     *cli.App
	confirm string
	yes     bool
}

func newRemovals(a *cli.App) *cobra.Command {
	r := &removalsCmd{app: a}
	c := &cobra.Command{
		Use: "removals", Short: "List and approve bulk removals of orphaned files, containers and images", Args: cobra.NoArgs,
		Long: `Lists removals that need an operator's approval. Nodes automatically remove unused stored files (blobs), containers, site files and images. If a
node has unusually many, for example after the cluster's state was lost or restored, it removes nothing until you confirm with this command. The objects are
listed before you confirm. To inspect the blob sha256:abcd…, open blobs/sha256/ab/abcd… in the node's data directory. A confirmation applies
only once, and only to the number of removals shown.`,
		Example: "  kontiki removals\n  kontiki removals --confirm n1",
		RunE:    a.WithClient(r.run),
	}
	c.Flags().StringVar(&r.confirm, "confirm", "", "confirm the pending removals on this `node`")
	cli.AddYesFlag(c, &r.yes)
	return c
}

func (r *removalsCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	held := withPendingRemovals(status.Peers)
	if r.confirm == "" {
		return r.list(held, r.objects(ctx, c, held))
	}
	i := slices.IndexFunc(held, func(p api.Peer) bool { return p.ID == r.confirm })
	if i < 0 {
		return errs.New(errs.Conflict, "no removals on node %q require confirmation", r.confirm).WithHint("list pending removals: kontiki removals")
	}
	count := held[i].Removals.Held
	r.app.Say("- remove %d of the %d files, containers and images on node %s", count, held[i].Removals.Of, r.confirm)
	objects := r.objects(ctx, c, held[i:i+1])
	for _, o := range objects[:min(len(objects), maxObjectsInPrompt)] {
		r.app.Say("  %s", strings.Join(objectRow(o)[1:], "  "))
	}
	if more := len(objects) - maxObjectsInPrompt; more > 0 {
		r.app.Say("  and %d more: kontiki removals", more)
	}
	if err := r.app.Confirm(r.yes, "The cluster has no record of these files, containers or images. Remove them permanently?"); err != nil {
		return err
	}
	if err := c.ConfirmRemovals(ctx, r.confirm, count); err != nil {
		return err
	}
	return r.app.Result(map[string]any{"node": r.confirm, "confirmed": count}, "removals confirmed; the leader will schedule them within a minute\n  next: kontiki repairs --node %s", r.confirm)
}

// maxObjectsInPrompt is the maximum number of objects listed before the prompt.
const maxObjectsInPrompt = 20

// list prints the nodes with pending removals, then the objects.
func (r *removalsCmd) list(held []api.Peer, objects []api.HeldRemoval) error {
	if r.app.JSON {
		return r.app.PrintJSON(struct {
			cli.Items[api.Peer]
			Objects []api.HeldRemoval `json:"objects"`
		}{cli.Items[api.Peer]{Items: held}, objects})
	}
	err := cli.PrintList(r.app, held, []string{"node", "held back", "of", "confirmed", "since"}, func(p api.Peer) []string {
		held := p.Removals
		return []string{p.ID, fmt.Sprint(held.Held), fmt.Sprint(held.Of), fmt.Sprint(held.Allowed), cli.Age(held.Since)}
	})
	if err != nil || len(objects) == 0 {
		return err
	}
	fmt.Fprintln(r.app.Out)
	return cli.PrintList(r.app, objects, []string{"node", "object", "size", "project", "deployment"}, objectRow)
}

func objectRow(o api.HeldRemoval) []string {
	bytes := "-"
	if o.Bytes > 0 {
		bytes = cli.Size(o.Bytes)
	}
	return []string{o.Node, o.Object, bytes, cli.OrDash(o.Project), cli.OrDash(o.Deployment)}
}

// objects fetches the pending removals on these nodes from the leader. On error it prints a warning and returns none.
func (r *removalsCmd) objects(ctx context.Context, c *client.Client, held []api.Peer) []api.HeldRemoval {
	out := []api.HeldRemoval{}
	if len(held) == 0 {
		return out
	}
	pass, err := c.Reconcile(ctx, true)
	if err != nil {
		r.app.Say("! cannot list the objects: %v", err)
	}
	for _, o := range pass.Held {
		if slices.ContainsFunc(held, func(p api.Peer) bool { return p.ID == o.Node }) {
			out = append(out, o)
		}
	}
	return out
}

// withPendingRemovals returns the nodes with removals that need approval.
func withPendingRemovals(peers []api.Peer) []api.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p api.Peer) bool { return p.Removals.Held == 0 })
}
