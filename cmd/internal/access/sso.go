package access

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newSSO(a *cli.App) *cobra.Command {
	show := a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		config, err := c.SSO(ctx)
		if err != nil {
			return err
		}
		return printSSO(a, config)
	})
	c := cli.Group("sso", "Manage single sign-on", show,
		&cobra.Command{Use: "show", Short: "Show the provider and the group mappings", Args: cobra.NoArgs, RunE: show},
		newSSOSet(a), newSSOMap(a), newSSOUnmap(a), newSSODisable(a))
	c.Long = `With single sign-on, users sign in to the dashboard and to "kontiki login" through an OpenID Connect provider. They get the roles that
their groups are mapped to, and have no access otherwise. Local users and API tokens keep working.`
	return c
}

// changeSSO sends a change and prints the resulting configuration.
func changeSSO(ctx context.Context, a *cli.App, in api.SSOSet) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	config, err := c.SetSSO(ctx, in)
	if err != nil {
		return err
	}
	return printSSO(a, config)
}

func printSSO(a *cli.App, config fsm.SSO) error {
	if a.JSON {
		return a.PrintJSON(config)
	}
	ca := "system"
	if config.CA != "" {
		ca = "system and custom"
	}
	rows := [][]string{{"issuer", config.Issuer}, {"client ID", config.ClientID}, {"redirect URL", config.RedirectURL}, {"display name", cli.OrDash(config.DisplayName)},
		{"scopes", cmp.Or(strings.Join(config.Scopes, " "), "default")}, {"username claim", cmp.Or(config.UsernameClaim, "default")}, {"groups claim", config.GroupsClaim},
		{"session lifetime", config.SessionLifetime.Std().String()}, {"trusted CAs", ca}, {"allow private", strconv.FormatBool(config.AllowPrivate)}}
	for _, g := range config.Groups {
		rows = append(rows, []string{"group " + g.Name, grantsText(g.Grants)})
	}
	if err := a.Table(nil, rows); err != nil {
		return err
	}
	if len(config.Groups) == 0 {
		a.Say("no group has a role, so nobody can use single sign-on yet\n  next: kontiki sso map GROUP --role viewer")
	}
	return nil
}
