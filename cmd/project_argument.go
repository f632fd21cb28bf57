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

// deletes reports whether c deletes something. Such a command requires an explicit project, and never falls back to the
// project in ./kontiki.yaml.
func deletes(c *cobra.Command) bool {
	return slices.Contains(synonymsOf(c), "delete") || cli.CommandPath(c) == "volume accept-empty"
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
		omitted := len(args) == 0 && validate(c, args) != nil || len(args) > 0 && cli.CommandPath(c) == "env set" && strings.Contains(args[0], "=")
		omitted = omitted || c.ArgsLenAtDash() == 0 && strings.Contains(c.Use, "[-- ")
		switch {
		case c.Flags().Changed("project"):
			complete = append([]string{*project}, args...)
		case omitted && !deletes(c):
			name, err := a.DefaultProject(c)
			if err != nil {
				return err
			}
			if name != "" {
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
