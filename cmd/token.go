package cmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/node"
)

func newToken(a *app) *cobra.Command {
	return group("token", "Make and revoke join tokens and API tokens", nil,
		newTokenJoin(a), newTokenCreate(a), newTokenList(a), newTokenRevoke(a))
}

type tokenJoinCmd struct {
	app *app
	ttl time.Duration
}

func newTokenJoin(a *app) *cobra.Command {
	t := &tokenJoinCmd{app: a}
	c := &cobra.Command{
		Use: "join", Short: "Make a token that admits one node", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return t.run(c.Context()) },
	}
	c.Flags().DurationVar(&t.ttl, "ttl", time.Hour, "how long the token is valid, 1m to 168h")
	return c
}

func (t *tokenJoinCmd) run(ctx context.Context) error {
	c, err := t.app.client()
	if err != nil {
		return err
	}
	made, err := c.CreateJoinToken(ctx, fsm.Millis(t.ttl.Milliseconds()))
	if err != nil {
		return err
	}
	if t.app.json {
		return t.app.printJSON(made)
	}
	t.app.say("the token admits one node %s; on the new machine run:\n  kontiki join --node <name> --token-file <file with this token> <URL of any node>", untilWhen(made.ExpiresAt.Std(), time.Now(), t.ttl))
	_, err = fmt.Fprintln(t.app.Out, made.Token)
	return err
}

// untilWhen says until when a token is good that was made just now. The time is that of the node that made it, whose clock may be
// another than this machine's: then what counts is for how long.
func untilWhen(expires, now time.Time, life time.Duration) string {
	at := expires.Local().Format(time.DateTime)
	ahead := expires.Add(-life).Sub(now).Round(time.Second)
	if ahead.Abs() < time.Minute {
		return "until " + at
	}
	where := "ahead of"
	if ahead < 0 {
		where = "behind"
	}
	return fmt.Sprintf("for %s from now on, until %s by the clock of the node that made it, which is %s %s this machine's", life, at, ahead.Abs(), where)
}

type tokenCreateCmd struct {
	app     *app
	in      api.TokenCreate
	expires string
	data    string
}

func newTokenCreate(a *app) *cobra.Command {
	t := &tokenCreateCmd{app: a}
	c := &cobra.Command{
		Use: "create <name>", Short: "Make an API token, which is shown only once", Args: cobra.ExactArgs(1),
		Long: `Makes an API token. Without --role it may do what you may, and is your own: it ends when you are removed from the cluster. With a role it
is for a program, and stays when an administrator of the cluster has made it. A token never gets more than its maker has.

When no admin token is left, make one on a node's machine: --data names the data directory of the node, which must run. That needs no token,
and root or the node's own user. It is stored in the context file, unless there is one already.

What each role may do: kontiki help roles`,
		Example: `  kontiki token create ci --role deployer --project shop --action deploy --expires 90d
  kontiki token create prometheus --role viewer --action metrics
  sudo kontiki token create admin-2 --data /var/lib/kontiki`,
		RunE: func(c *cobra.Command, args []string) error { return t.run(c.Context(), args[0]) },
	}
	f := c.Flags()
	f.StringVar(&t.in.Role, "role", "", "viewer, deployer, operator or admin")
	f.StringSliceVarP(&t.in.Projects, "project", "p", nil, "give the role only for these `projects`; they need not exist yet")
	f.StringSliceVar(&t.in.Actions, "action", nil, "limit the token to these `actions`: deploy, metrics")
	f.StringVar(&t.expires, "expires", "", "for how long the token is valid, such as 90d or 12h")
	f.StringVar(&t.data, "data", "", "make an admin token with the `data directory` of this machine's node, without having one")
	for _, limit := range []string{"role", "project", "action", "expires"} {
		c.MarkFlagsMutuallyExclusive("data", limit)
	}
	return c
}

func (t *tokenCreateCmd) run(ctx context.Context, name string) error {
	if t.data != "" {
		return t.onNode(ctx, name)
	}
	if t.expires != "" {
		span, err := api.ParseSpan(t.expires)
		if err != nil {
			return usage("give a duration such as 90d or 12h", "--expires is %q", t.expires)
		}
		t.in.TTL = fsm.Millis(span.Milliseconds())
	}
	c, err := t.app.client()
	if err != nil {
		return err
	}
	t.in.Name = name
	made, err := c.CreateToken(ctx, t.in)
	if err != nil {
		return err
	}
	if t.app.json {
		return t.app.printJSON(made)
	}
	until := ""
	switch {
	case t.in.TTL != 0:
		until = ", valid " + untilWhen(made.Token.ExpiresAt.Std(), time.Now(), t.in.TTL.Std())
	case made.Token.ExpiresAt != 0:
		until = ", valid until " + made.Token.ExpiresAt.Std().Local().Format(time.DateTime)
	}
	t.app.say("made token %s (%s, role %s%s); it is shown only now:", made.Token.ID, made.Token.Name, roleText(made.Token), until)
	_, err = fmt.Fprintln(t.app.Out, made.Secret)
	return err
}

// onNode makes an admin token with the identity of a node of this machine.
func (t *tokenCreateCmd) onNode(ctx context.Context, name string) error {
	id, err := node.LoadIdentity(t.data)
	if err != nil {
		return configError(err)
	}
	made, secret, err := node.AdminToken(ctx, t.data, name)
	if err != nil {
		return err
	}
	found := initAnswer{Server: "https://" + reachable(id.APIAddr, id.Advertise), Token: secret, Fingerprint: id.Fingerprint}
	if err := t.app.storeContexts(&found); err != nil {
		return err
	}
	if t.app.json {
		return t.app.printJSON(api.TokenCreated{Token: made, Secret: secret})
	}
	if files := found.stored(); len(files) > 0 {
		t.app.say("stored in %s", strings.Join(files, ", "))
	} else {
		t.app.say("to use it: kontiki context set --server %s --ca %s --token-file -", found.Server, found.Fingerprint)
	}
	t.app.say("made token %s (%s, role %s); it is shown only now:", made.ID, made.Name, roleText(made))
	_, err = fmt.Fprintln(t.app.Out, secret)
	return err
}

// roleText says what a token may do.
func roleText(t fsm.Token) string {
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
		roles = []string{"that of " + t.User}
	}
	text := strings.Join(roles, "; ")
	if len(t.Actions) > 0 {
		text += ", only " + strings.Join(t.Actions, " and ")
	}
	return text
}

func newTokenList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the API tokens that you may revoke, without their secrets", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return runTokenList(c.Context(), a) },
	}
}

func runTokenList(ctx context.Context, a *app) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	all, err := listAll(0, func(l client.List) (api.Page[fsm.Token], error) { return c.Tokens(ctx, l) })
	if err != nil {
		return err
	}
	return printList(a, all, []string{"token", "name", "role", "created", "revoked", "of", "expires", "last used"}, func(t fsm.Token) []string {
		expires := "-"
		if t.ExpiresAt != 0 {
			expires = t.ExpiresAt.Std().Local().Format(time.DateTime)
		}
		return []string{t.ID, t.Name, roleText(t), age(t.CreatedAt), age(t.RevokedAt), orDash(t.User), expires, age(t.LastUsedAt)}
	})
}

type tokenRevokeCmd struct {
	app *app
	yes bool
}

func newTokenRevoke(a *app) *cobra.Command {
	t := &tokenRevokeCmd{app: a}
	c := &cobra.Command{
		Use: "revoke <token>", Short: "Revoke an API token", Args: cobra.ExactArgs(1),
		Long: `Permanently revokes an API token and ends the dashboard sessions that were started with it. Specify the token by name, or by
the ID in "kontiki token list" if several have that name.`,
		Example: "  kontiki token revoke ci",
		RunE:    func(c *cobra.Command, args []string) error { return t.run(c.Context(), args[0]) },
	}
	c.Flags().BoolVar(&t.yes, "yes", false, "do not ask")
	return c
}

func (t *tokenRevokeCmd) run(ctx context.Context, id string) error {
	if err := t.app.confirm(t.yes, "Revoke token "+id+" for good?"); err != nil {
		return err
	}
	c, err := t.app.client()
	if err != nil {
		return err
	}
	if err := c.RevokeToken(ctx, id); err != nil {
		return err
	}
	if t.app.json {
		return t.app.printJSON(map[string]string{"revoked": id})
	}
	t.app.say("revoked token %s", id)
	return nil
}
