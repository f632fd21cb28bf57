package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

type repairsCmd struct {
	app    *cli.App
	filter client.RepairFilter
	kind   string
}

func newRepairs(a *cli.App) *cobra.Command {
	r := &repairsCmd{app: a}
	c := &cobra.Command{
		Use: "repairs", Short: "List automatic repairs and their results", Args: cobra.NoArgs,
		Long:    `Lists repairs, newest first: what was repaired, on which node, why, and how long it took. The cluster keeps the latest 1,000 finished repairs.`,
		Example: "  kontiki repairs --since 1h\n  kontiki repairs --project hello --kind place",
		RunE:    func(c *cobra.Command, _ []string) error { return r.run(c.Context()) },
	}
	c.Flags().StringVar(&r.filter.Node, "node", "", "filter by node")
	c.Flags().StringVar(&r.filter.Project, "project", "", "filter by project")
	c.Flags().StringVar(&r.kind, "kind", "", "filter by kind: place, restart, remove, cleanup, forget, retire, fetch_image, fetch_blob or drop_blob")
	c.Flags().StringVar(&r.filter.Since, "since", "", "show unfinished repairs and repairs since this time: relative (10m) or a timestamp (2006-01-02T15:04:05Z)")
	return c
}

func (r *repairsCmd) run(ctx context.Context) error {
	if _, err := cli.ParseSince(r.filter.Since); err != nil {
		return err
	}
	c, err := r.app.Client()
	if err != nil {
		return err
	}
	r.filter.Kind = fsm.RepairKind(r.kind)
	all, err := cli.ListAll(0, func(l client.List) (api.Page[fsm.Repair], error) {
		r.filter.List = l
		return c.Repairs(ctx, r.filter)
	})
	if err != nil {
		return err
	}
	return cli.PrintList(r.app, all, []string{"ordered", "kind", "node", "what", "state", "took?", "attempt?", "reason?", "message"}, repairRow)
}

func repairRow(r fsm.Repair) []string {
	took := "-"
	if r.FinishedAt != 0 {
		took = fsm.Millis(max(0, r.FinishedAt-r.OrderedAt)).Std().String()
	}
	return []string{cli.Age(r.OrderedAt), string(r.Kind), r.Node, repairTarget(r), string(r.State), took, fmt.Sprint(r.Attempt), r.Reason, r.Message}
}

// repairTarget describes the target of a repair: an orphan, a blob, or part of a deployment.
func repairTarget(r fsm.Repair) string {
	switch {
	case strings.Contains(r.Object, ":"):
		return strings.TrimSpace(r.Project + " " + r.Object)
	case r.Digest != "":
		return r.Digest[:min(len(r.Digest), len("sha256:")+12)]
	}
	return cli.OrDash(strings.Join(strings.Fields(r.Project+" "+r.Deployment+" "+r.Object), " "))
}
