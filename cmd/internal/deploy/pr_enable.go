package deploy

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

type prEnableCmd struct {
	app    *cli.App
	in     fsm.PreviewSettings
	expiry string
}

func newPREnable(a *cli.App) *cobra.Command {
	e := &prEnableCmd{app: a}
	c := &cobra.Command{
		Use: "enable <project>", Short: "Deploy a preview of each pull request", Args: cobra.ExactArgs(1),
		Long: `Enables pull request previews, or changes their settings. Settings that you omit keep their values. The project needs a webhook (see kontiki
webhook set) to which the git server also sends pull request events.

Previews get none of the project's variables, build credentials, volumes or domains. Each commit from a fork requires kontiki pr approve.`,
		Example: "  kontiki pr enable shop --max 10 --expiry 3d\n  kontiki env set shop --previews DATABASE_URL",
		RunE:    func(c *cobra.Command, args []string) error { return e.run(c, args[0]) },
	}
	f := c.Flags()
	f.IntVar(&e.in.Max, "max", fsm.DefaultMaxPreviews, "maximum `number` of previews; further pull requests wait")
	f.StringVar(&e.expiry, "expiry", "7d", "how long to keep a preview after its last deployment, as a `duration`")
	f.StringVar(&e.in.Environment, "environment", "", "use this environment's overrides from the pull request's kontiki.yaml")
	f.StringVar(&e.in.RegistryCredential, "registry-credential", "", "`name` of a registry credential that previews may use for images")
	return c
}

func (e *prEnableCmd) run(command *cobra.Command, project string) error {
	expiry, err := input.Duration(e.expiry)
	if err != nil || expiry.Milliseconds() <= 0 {
		return cli.Usage("use a duration such as 12h or 7d", "invalid --expiry %q", e.expiry)
	}
	if e.in.Max < 1 {
		return cli.Usage("to have no previews, run: kontiki pr disable "+project, "--max must be at least 1")
	}
	c, err := e.app.Client()
	if err != nil {
		return err
	}
	previews, err := c.Previews(command.Context(), project)
	if err != nil {
		return err
	}
	settings, changed := previews.PreviewSettings, command.Flags().Changed
	if changed("max") {
		settings.Max = e.in.Max
	}
	if changed("expiry") {
		settings.Expiry = fsm.Millis(expiry.Milliseconds())
	}
	if changed("environment") {
		settings.Environment = e.in.Environment
	}
	if changed("registry-credential") {
		settings.RegistryCredential = e.in.RegistryCredential
	}
	if previews, err = c.EnablePreviews(command.Context(), project, settings); err != nil {
		return err
	}
	if e.app.JSON {
		return e.app.PrintJSON(previews)
	}
	e.app.Say("enabled pull request previews for project %s: at most %d, each removed %s after its last deployment\n"+
		"  next: add pull request events to the webhook on the git server, and set variables with: kontiki env set %s --previews NAME",
		project, previews.Max, previews.Expiry.Std(), project)
	return nil
}

func newPRDisable(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "disable <project>", Short: "Disable pull request previews and remove them", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project := args[0]
			previews, err := c.Previews(ctx, project)
			if err != nil {
				return err
			}
			for _, r := range previews.PullRequests {
				if r.HasPreview() {
					a.Say("- delete the preview of pull request #%d and its volumes", r.Number)
				}
			}
			if err := a.Confirm(yes, "Disable pull request previews for project "+project+"?"); err != nil {
				return err
			}
			if err := c.DisablePreviews(ctx, project); err != nil {
				return err
			}
			return a.Result(map[string]string{"disabled": project}, "disabled pull request previews for project %s", project)
		}),
	}
	cli.AddYesFlag(c, &yes)
	return c
}
