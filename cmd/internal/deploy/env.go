package deploy

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newEnv(a *cli.App) *cobra.Command {
	c := cli.Group("env", "Manage a project's environment variables", nil, newEnvSet(a), newEnvUnset(a), newEnvList(a), newEnvApply(a), newEnvReveal(a))
	c.Long = `Manages the environment variables of a project's containers. Values are stored encrypted, and only kontiki env reveal shows one. Changes apply to future
deployments, not to running containers; kontiki env apply redeploys the live deployment with the current variables.`
	return c
}

// envScope selects the project's own variables or those of its pull request previews.
type envScope struct{ previews bool }

func (s *envScope) addFlag(c *cobra.Command) {
	c.Flags().BoolVar(&s.previews, "previews", false, "use the variables of the project's pull request previews")
}

func (s envScope) list(ctx context.Context, c *client.Client, project string) (api.EnvNames, error) {
	if s.previews {
		return c.PreviewEnv(ctx, project)
	}
	return c.Env(ctx, project)
}

// change applies a change and prints the result.
func (s envScope) change(ctx context.Context, a *cli.App, c *client.Client, project string, in api.EnvChange) error {
	change := c.ChangeEnv
	if s.previews {
		change = c.ChangePreviewEnv
	}
	after, err := change(ctx, project, in)
	if err != nil {
		return err
	}
	for _, warning := range after.Warnings {
		a.Warn(warning)
	}
	if !s.previews || a.JSON {
		return envChanged(ctx, a, c, project, after)
	}
	a.Say("the previews of project %s have %s; changes apply to later deployments\n  next: kontiki pr redeploy %s <number>", project, cli.Count(len(after.Items), "variable", "variables"), project)
	return nil
}

type envSetCmd struct {
	envScope
	app   *cli.App
	files []string
}

func newEnvSet(a *cli.App) *cobra.Command {
	e := &envSetCmd{app: a}
	c := &cobra.Command{
		Use: "set <project> [NAME=VALUE | NAME]…", Short: "Set variables for future deployments", Args: cobra.MinimumNArgs(1),
		Long: `Sets variables for future deployments; running containers keep their values. NAME without a value is read from this command's environment,
and --file reads NAME=VALUE or NAME from each line of a file. Pass secrets in the environment or a file, because other users of the
machine can see command-line arguments.`,
		Example: "  kontiki env set app DATABASE_URL\n  kontiki env set app LOG_LEVEL=debug --file secrets.env",
		RunE:    func(c *cobra.Command, args []string) error { return e.run(c.Context(), args[0], args[1:]) },
	}
	e.addFlag(c)
	c.Flags().StringArrayVar(&e.files, "file", nil, "`file` with a NAME=VALUE or NAME on each line; repeatable")
	return c
}

func (e *envSetCmd) run(ctx context.Context, project string, given []string) error {
	env := map[string]string{}
	if err := addVariables(e.app, env, given, e.files); err != nil {
		return err
	}
	if len(env) == 0 {
		return cli.Usage("kontiki env set "+project+" NAME=VALUE", "no variables specified")
	}
	c, err := e.app.Client()
	if err != nil {
		return err
	}
	before, err := e.list(ctx, c, project)
	if err != nil {
		return err
	}
	var emptied []string // usually by an unset shell variable
	for _, name := range slices.Sorted(maps.Keys(env)) {
		e.app.Say("%s %s", sign(before, name), name)
		if env[name] == "" && hasVariable(before.Items, name) && (slices.Contains(given, name) || slices.Contains(given, name+"=")) {
			emptied = append(emptied, name)
		}
	}
	if len(emptied) > 0 {
		e.app.Warn("an empty value replaces " + cli.FirstNames(emptied) + "; the previous value cannot be recovered from the project")
	}
	return e.change(ctx, e.app, c, project, api.EnvChange{Set: env})
}

// sign returns the plan marker for a new or a replaced variable.
func sign(env api.EnvNames, name string) string {
	if hasVariable(env.Items, name) {
		return "~ replace"
	}
	return "+ set"
}

func hasVariable(env []api.EnvName, name string) bool {
	return slices.ContainsFunc(env, func(v api.EnvName) bool { return v.Name == name })
}

func envChanged(ctx context.Context, a *cli.App, c *client.Client, project string, after api.EnvNames) error {
	if a.JSON {
		return a.PrintJSON(after)
	}
	var unused []string
	for _, v := range after.Items {
		if v.Unused {
			unused = append(unused, v.Name)
		}
	}
	if len(unused) > 0 {
		a.Warn("no service uses " + cli.FirstNames(unused) + `; to pass a variable on, list it under a service's "environment" in the compose file`)
	}
	next := "kontiki deploy … --project " + project
	if after.Pending() {
		if p, err := c.Project(ctx, project); err != nil || p.Health.Status != fsm.HealthStopped { // env apply refuses a stopped project
			next = "kontiki env apply " + project
		}
	}
	a.Say("project %s has %s; changes apply to future deployments\n  next: %s", project, cli.Count(len(after.Items), "variable", "variables"), next)
	return nil
}

type envUnsetCmd struct {
	envScope
	app *cli.App
	yes bool
}

func newEnvUnset(a *cli.App) *cobra.Command {
	e := &envUnsetCmd{app: a}
	c := &cobra.Command{
		Use: "unset <project> NAME…", Short: "Remove variables from future deployments", Args: cobra.MinimumNArgs(2),
		RunE: a.WithClient(e.run),
	}
	e.addFlag(c)
	cli.AddYesFlag(c, &e.yes)
	return c
}

func (e *envUnsetCmd) run(ctx context.Context, c *client.Client, args []string) error {
	project, names := args[0], args[1:]
	before, err := e.list(ctx, c, project)
	if err != nil {
		return err
	}
	for _, name := range names {
		switch {
		case hasVariable(before.Items, name):
			e.app.Say("- remove %s", name)
		case hasVariable(before.Deployment, name):
			e.app.Warn(name + " is not removed, because the live deployment sets it. Remove it from the project file or the --env flags, and run kontiki deploy")
		default:
			e.app.Warn(name + " is not set")
		}
	}
	if err := e.app.Confirm(e.yes, "Remove "+strings.Join(names, ", ")+" from project "+project+"? The values cannot be recovered"); err != nil {
		return err
	}
	return e.change(ctx, e.app, c, project, api.EnvChange{Unset: names})
}

func newEnvList(a *cli.App) *cobra.Command {
	var scope envScope
	c := &cobra.Command{
		Use: "list <project>", Short: "List variable names, who last changed them, and which changes are not deployed yet", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			env, err := scope.list(ctx, c, args[0])
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(env)
			}
			return cli.PrintList(a, slices.Concat(env.Items, env.Removed, env.Deployment), []string{"name", "key?", "changed", "by?", "note"}, func(v api.EnvName) []string {
				var notes []string
				if v.Key == "" {
					notes = append(notes, "removed")
				}
				if slices.Contains(env.Deployment, v) {
					notes = append(notes, "set by the live deployment")
				}
				if v.Unused {
					notes = append(notes, "not used by any service")
				}
				if v.Pending {
					notes = append(notes, "not deployed yet")
				}
				return []string{v.Name, cli.OrDash(v.Key), cli.Age(v.At), cli.OrDash(v.By), cli.OrDash(strings.Join(notes, ", "))}
			})
		}),
	}
	scope.addFlag(c)
	return c
}
