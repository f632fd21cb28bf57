package cmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kontiki/cmd/internal/cli"
)

// synonyms are sets of interchangeable command names.
var synonyms = [][]string{
	{"list", "ls"}, {"remove", "rm", "delete"},
	{"alert", "alerts"}, {"backup", "backups"}, {"certificate", "certificates"}, {"channel", "channels"}, {"context", "contexts"}, {"credential", "credentials"},
	{"deployment", "deployments"}, {"domain", "domains"}, {"job", "jobs"}, {"log", "logs"}, {"node", "nodes"}, {"peer", "peers"}, {"preview", "previews"}, {"project", "projects"},
	{"removal", "removals"}, {"repair", "repairs"}, {"secret", "secrets"}, {"setting", "settings"}, {"token", "tokens"}, {"user", "users"},
	{"volume", "volumes"}, {"webhook", "webhooks"},
}

// verbs maps a command to the conventional verb for its action, for example "env unset" to "remove". That verb and its
// synonyms become aliases of the command.
var verbs = map[string]string{"settings get": "list", "env unset": "remove", "token revoke": "remove", "webhook show": "list"}

// listings are the commands that print a list and have no list subcommand. They accept list and ls as a redundant argument.
var listings = []string{"alerts", "audit", "removals", "repairs", "stuck"}

// projectListings are like listings, but also take a project as an argument.
var projectListings = []string{"deployments", "previews"}

// projectListing is like projectListings, but requires its project.
const projectListing = "jobs"

// listedByPlural are the commands that run their list subcommand when they are called by their plural name, such as
// "backups", without arguments.
var listedByPlural = []string{"backup", "channel", "context", "credential", "node", "token"}

// shorthands are the one-letter forms of flags, on every command that has the flag.
var shorthands = map[string]string{"yes": "y", "project": "p"}

// addConventions gives all commands below parent the aliases and shorthands that users know from other tools.
func addConventions(a *cli.App, parent *cobra.Command) {
	for _, c := range parent.Commands() {
		addAliases(c)
		acceptService(c)
		acceptDeploymentNumber(a, c)
		acceptProject(a, c)
		addShorthands(c)
		switch path := cli.CommandPath(c); {
		case slices.Contains(listings, path):
			acceptListArgument(c)
		case slices.Contains(projectListings, path), path == projectListing:
			acceptListBeforeProject(a, c)
		case slices.Contains(listedByPlural, path):
			listByPlural(c)
		}
		addConventions(a, c)
	}
}

// synonymsOf returns the set of synonyms that applies to c, or nil if there is none.
func synonymsOf(c *cobra.Command) []string {
	for _, names := range synonyms {
		if slices.Contains(names, c.Name()) || slices.Contains(names, verbs[cli.CommandPath(c)]) {
			return names
		}
	}
	return nil
}

func addAliases(c *cobra.Command) {
	for _, name := range synonymsOf(c) {
		taken := slices.ContainsFunc(c.Parent().Commands(), func(other *cobra.Command) bool { return other.Name() == name || other.HasAlias(name) })
		if !taken {
			c.Aliases = append(c.Aliases, name)
		}
	}
}

// addShorthands registers the flags of c again, because pflag indexes a shorthand only when its flag is added.
func addShorthands(c *cobra.Command) {
	flags := c.Flags()
	c.ResetFlags()
	flags.VisitAll(func(f *pflag.Flag) {
		if short := shorthands[f.Name]; short != "" {
			f.Shorthand = short
		}
		c.Flags().AddFlag(f)
	})
}

func acceptListArgument(c *cobra.Command) {
	validate := c.Args
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) == 1 && startsWithList(args) {
			return nil
		}
		return validate(c, args)
	}
}

func startsWithList(args []string) bool {
	return len(args) > 0 && (args[0] == "list" || args[0] == "ls")
}

// acceptListBeforeProject lets c accept "list" or "ls" before its project argument. If "list" or "ls" is the
// only argument and a project with that name exists, it is treated as the project's name.
func acceptListBeforeProject(a *cli.App, c *cobra.Command) {
	validate, run := c.Args, c.RunE
	c.Args = cobra.ArbitraryArgs
	c.RunE = func(c *cobra.Command, args []string) error {
		if startsWithList(args) && (len(args) > 1 || c.Flags().Changed("project") || !projectExists(c.Context(), a, args[0])) {
			args = args[1:]
		}
		if err := validate(c, args); err != nil {
			return cli.UsageError(err, c, nil)
		}
		return run(c, args)
	}
}

// projectExists reports whether the user can see a project. It ignores errors, because the command's own request
// reports them.
func projectExists(ctx context.Context, a *cli.App, name string) bool {
	c, err := a.Client()
	if err != nil {
		return false
	}
	defer c.Close()
	_, err = c.Project(ctx, name)
	return err == nil
}

func listByPlural(c *cobra.Command) {
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if c.CalledAs() == c.Name() || len(args) > 0 {
			return run(c, args)
		}
		list, _, err := c.Find([]string{"list"})
		if err != nil {
			return err
		}
		return list.RunE(c, nil)
	}
}
