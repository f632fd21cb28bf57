package cmd

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

// takesProject reports whether the first argument of c is, or may be, the name of a project.
func takesProject(c *cobra.Command) bool {
	_, args, _ := strings.Cut(c.Use, " ")
	return strings.HasPrefix(args, "<project") || strings.HasPrefix(args, "[project") || cli.CommandPath(c) == "cancel" ||
		c.Parent().Name() == "projects" && strings.HasPrefix(args, "<name>")
}

// replacing are the commands that delete or replace data under another verb. volume restore and volume delete-stale are not among
// them, because they have taken their project from kontiki.yaml since version 0.3.0.
var replacing = []string{"volume accept-empty", "volume delete-snapshot", "volume import", "projects restore", "db import", "db restore", "db promote"}

// notInProjects holds, for commands with any number of arguments, a character that those have and a project's name cannot.
var notInProjects = map[string]string{"env set": "=", "scale": "=", "domains add": "."}

// deletes reports whether c deletes or replaces something. Such a command requires an explicit project, and never falls back to the
// project in ./kontiki.yaml.
func deletes(c *cobra.Command) bool {
	return slices.Contains(synonymsOf(c), "delete") || slices.Contains(replacing, cli.CommandPath(c))
}

// selectors are the flags that narrow what a command replaces or deletes, or direct it at something other than the live data.
var selectors = []string{"into", "deployment", "database", "volume", "node", "at"}

// limits are the flags that narrow the rights that a command grants, or keep it away from the live deployment. Scripts may rely on
// an empty one, so it only causes a warning.
var limits = map[string][]string{
	"token create": {"role", "project", "action", "expires"}, "user add": {"project"}, "user set": {"project"}, "sso map": {"project"}, "credential set": {"project"},
	"exec": {"deployment"}, "run": {"deployment"}, "cp": {"deployment"}, "port-forward": {"deployment"}, "deploy": {"ref"},
}

// checkSelectors rejects an empty selector of a command that can destroy data. It is usually an unset shell variable, and the command
// would then act on everything, or on the live data.
func checkSelectors(a *cli.App, c *cobra.Command) error {
	destroys := deletes(c) || slices.Contains([]string{"volume restore", "volume delete-stale", "db shell", "promote"}, cli.CommandPath(c))
	for _, name := range selectors {
		if destroys && isEmpty(c, name) {
			return cli.Usage("specify a value, or omit the flag", "--%s is empty", name)
		}
	}
	for _, name := range limits[cli.CommandPath(c)] {
		switch {
		case !isEmpty(c, name):
		case name == "deployment":
			a.Warn("--deployment is empty and is ignored, so the live deployment is used")
		case name == "ref":
			a.Warn("--ref is empty, so the repository's default branch is deployed")
		default:
			a.Warn("--" + name + " is empty and is ignored, so check what access this grants")
		}
	}
	return nil
}

func isEmpty(c *cobra.Command, flag string) bool {
	f := c.Flags().Lookup(flag)
	return f != nil && f.Changed && strings.Trim(f.Value.String(), `[]"`) == ""
}

// acceptProject lets a command whose first argument is a project take it from --project instead. If the argument is required and
// omitted, it defaults to the project in ./kontiki.yaml.
func acceptProject(a *cli.App, c *cobra.Command) {
	if !takesProject(c) || c.Flags().Lookup("project") != nil {
		return
	}
	project := c.Flags().String("project", "", "`name` of the project, instead of the first argument")
	validate, run := c.Args, c.RunE
	var complete []string // the arguments, including the project
	c.Args = func(c *cobra.Command, args []string) error {
		complete = args
		omitted := validate(c, args) != nil && validate(c, append([]string{"project"}, args...)) == nil ||
			len(args) > 0 && strings.ContainsAny(args[0], notInProjects[cli.CommandPath(c)]) ||
			c.ArgsLenAtDash() == 0 && strings.Contains(c.Use, "[-- ") ||
			len(args) == 0 && takesDeployment(c) && c.Flags().Changed("deployment")
		switch {
		case c.Flags().Changed("project"):
			complete = append([]string{*project}, args...)
		case omitted && !deletes(c):
			name, err := a.DefaultProject(c)
			if err != nil {
				return err
			}
			if name != "" && (len(args) == 0 || args[0] != name || c.ArgsLenAtDash() == 0) { // otherwise another argument is missing
				complete = append([]string{name}, args...)
			}
		}
		if err := validate(c, complete); err != nil {
			if c.Flags().Changed("project") && len(args) > 0 && validate(c, args) == nil {
				return cli.Usage("use either the argument or --project", "the project is specified twice: %q and --project %q", args[0], *project)
			}
			return err
		}
		return cli.CheckNameArgument(c, complete)
	}
	c.RunE = func(c *cobra.Command, _ []string) error { return run(c, complete) }
}
