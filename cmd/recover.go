package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/internal/config"
	"kontiki/node"
)

type recoverCmd struct {
	app  *app
	data string
	yes  bool
}

func newRecover(a *app) *cobra.Command {
	r := &recoverCmd{app: a}
	c := &cobra.Command{
		Use: "recover", Short: "Make a cluster of this node alone, when the majority is lost for good", Args: cobra.NoArgs,
		Long: `Makes a cluster of this one node, with what is in its data directory. It is for the one case in which nothing else helps: the majority of
the nodes is lost for good, and so no leader can be elected. Stop the node first.

What was acknowledged and had not reached this node is lost, and so is what projects have in volumes on the other nodes: they stay stopped
until you run kontiki volume restore or kontiki volume accept-empty. If several nodes are left, recover the one that shows the highest log index, and let the others join again with empty data
directories.

The command asks the other nodes first, and refuses when they have a leader, or a majority together with this one: then start this node.
It says what is there and what would be lost, asks, and copies the log before it changes it. The other nodes are refused from then on. If
they come back and form a cluster, the recovered one raises an alert and fences them: see kontiki fence.`,
		Example: "  kontiki recover --data /var/lib/kontiki",
		RunE:    func(c *cobra.Command, _ []string) error { return r.run(c.Context()) },
	}
	c.Flags().StringVar(&r.data, "data", "", "the node's data directory")
	c.Flags().BoolVar(&r.yes, "yes", false, "do not ask")
	return c
}

func (r *recoverCmd) run(ctx context.Context) (err error) {
	if r.data == "" {
		if r.data, err = r.app.systemData(); err != nil {
			return err
		}
	}
	if r.data == "" {
		return usage("kontiki recover --data /var/lib/kontiki", "no data directory is given")
	}
	owner := ownerOf(r.data, false)
	defer func() { err = cmp.Or(err, owner.take(r.data)) }() // also when it ends half way
	start := r.startLine(owner)
	found, err := node.LookBehind(ctx, r.data, start)
	if err != nil {
		return err
	}
	if !r.app.json {
		if err := r.show(found); err != nil {
			return err
		}
	}
	if err := r.app.confirm(r.yes, whatIsLost(found)+" Make a cluster of this node alone?"); err != nil {
		return err
	}
	done, err := node.Recover(ctx, r.data, start)
	if err != nil {
		return err
	}
	if r.app.json {
		return r.app.printJSON(done)
	}
	r.app.say("node %s is a cluster of its own now; the log as it was is in %s\n  next: %s", done.Node, done.Copy, start)
	for _, other := range done.Running {
		r.app.say("  then: node %s ends, for it is no member any more; join its machine again under a new ID, on an empty data directory", other.Node)
	}
	return nil
}

// startLine is the command that starts the node as the user whose files they are: root would leave some there that this one cannot use.
func (r *recoverCmd) startLine(owner *owner) string {
	n := nodeConfig{app: r.app, values: map[string]config.Value{"data": {Text: r.data}}}
	if n.system = n.ofPackage(); n.system || owner == nil {
		return n.serverLine()
	}
	return "runuser -u " + owner.name + " -- " + n.serverLine()
}

// show says what there is, and what of the cluster is not here.
func (r *recoverCmd) show(found node.Recovery) error {
	rows := [][]string{{"cluster", found.Cluster}, {"node", found.Node}, {"log index", fmt.Sprint(found.Index)},
		{"last change", found.At.Std().Local().Format(time.DateTime)}, {"projects", fmt.Sprint(found.Projects)},
		{"content that only others had", fmt.Sprintf("%d blobs", len(found.Missing))}, {"nodes that are given up", orDash(strings.Join(found.Leave, ", "))}}
	for _, other := range found.Running {
		rows = append(rows, []string{"still runs, without a majority", fmt.Sprintf("%s, whose log ends at index %d", other.Node, other.Index)})
	}
	title := "volumes that are given up"
	for _, v := range found.Volumes {
		rows = append(rows, []string{title, fmt.Sprintf("%s of project %s, on node %s", strings.Join(v.Names, ", "), v.Project, v.Node)})
		title = ""
	}
	if len(found.Volumes) == 0 {
		rows = append(rows, []string{title, "-"})
	}
	if err := r.app.table(nil, rows); err != nil {
		return err
	}
	for _, other := range found.Running {
		if other.Index > found.Index {
			r.app.say("! node %s has more of the log: to keep that, stop it, and recover the cluster there", other.Node)
		}
	}
	return nil
}

// mostNamed is how many projects a question names.
const mostNamed = 10

// whatIsLost says it in a few words.
func whatIsLost(found node.Recovery) string {
	text := fmt.Sprintf("What was committed after log index %d is lost.", found.Index)
	var projects []string
	for _, v := range found.Volumes {
		projects = append(projects, v.Project)
	}
	projects = slices.Compact(projects) // they are sorted
	if more := len(projects) - mostNamed; more > 0 {
		projects = append(projects[:mostNamed], fmt.Sprintf("%d more", more))
	}
	if len(projects) > 0 {
		text += " So is what these projects have in volumes on other nodes: " + strings.Join(projects, ", ") + "."
	}
	return text
}
