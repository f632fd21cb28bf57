package access

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

func newLogout(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "logout", Short: "Log out", Args: cobra.NoArgs,
		Long: "Revokes the token that kontiki login stored and removes it from the context file. The cluster's address is kept.",
		RunE: func(c *cobra.Command, _ []string) error { return runLogout(c.Context(), a) },
	}
}

func runLogout(ctx context.Context, a *cli.App) error {
	stored, err := a.LoadContext()
	if err != nil {
		return err
	}
	if !strings.HasPrefix(stored.Token, loginSecret) {
		return cli.Usage("kontiki login", "not logged in: no token from kontiki login is stored")
	}
	x, err := a.ResolveStored()
	if err != nil {
		return err
	}
	if len(a.Access.Servers) == 0 && len(stored.Servers) > 0 && !stored.Covers(x) {
		// KONTIKI_SERVER may be another cluster, which would receive the token and report it as already revoked.
		x.Servers, x.CA = slices.Concat(stored.Servers, stored.Nodes), cmp.Or(a.Access.CA, stored.CA)
	} else if err := a.CheckTokenTarget(stored, x); err != nil {
		return err
	}
	x.Token = stored.Token
	c, err := a.ClientFor(x)
	if err != nil {
		return err
	}
	defer c.Close()
	me, err := c.Me(ctx)
	switch {
	case errs.CodeOf(err) == errs.Unauthorized: // already expired or revoked
	case err != nil:
		return err
	default:
		if err := c.RevokeToken(ctx, me.ID); err != nil {
			return err
		}
	}
	stored.Token = ""
	file, err := a.SaveContext(stored)
	if err != nil {
		return err
	}
	return a.Result(map[string]string{"revoked": me.Token, "file": file}, "logged out; removed the token from %s", file)
}
