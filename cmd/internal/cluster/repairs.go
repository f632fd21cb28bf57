package cluster

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newRepairs(a *cli.App) *cobra.Command {
	var filter client.RepairFilter
	var kind string
	c := &cobra.Command{
		Use: "repairs", Short: "List automatic repairs and their results", Args: cobra.NoArgs,
		Long:    `Lists repairs, newest first: what was repaired, on which node, why, and how long it took. The cluster keeps the latest 1,000 finished repairs.`,
		Example: "  kontiki repairs --since 1h\n  kontiki repairs --project hello --kind place",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			if _, err := cli.ParseSince(filter.Since); err != nil {
				return err
			}
			c, err := a.Client()
			if err != nil {
				return err
			}
			filter.Kind = fsm.RepairKind(kind)
			all, err := cli.ListAll(0, func(l client.List) (api.Page[fsm.Repair], error) {
				filter.List = l
				return c.Repairs(ctx, filter)
			})
			if err != nil {
				return err
			}
			return cli.PrintList(a, all, []string{"ordered", "kind", "node", "what", "state", "took?", "attempt?", "reason?", "message"}, repairRow)
		},
	}
	c.Flags().StringVar(&filter.Node, "node", "", "filter by node")
	c.Flags().StringVar(&filter.Project, "project", "", "filter by project")
	c.Flags().StringVar(&kind, "kind", "", "filter by kind: place, restart, remove, cleanup, forget, retire, fetch_image, fetch_blob or drop_blob")
	c.Flags().StringVar(&filter.Since, "since", "", "show unfinished repairs and repairs since this time: relative (10m) or a timestamp (2006-01-02T15:04:05Z)")
	return c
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
		return strings.TrimSpace(r.Target() + " " + r.Object)
	case r.Digest != "":
		return r.Digest[:min(len(r.Digest), len("sha256:")+12)]
	}
	deployment := r.Deployment // it has been pruned, or the server does not return its number
	if r.Number != 0 {
		deployment = fmt.Sprint("#", r.Number)
	}
	return cli.OrDash(strings.Join(strings.Fields(r.Target()+" "+deployment+" "+r.Object), " "))
}
