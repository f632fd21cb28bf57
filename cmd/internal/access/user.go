package access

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
	"kontiki/internal/base/input"
)

func newUser(a *cli.App) *cobra.Command {
	list := a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		all, err := cli.ListAll(0, func(l client.List) (api.Page[fsm.User], error) { return c.Users(ctx, l) })
		if err != nil {
			return err
		}
		return cli.PrintList(a, all, []string{"name", "roles", "password", "signed in", "2FA"}, func(u fsm.User) []string {
			return []string{u.Name, grantsText(u.Grants), passwordText(u, time.Now()), cli.Age(u.SignedInAt), totpText(u)}
		})
	})
	c := cli.Group("user", "Manage users", list,
		&cobra.Command{Use: "list", Short: "List users and their roles", Args: cobra.NoArgs, RunE: list},
		newUserAdd(a), newUserSet(a), newUserInvite(a), newUserSignOut(a), newUserResetTOTP(a), newUserRemove(a))
	c.Long = `Users sign in to the dashboard with a username and password. For the CLI, they run "kontiki login". Each user has roles for the whole cluster or for
specific projects. A project administrator can manage users only in the projects that they administer.`
	return c
}

// passwordText returns the state of a user's password or invitation.
func passwordText(u fsm.User, now time.Time) string {
	switch {
	case u.SSO != nil:
		return "single sign-on"
	case u.PasswordAt != 0:
		return "set"
	case now.Before(u.InviteUntil.Std()):
		return "invited"
	}
	return "invitation expired"
}

func totpText(u fsm.User) string {
	if u.TOTP != nil {
		return "enabled"
	}
	return "-"
}

// grantsText formats roles in the syntax of --role.
func grantsText(grants []fsm.Grant) string {
	texts := make([]string, len(grants))
	for i, g := range grants {
		if texts[i] = string(g.Role); len(g.Projects) > 0 {
			texts[i] += ":" + strings.Join(g.Projects, ",")
		}
	}
	return strings.Join(texts, " ")
}

// roleFlags are the flags that assign roles to a user.
type roleFlags struct {
	roles    []string
	projects []string
}

func (r *roleFlags) add(c *cobra.Command) {
	c.Flags().StringArrayVar(&r.roles, "role", nil, "`role` to assign: viewer, deployer, operator or admin, optionally for specific projects (deployer:shop,docs); repeatable")
	c.Flags().StringSliceVarP(&r.projects, "project", "p", nil, "limit the role to these `projects`, which do not have to exist yet")
}

// grants parses the flags. If --project is set, exactly one --role must have no project list, and --project applies to
// that role.
func (r *roleFlags) grants() ([]fsm.Grant, error) {
	var out []fsm.Grant
	open := 0
	for _, text := range r.roles {
		role, projects, some := strings.Cut(text, ":")
		g := fsm.Grant{Role: fsm.UserRole(role), Projects: input.List(projects)}
		if !slices.Contains(fsm.UserRoles, g.Role) || some && len(g.Projects) == 0 {
			return nil, cli.Usage("use viewer, deployer, operator or admin, optionally with projects: deployer:shop,docs", "invalid --role %q", text)
		}
		if !some {
			g.Projects = r.projects
			open++
		}
		out = append(out, g)
	}
	switch {
	case len(r.projects) > 0 && open != 1:
		return nil, cli.Usage("specify the projects with each role: --role deployer:shop,docs", "--project applies to exactly one --role that lists no projects, but %d such roles were given", open)
	case len(out) == 0:
		return nil, cli.Usage("add --role viewer, deployer, operator or admin", "a role is required")
	}
	return out, nil
}

// showInvite prints the one-time link, and nothing else, to standard output.
func showInvite(a *cli.App, created api.Invited) error {
	if a.JSON {
		return a.PrintJSON(created)
	}
	a.Say("send %s this one-time link to set a password. It is valid until %s and is shown only once:", created.User.Name, created.User.InviteUntil.Std().Local().Format(time.DateTime))
	_, err := fmt.Fprintln(a.Out, created.Link)
	return err
}
