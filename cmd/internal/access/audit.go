package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

type auditCmd struct {
	app    *cli.App
	filter client.AuditFilter
	format string
	limit  int
}

func newAudit(a *cli.App) *cobra.Command {
	u := &auditCmd{app: a}
	c := &cobra.Command{
		Use: "audit", Short: "Show the audit log", Args: cobra.NoArgs,
		Long: `Lists changes, newest first. Each entry shows the user, token and address of the request, and whether it was refused. The cluster keeps the
latest 10,000 entries; a PostgreSQL mirror keeps all of them.`,
		Example: "  kontiki audit --since 7d --who ops\n  kontiki audit --object shop --action deployment\n  kontiki audit --refused --format csv > refused.csv",
		RunE:    func(c *cobra.Command, _ []string) error { return u.run(c.Context()) },
	}
	f := c.Flags()
	f.StringVar(&u.filter.Who, "who", "", "filter by user, token or address")
	f.StringVar(&u.filter.Action, "action", "", "filter by action, such as deployment.create, or deployment for all deployment actions")
	f.StringVar(&u.filter.Object, "object", "", "filter by project, node or other object")
	f.BoolVar(&u.filter.Refused, "refused", false, "show only refused requests")
	f.StringVar(&u.filter.Since, "since", "", "show changes since this time: relative (7d) or a timestamp (2006-01-02T15:04:05Z)")
	f.StringVar(&u.filter.Until, "until", "", "show changes before this time: relative (7d) or a timestamp")
	f.StringVar(&u.format, "format", "", "export all matching entries as csv or jsonl (one JSON document per line)")
	f.IntVar(&u.limit, "limit", 100, "maximum number of entries; 0 for all")
	return c
}

func (u *auditCmd) run(ctx context.Context) error {
	for _, text := range []string{u.filter.Since, u.filter.Until} {
		if _, err := cli.ParseSince(text); err != nil {
			return err
		}
	}
	switch {
	case u.limit < 0:
		return cli.Usage("specify 0 or a positive number", "invalid --limit %d", u.limit)
	case u.format != "" && u.format != api.FormatCSV && u.format != api.FormatJSONLines:
		return cli.Usage("use csv or jsonl", "invalid --format %q", u.format)
	}
	c, err := u.app.Client()
	if err != nil {
		return err
	}
	if u.format != "" {
		return c.ExportAudit(ctx, u.filter, u.format, u.app.Out)
	}
	all, err := cli.ListAll(u.limit, func(l client.List) (api.Page[fsm.Audit], error) {
		u.filter.List = l
		return c.Audit(ctx, u.filter)
	})
	if err != nil {
		return err
	}
	return cli.PrintList(u.app, all, []string{"when", "who", "with?", "from?", "what", "object", "refused", "changes?"}, auditRow)
}

func auditRow(a fsm.Audit) []string {
	with := a.Via
	if with == "" && a.Token != a.Actor {
		with = a.Token
	}
	return []string{cli.Age(a.At), a.Actor, cli.OrDash(with), cli.OrDash(a.Address), string(a.Action), cli.OrDash(a.Object), cli.OrDash(a.Refused), cli.OrDash(a.Changes)}
}
