package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

func newSettings(a *cli.App) *cobra.Command {
	get := a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		s, err := c.Settings(ctx)
		if err != nil {
			return err
		}
		return printSettings(a, s)
	})
	set := &cobra.Command{
		Use: "set <name>=<value>…", Short: "Change settings", Args: cobra.MinimumNArgs(1),
		Long: `Changes the given settings. An empty value removes a per-phase setting. If stuck_phases.<phase> is not set, the "stuck" setting applies to that
deployment phase. If deadlines.<phase> is not set, the phase has no timeout.

An empty value also resets an alert setting to its default, and unsets an address, certificate, mail or backup setting. "kontiki settings"
does not list unset settings. A change that deletes deployments, logs or backups, or turns off a protection, prints a warning. Available settings:

` + settingsHelp(),
		Example: `  kontiki settings set base_domain=apps.example.org keep=10
  kontiki settings set deadlines.building=45m
  kontiki settings set stuck_phases.building=
  kontiki settings set acme_email=admin@example.org api_domain=kontiki.example.org
  kontiki settings set public_addresses=203.0.113.1,203.0.113.2
  kontiki settings set mail_server=mail.example.org:587 mail_from=kontiki@example.org`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			old, err := c.Settings(ctx)
			if err != nil {
				return err
			}
			changes, err := settingChanges(args)
			if err != nil {
				return err
			}
			if err := checkHosts(old, changes); err != nil {
				return err
			}
			for _, loss := range plantext.SettingsLosses(old, changes) { // no prompt: released scripts may run on a terminal
				a.Warn(loss)
			}
			s, err := c.UpdateSettings(ctx, changes)
			if err != nil {
				return err
			}
			if s.BaseDomain != old.BaseDomain {
				printRedirectNotice(ctx, a, c, old.BaseDomain, s.BaseDomain)
			}
			moved := s.SnapshotsTo != old.SnapshotsTo || s.BackupEndpoint != old.BackupEndpoint || s.BackupCredential != old.BackupCredential
			if s.SnapshotsTo != "" && moved && s.BackupEvery == 0 {
				a.Notice("If the cluster is lost, only a backup that is created from now on can restore these snapshots. Create one: kontiki backup cluster.age")
			}
			return printSettings(a, s)
		}),
	}
	return cli.Group("settings", "Show and change the cluster's settings", get,
		&cobra.Command{Use: "get", Short: "Show the settings", Args: cobra.NoArgs, RunE: get}, set)
}

func printSettings(a *cli.App, s fsm.Settings) error {
	if a.JSON {
		return a.PrintJSON(s)
	}
	flat, err := api.SettingTexts(s)
	if err != nil {
		return err
	}
	if s.ACMECA != "" {
		flat["acme_ca"] = shortCA(s.ACMECA)
	}
	rows := make([][]string, 0, len(flat))
	for name, text := range flat {
		rows = append(rows, []string{name, text})
	}
	slices.SortFunc(rows, func(x, y []string) int { return strings.Compare(x[0], y[0]) })
	return a.Table([]string{"setting", "value"}, rows)
}

// printRedirectNotice prints how long hosts under the old base domain are redirected. A cluster below level 5 does not
// redirect them.
func printRedirectNotice(ctx context.Context, a *cli.App, c *client.Client, old, now string) {
	status, err := c.Status(ctx)
	if err != nil {
		return // the settings were changed regardless
	}
	for _, f := range status.FormerBases {
		if f.Domain == old {
			a.Say("subdomains of %s are redirected to subdomains of %s for 30 days, until %s", old, now, f.Until.Std().Local().Format("2006-01-02 15:04"))
		}
	}
}

// settingChanges converts name=value arguments to the body of a PATCH request. An empty per-phase duration becomes
// null, which unsets it.
func settingChanges(args []string) (map[string]any, error) {
	changes := map[string]any{}
	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		name, text, err := fromFile(name, text)
		if err != nil {
			return nil, err
		}
		setting, known := api.SettingNamed(name)
		if !ok || !known {
			hint, names := "see the settings: kontiki settings set --help", []string{CAFile}
			for _, x := range api.AllSettings() {
				names = append(names, x.Name)
			}
			if near := errs.Nearest(name, names); near != "" && near != name {
				hint = "did you mean " + near + "?"
			}
			return nil, cli.Usage(hint, "%q is not a valid setting: use <setting>=<value>", arg)
		}
		err = setting.SettingsChange(changes, text)
		if kind := setting.Kind(); err != nil && text != "" && (kind == api.KindDuration || name == "https_port") {
			return nil, cli.ConfigError(err)
		}
		if err != nil {
			return nil, err
		}
	}
	return changes, nil
}

// checkHosts rejects changes that would make the base domain equal to the API domain.
func checkHosts(old fsm.Settings, changes map[string]any) error {
	base, host := old.BaseDomain, old.APIDomain
	for field, to := range map[string]*string{"base_domain": &base, "api_domain": &host} {
		if text, changed := changes[field].(string); changed {
			*to = text
		}
	}
	if host == "" || host != base {
		return nil
	}
	return cli.Usage("use different domains, such as base_domain=apps.example.org", "base_domain and api_domain cannot both be set to %s", host)
}
