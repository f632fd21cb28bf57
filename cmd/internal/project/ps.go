package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cluster"
	"kontiki/fsm"
)

func newPS(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "ps [project]", Short: "List replicas with their node, health, restarts, CPU and memory", Args: cobra.MaximumNArgs(1),
		Long: `Lists the replicas of a project's live deployment, or of all projects. The SINCE column shows the deployment that started the replica. CPU is a
percentage of one core. A value is "?" until it has been measured.`,
		Example: "  kontiki ps\n  kontiki ps shop --json",
		RunE:    func(c *cobra.Command, args []string) error { return listReplicas(c.Context(), a, cmp.Or(args...)) },
	}
}

func listReplicas(ctx context.Context, a *cli.App, project string) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	found, err := c.Replicas(ctx, project)
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(found)
	}
	if len(found.Items) == 0 {
		a.Say("No replicas: nothing is deployed yet.")
		return nil
	}
	rows := make([][]string, len(found.Items))
	for i, r := range found.Items {
		rows[i] = replicaRow(r)
	}
	if err := a.Table([]string{"project", "service", "replica", "since", "node", "health", "restarts", "cpu", "memory", "details"}, rows); err != nil {
		return err
	}
	for _, node := range slices.Sorted(maps.Keys(found.Unknown)) {
		a.Say("no usage data for node %s: %s", node, found.Unknown[node])
	}
	return nil
}

func replicaRow(r api.Replica) []string {
	cpu, memory := cluster.Percent(r.CPU), cluster.BytesOf(r.Memory)
	health, finished := string(r.Health), fsm.Condition{Status: r.Health, Reason: r.Reason}.Finished()
	if finished {
		health = "finished"
	}
	if r.Node == "" || r.Health == fsm.HealthStopped || finished {
		cpu, memory = "-", "-"
	}
	return []string{r.Project, cli.OrDash(r.Service), strconv.Itoa(r.Replica), fmt.Sprintf("#%d", r.Number), cli.OrDash(r.Node), health,
		strconv.Itoa(r.Restarts), cpu, memory, cli.OrDash(r.Reason)}
}
