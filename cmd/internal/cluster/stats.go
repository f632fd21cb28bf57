package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newStats(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "stats", Short: "Show statistics about containers, deployments and automatic repairs", Args: cobra.NoArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.Stats(ctx)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(s)
			}
			return a.Table(nil, statsRows(s))
		}),
	}
}

// statsRows formats the statistics. Unavailable values are shown as unknown, with the reason.
func statsRows(s api.Stats) [][]string {
	unknown := "unknown: " + cmp.Or(s.Unknown, "the leader was not queried")
	containers, zombies, pass, stuck := unknown, unknown, unknown, unknown
	if c := s.Containers; c != nil {
		containers = fmt.Sprintf("%d total: %d healthy, %d unhealthy, %d stopped; restarted %s", c.Total, c.Healthy, c.Unhealthy, c.Stopped, cli.Count(c.Restarts, "time", "times"))
	}
	if s.Zombies != nil {
		zombies = countsText(s.Zombies)
	}
	if s.Pass != nil {
		pass = passText(*s.Pass)
	}
	d := s.Deployments
	if d.Stuck != nil {
		stuck = fmt.Sprint(*d.Stuck)
	}
	rows := [][]string{{"leader", fmt.Sprintf("%s, term %d", cli.OrDash(s.Leader), s.Term)}, {"lag", countsText(s.Lag)},
		{"projects", countsText(s.Projects)}, {"containers", containers}, {"orphans", zombies},
		{"deployments", countsText(d.ByStatus)}, {"in phases", countsText(d.ByPhase)}, {"stuck", stuck},
		{"last hour", outcomeText(d.LastHour)}, {"last day", outcomeText(d.LastDay)},
		{"repairs done", countsText(s.Repairs)}, {"last pass", pass}}
	for _, node := range slices.Sorted(maps.Keys(s.Silent)) {
		rows = append(rows, []string{"not counted", "node " + node + ": " + s.Silent[node]})
	}
	return rows
}

// countsText formats names with their counts, sorted by name.
func countsText[K ~string, V int | uint64](numbers map[K]V) string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(numbers)) {
		words = append(words, fmt.Sprintf("%s %d", name, numbers[name]))
	}
	if len(words) == 0 {
		return "none"
	}
	return strings.Join(words, ", ")
}

func outcomeText(o api.OutcomeStats) string {
	if o.Succeeded+o.Failed == 0 {
		return "none finished"
	}
	text := fmt.Sprintf("%d succeeded, %d failed (%.0f%% success rate)", o.Succeeded, o.Failed, 100*o.SuccessRate)
	if o.Succeeded > 0 {
		text += fmt.Sprintf(", average duration %s", o.MeanDuration.Std())
	}
	return text
}

func passText(p api.PassInfo) string {
	if p.At == 0 {
		return "none since the leader was elected"
	}
	text := fmt.Sprintf("%s, took %s; %s and %s since the leader was elected", cli.Age(p.At), p.Took.Std(), cli.Count(int(p.Passes), "pass", "passes"), cli.Count(int(p.Commands), "state change", "state changes"))
	if len(p.Errors) > 0 {
		text += "; " + strings.Join(p.Errors, "; ")
	}
	return text
}

// HealthText formats a health status with its reason and start time.
func HealthText(c fsm.Condition) string {
	if c.Status == "" {
		return "not checked yet"
	}
	text := string(c.Status)
	if c.Reason != "" {
		text += ": " + c.Reason
	}
	if c.Since != 0 {
		text += " (since " + cli.Clock(c.Since) + ")"
	}
	return text
}
