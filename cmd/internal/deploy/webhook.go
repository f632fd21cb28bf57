package deploy

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
)

func newWebhook(a *cli.App) *cobra.Command {
	return cli.Group("webhook", "Manage webhooks that deploy on git push", nil, newWebhookSet(a), newWebhookShow(a), newWebhookRemove(a))
}

type webhookSetCmd struct {
	app        *cli.App
	in         api.HookSet
	secretFile string
}

func newWebhookSet(a *cli.App) *cobra.Command {
	w := &webhookSetCmd{app: a}
	c := &cobra.Command{
		Use: "set <project> --git <URL>", Short: "Set a project's webhook", Args: cobra.ExactArgs(1),
		Long: `Sets a project's webhook and prints its secret, which is shown only once. Add the URL and secret to GitHub, GitLab or Gitea for push events.
For Azure DevOps, create a web hook for the "Code pushed" event with basic authentication: any username, and the secret as the password.

A push to a matching branch deploys the pushed commit; duplicate deliveries are ignored. --branch selects the branches, and defaults to the
branch in --ref or the repository's default branch.

Pushes are deployed with the repository's kontiki.yaml and the overrides for --environment. Settings that the file does not mention are kept from
the live deployment.

Git servers do not trust node certificates, which are issued by the cluster's own CA. To give the webhook URL a publicly trusted certificate, run
"kontiki settings set api_domain=kontiki.example.org". Alternatively, disable certificate verification on the git server; deliveries are still authenticated
by the secret.`,
		Example: "  kontiki webhook set app --git https://git.example.org/team/app.git --branch main --branch 'release/*' --environment production",
		RunE:    func(c *cobra.Command, args []string) error { return w.run(c, args[0]) },
	}
	f := c.Flags()
	addFieldFlags(f, "git.")
	f.Lookup("ref").Usage = "branch to deploy"
	f.StringArrayVar(&w.in.Branches, "branch", nil, "a `branch` to deploy, or a pattern such as release/*; repeatable")
	f.StringVar(&w.in.Environment, "environment", "", "use this environment's overrides from the repository's kontiki.yaml")
	f.StringVar(&w.in.StatusCredential, "status-credential", "", "`name` of the git credential whose access token is used to report commit statuses")
	f.StringVar(&w.secretFile, "secret-file", "", "`file` with a custom secret, - for standard input")
	return c
}

func (w *webhookSetCmd) run(command *cobra.Command, project string) error {
	err := applyFieldFlags(command.Flags(), "git.", &config.Project{Git: &w.in.Git})
	if err != nil {
		return err
	}
	if w.in.Git.URL == "" {
		return cli.Usage("kontiki webhook set "+project+" --git <URL>", "--git is required")
	}
	if w.secretFile != "" {
		if w.in.Secret, err = w.app.Secret(w.secretFile, "secret", false); err != nil {
			return err
		}
	}
	c, err := w.app.Client()
	if err != nil {
		return err
	}
	// Fetch the settings before creating the webhook. If this failed afterwards, the webhook's secret would be lost.
	settings, err := c.Settings(command.Context())
	if err != nil {
		return err
	}
	w.warnOfEnvironment(command.Context(), c, project)
	created, err := c.SetHook(command.Context(), project, w.in)
	if err != nil {
		return err
	}
	if w.app.JSON {
		return w.app.PrintJSON(created)
	}
	url := "https://<a node, or the load balancer>" + created.Path +
		"\n    git servers do not trust a node's certificate. Set api_domain, or disable certificate verification on the git server; see kontiki webhook set --help"
	if settings.APIDomain != "" {
		url = apiURL(created.Path, settings)
	}
	w.app.Say("add this webhook to the git server, for push and pull request events, with the content type application/json:\n  URL: %s\n  secret, shown only once:", url)
	_, err = fmt.Fprintln(w.app.Out, created.Secret)
	return err
}

// warnOfEnvironment warns if pushes would replace another environment. Errors are left to the request that follows.
func (w *webhookSetCmd) warnOfEnvironment(ctx context.Context, c *client.Client, project string) {
	_, err := c.PlanDeploy(ctx, project, api.PlanRequest{Environment: w.in.Environment})
	switch {
	case errs.CodeOf(err) != errs.Conflict || errs.From(err).Field != "environment":
	case w.in.Environment == "":
		w.app.Warn(fmt.Sprintf("project %s runs a named environment, whose settings the next push may replace; to keep it, set the webhook again with --environment", project))
	default:
		w.app.Warn(fmt.Sprintf("project %s runs another environment, which the next push replaces with %s; to run both, set this webhook on another project", project, w.in.Environment))
	}
}

// apiURL returns the URL of a path on the cluster's API domain.
func apiURL(path string, settings fsm.Settings) string {
	return SecureURL(settings.APIDomain, settings).JoinPath(path).String()
}

func newWebhookShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show <project>", Short: "Show a project's webhook, without its secret", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			h, err := c.Hook(ctx, args[0])
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(h)
			}
			branches := strings.Join(h.Branches, ", ")
			if branches == "" {
				branches = cmp.Or(h.Git.Ref, "the default branch")
			}
			rows := [][]string{{"path", h.Path}}
			if settings, err := c.Settings(ctx); err == nil && settings.APIDomain != "" {
				rows = append(rows, []string{"URL", apiURL(h.Path, settings)})
			}
			if h.StatusCredential != "" {
				rows = append(rows, []string{"status credential", h.StatusCredential}, []string{"status error", cli.OrDash(h.StatusError)})
			}
			if h.Git.Submodules {
				rows = append(rows, []string{"submodules", "yes"})
			}
			if h.Git.LFS {
				rows = append(rows, []string{"lfs", "yes"})
			}
			return a.Table(nil, append(rows, [][]string{{"repository", h.Git.URL}, {"branches", branches},
				{"environment", cli.OrDash(h.Environment)}, {"credential", cli.OrDash(h.Git.Credential)}, {"key", h.Key}}...))
		}),
	}
}

func newWebhookRemove(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "remove <project>", Short: "Remove a project's webhook", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project := args[0]
			h, err := c.Hook(ctx, project)
			if err != nil {
				return err
			}
			a.Say("- remove the webhook of project %s: pushes to %s will no longer trigger deployments", project, h.Git.URL)
			if err := a.Confirm(yes, "Remove the webhook of project "+project+"?"); err != nil {
				return err
			}
			if err := c.DeleteHook(ctx, project); err != nil {
				return err
			}
			return a.Result(map[string]string{"removed": project}, "removed the webhook of project %s", project)
		}),
	}
	cli.AddYesFlag(c, &yes)
	return c
}
