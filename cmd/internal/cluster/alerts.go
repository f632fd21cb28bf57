package cluster

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

type alertsCmd struct {
	app    *cli.App
	filter client.AlertFilter
	all    bool
}

func newAlerts(a *cli.App) *cobra.Command {
	l := &alertsCmd{app: a}
	c := cli.Group("alerts", "List and silence alerts", func(c *cobra.Command, _ []string) error { return l.run(c.Context()) }, newAlertsSilence(a), newAlertsUnsilence(a))
	c.Long = `Lists open alerts, when they started and how to resolve them. A problem becomes an alert once it has lasted for the time in the
alerts.hold setting; kontiki status also shows newer problems. After a problem ends, its alert stays open for that time, or for up to
an hour if the problem keeps returning. Alerts are kept when the cluster's leader changes.`
	c.Example = "  kontiki alerts --all\n  kontiki alerts --since 24h --project hello"
	c.Flags().BoolVar(&l.all, "all", false, "include resolved alerts")
	c.Flags().StringVar(&l.filter.Since, "since", "", "include alerts resolved since this time: relative (24h) or a timestamp (2006-01-02T15:04:05Z)")
	c.Flags().StringVar(&l.filter.Project, "project", "", "filter by project")
	c.Flags().StringVar(&l.filter.Kind, "kind", "", "filter by kind")
	return c
}

func (l *alertsCmd) run(ctx context.Context) error {
	if _, err := cli.ParseSince(l.filter.Since); err != nil {
		return err
	}
	if !l.all && l.filter.Since == "" {
		l.filter.State = api.AlertOpen
	}
	c, err := l.app.Client()
	if err != nil {
		return err
	}
	var silences []fsm.Silence
	all, err := cli.ListAll(0, func(part client.List) (api.Page[api.AlertItem], error) {
		l.filter.List = part
		found, err := c.Alerts(ctx, l.filter)
		silences = found.Silences
		return found.Page, err
	})
	if err != nil {
		return err
	}
	if l.app.JSON {
		return l.app.PrintJSON(api.Alerts{Page: api.Page[api.AlertItem]{Items: append([]api.AlertItem{}, all...)}, Silences: append([]fsm.Silence{}, silences...)})
	}
	return l.print(all, silences)
}

func (l *alertsCmd) print(all []api.AlertItem, silences []fsm.Silence) error {
	if len(all) == 0 {
		l.app.Say("no alerts")
	} else if err := cli.PrintList(l.app, all, []string{"severity", "kind", "object", "began", "state"}, alertRow); err != nil {
		return err
	}
	var open []api.Alert
	quiet := map[string]bool{} // silences that are already shown next to their alert
	for _, a := range all {
		switch {
		case a.Silence != nil:
			quiet[a.Silence.Kind+" "+a.Silence.Object] = true
		case a.EndedAt == 0:
			open = append(open, api.Alert{Severity: a.Severity, Message: a.Message, Hint: a.Hint})
		}
	}
	PrintAlerts(l.app, open)
	for _, x := range silences {
		if !quiet[x.Kind+" "+x.Object] {
			l.app.Say("active silence with no matching alert: %s", silenceText(x))
		}
	}
	return nil
}

func alertRow(a api.AlertItem) []string {
	state := "open"
	switch {
	case a.EndedAt != 0:
		state = "resolved " + cli.Age(a.EndedAt)
	case a.Silence != nil:
		state = "silenced until " + cli.ShortTime(a.Silence.Until) + " by " + a.Silence.By + ": " + a.Silence.Reason
	}
	return []string{a.Severity, a.Kind, cli.OrDash(a.Object), cli.Age(a.BeganAt), state}
}

func silenceText(x fsm.Silence) string {
	return subjectOf(x.Kind, x.Object) + " until " + cli.ShortTime(x.Until) + ", by " + x.By + ": " + x.Reason
}

// PrintAlerts prints each alert with its next step.
func PrintAlerts(a *cli.App, alerts []api.Alert) {
	for _, one := range alerts {
		fmt.Fprintf(a.Out, "\n%s %s\n", a.OutColor().Message(one.Severity+":"), cli.Visible(one.Message))
		if one.Hint != "" {
			fmt.Fprintf(a.Out, "  next: %s\n", cli.Visible(one.Hint))
		}
	}
}
