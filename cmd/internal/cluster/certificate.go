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
	"kontiki/fsm"
)

func newCertificate(a *cli.App) *cobra.Command {
	list := a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		all, err := cli.ListAll(0, func(l client.List) (api.Page[api.Certificate], error) { return c.Certificates(ctx, l) })
		if err != nil {
			return err
		}
		err = cli.PrintList(a, all, []string{"host", "certificate", "issuer", "until"}, func(o api.Certificate) []string {
			return []string{o.Host, o.From, cli.OrDash(o.Issuer), expiryDate(o.NotAfter, time.Now())}
		})
		if err != nil || a.JSON {
			return err
		}
		printProblems(a, all)
		health, err := c.MonitoringHealth(ctx)
		if err != nil { // an older node or a transient error: skip the alerts
			return nil
		}
		PrintAlerts(a, slices.DeleteFunc(health.Alerts, func(one api.Alert) bool { return one.Kind != "port_taken" }))
		return nil
	})
	c := cli.Group("certificate", "Manage HTTPS certificates", list,
		&cobra.Command{Use: "list", Short: "List hostnames and their certificates", Args: cobra.NoArgs, RunE: list},
		newCertificateSet(a), newCertificateRemove(a))
	c.Aliases = []string{"certificates"}
	c.Long = `Shows the source of each host's certificate ("own" if you uploaded it, "acme" if it was obtained automatically, or "none"), its issuer and its expiry date.
Problems are listed below the table with the next step.

The cluster obtains certificates automatically once acme_email is set.`
	c.Example = `  kontiki settings set acme_email=admin@example.org
  kontiki certificates`
	return c
}

// expiryDate formats an expiry date and the number of days left.
func expiryDate(end fsm.Time, now time.Time) string {
	if end == 0 {
		return "-"
	}
	day, left := end.Std().Local().Format(time.DateOnly), end.Std().Sub(now)
	if left < 0 {
		return day + " (expired)"
	}
	return fmt.Sprintf("%s (in %s)", day, cli.Count(int(left.Hours()/24), "day", "days"))
}

// maxHostsPerProblem is the maximum number of hosts listed for one problem.
const maxHostsPerProblem = 10

// printProblems prints the certificate problems, grouped by reason.
func printProblems(a *cli.App, all []api.Certificate) {
	type reason struct{ text, hint string }
	var order []reason
	hosts := map[reason][]string{}
	for _, o := range all {
		if o.Reason == "" {
			continue
		}
		r := reason{o.Reason, o.Hint}
		if hosts[r] == nil {
			order = append(order, r)
		}
		hosts[r] = append(hosts[r], o.Host)
	}
	for _, r := range order {
		names := hosts[r]
		text := strings.Join(names[:min(len(names), maxHostsPerProblem)], ", ")
		if more := len(names) - maxHostsPerProblem; more > 0 {
			text += fmt.Sprintf(" and %d more", more)
		}
		fmt.Fprintf(a.Out, "\n%s: %s\n", text, r.text)
		if r.hint != "" {
			fmt.Fprintf(a.Out, "  next: %s\n", r.hint)
		}
	}
}
