package access

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// LocalTokenFunc creates and prints an admin token, using the data directory of a node on this machine.
type LocalTokenFunc func(ctx context.Context, a *cli.App, data, name string) error

func newToken(a *cli.App, onNode LocalTokenFunc) *cobra.Command {
	return cli.Group("token", "Manage API tokens and join tokens", nil,
		newTokenJoin(a), newTokenCreate(a, onNode), newTokenList(a), newTokenRevoke(a))
}

func newTokenJoin(a *cli.App) *cobra.Command {
	var ttl time.Duration
	c := &cobra.Command{
		Use: "join", Short: "Create a token for joining one node", Args: cobra.NoArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			created, err := c.CreateJoinToken(ctx, fsm.Millis(ttl.Milliseconds()))
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(created)
			}
			a.Say("the token lets one node join, and is valid %s; on the new machine run:\n  kontiki join --node <name> --token-file <file with this token> <URL of any node>", expiryText(created.ExpiresAt.Std(), time.Now(), ttl))
			_, err = fmt.Fprintln(a.Out, created.Token)
			return err
		}),
	}
	c.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is valid, 1m to 168h")
	return c
}

// expiryText formats the expiry of a new token. The time comes from the issuing node's clock; if that clock differs
// from the local clock, the text also includes the token's lifetime and the clock skew.
func expiryText(expires, now time.Time, life time.Duration) string {
	at := expires.Local().Format(time.DateTime)
	ahead := expires.Add(-life).Sub(now).Round(time.Second)
	if ahead.Abs() < time.Minute {
		return "until " + at
	}
	where := "ahead of"
	if ahead < 0 {
		where = "behind"
	}
	return fmt.Sprintf("for %s, until %s (the issuing node's clock is %s %s this machine's clock)", life, at, ahead.Abs(), where)
}

type tokenCreateCmd struct {
	roles   []string
	app     *cli.App
	in      api.TokenCreate
	expires string
	data    string
	onNode  LocalTokenFunc
}

func newTokenCreate(a *cli.App, onNode LocalTokenFunc) *cobra.Command {
	t := &tokenCreateCmd{app: a, onNode: onNode}
	c := &cobra.Command{
		Use: "create <name>", Short: "Create an API token", Args: cobra.ExactArgs(1),
		Long: `Creates an API token, which is shown only once. Without --role it is a personal token: it has your permissions and is revoked when you are
removed. With --role it is meant for automation; if a cluster administrator creates it, it stays valid after that user is removed. A token never has more
permissions than its creator.

If you have lost all admin tokens, run this on a node with --data set to the running node's data directory. This requires no token, but you must
be root or the node's user. The token is stored in the context file only if that file does not exist yet.

For the permissions of each role, see kontiki help roles.`,
		Example: `  kontiki token create ci --role deployer:shop --action deploy --expires 90d
  kontiki token create prometheus --role viewer --action metrics
  sudo kontiki token create admin-2 --data /var/lib/kontiki`,
		RunE: func(c *cobra.Command, args []string) error { return t.run(c.Context(), args[0]) },
	}
	f := c.Flags()
	f.StringArrayVar(&t.roles, "role", nil, "the `role`: viewer, deployer, operator or admin, optionally for specific projects (deployer:shop,docs)")
	f.StringSliceVarP(&t.in.Projects, "project", "p", nil, "limit the role to these `projects`, which do not have to exist yet")
	f.StringSliceVar(&t.in.Actions, "action", nil, "limit the token to these `actions`: deploy, metrics")
	f.StringVar(&t.expires, "expires", "", "lifetime of the token, such as 90d or 12h")
	f.StringVar(&t.data, "data", "", "`data directory` of a local node; creates an admin token without requiring an existing token")
	for _, limit := range []string{"role", "project", "action", "expires"} {
		c.MarkFlagsMutuallyExclusive("data", limit)
	}
	return c
}

func (t *tokenCreateCmd) run(ctx context.Context, name string) error {
	if len(t.roles) > 0 {
		t.in.Role = t.roles[len(t.roles)-1]
	}
	if t.data != "" {
		return t.onNode(ctx, t.app, t.data, name)
	}
	if len(t.roles) > 1 && strings.Contains(strings.Join(t.roles, ""), ":") {
		return cli.Usage("give it one role on several projects, such as deployer:shop,docs", "a token has only one role")
	}
	if strings.Contains(t.in.Role, ":") {
		grants, err := (&roleFlags{roles: []string{t.in.Role}, projects: t.in.Projects}).grants()
		if err != nil {
			return err
		}
		t.in.Role, t.in.Projects = string(grants[0].Role), grants[0].Projects
	}
	if t.expires != "" {
		span, err := api.ParseSpan(t.expires)
		if err != nil {
			return cli.Usage("specify a duration such as 90d or 12h", "invalid --expires %q", t.expires)
		}
		t.in.TTL = fsm.Millis(span.Milliseconds())
	}
	c, err := t.app.Client()
	if err != nil {
		return err
	}
	t.in.Name = name
	created, err := c.CreateToken(ctx, t.in)
	if err != nil {
		return err
	}
	if t.app.JSON {
		return t.app.PrintJSON(created)
	}
	until := ""
	switch {
	case t.in.TTL != 0:
		until = ", valid " + expiryText(created.Token.ExpiresAt.Std(), time.Now(), t.in.TTL.Std())
	case created.Token.ExpiresAt != 0:
		until = ", valid until " + created.Token.ExpiresAt.Std().Local().Format(time.DateTime)
	}
	t.app.Say("created token %s (%s, role %s%s); it is shown only once:", created.Token.ID, created.Token.Name, RoleText(created.Token), until)
	_, err = fmt.Fprintln(t.app.Out, created.Secret)
	return err
}

// RoleText describes a token's permissions.
func RoleText(t fsm.Token) string {
	if t.Role != fsm.TokenLimited {
		return t.Role
	}
	var roles []string
	for _, g := range t.Grants {
		text := string(g.Role)
		if len(g.Projects) > 0 {
			text += " for " + strings.Join(g.Projects, ", ")
		}
		roles = append(roles, text)
	}
	if len(roles) == 0 {
		roles = []string{"same as " + t.User}
	}
	text := strings.Join(roles, "; ")
	if len(t.Actions) > 0 {
		text += ", only " + strings.Join(t.Actions, " and ")
	}
	return text
}

func newTokenList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the API tokens that you can manage", Args: cobra.NoArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := cli.ListAll(0, func(l client.List) (api.Page[fsm.Token], error) { return c.Tokens(ctx, l) })
			if err != nil {
				return err
			}
			return cli.PrintList(a, all, []string{"token", "name", "role", "created?", "revoked", "owner?", "expires?", "last used?"}, func(t fsm.Token) []string {
				expires := "-"
				if t.ExpiresAt != 0 {
					expires = t.ExpiresAt.Std().Local().Format(time.DateTime)
				}
				return []string{t.ID, t.Name, RoleText(t), cli.Age(t.CreatedAt), cli.Age(t.RevokedAt), cli.OrDash(t.User), expires, cli.Age(t.LastUsedAt)}
			})
		}),
	}
}

func newTokenRevoke(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "revoke <token>", Short: "Revoke an API token", Args: cobra.ExactArgs(1),
		Long: `Permanently revokes an API token and ends the dashboard sessions that were started with it. Specify the token by name, or by
the ID in "kontiki token list" if several have that name.`,
		Example: "  kontiki token revoke ci",
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, id := cmd.Context(), args[0]
			if err := a.Confirm(yes, "Permanently revoke token "+id+"?"); err != nil {
				return err
			}
			c, err := a.Client()
			if err != nil {
				return err
			}
			if err := c.RevokeToken(ctx, id); err != nil {
				return err
			}
			return a.Result(map[string]string{"revoked": id}, "revoked token %s", id)
		},
	}
	cli.AddYesFlag(c, &yes)
	return c
}
