package access

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/config/contexts"
)

func newContextList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the contexts", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return runContextList(a) },
	}
}

func runContextList(a *cli.App) error {
	type item struct {
		Name    string   `json:"name"`
		Current bool     `json:"current"`
		Servers []string `json:"servers"`
		Error   string   `json:"error,omitempty"`
	}
	names, err := a.Contexts().Names()
	if err != nil {
		return cli.ConfigError(err)
	}
	var items []item
	var rows [][]string
	for _, name := range names {
		x, err := contexts.Store{Getenv: a.Getenv, Name: name}.Load()
		it := item{Name: name, Current: name == a.ContextName, Servers: append([]string{}, x.Servers...)}
		if err != nil {
			it.Error = errs.From(err).Message
			a.Warn(it.Error)
		}
		current := ""
		if it.Current {
			current = "*"
		}
		items, rows = append(items, it), append(rows, []string{name, current, cli.OrDash(strings.Join(x.Servers, ", "))})
	}
	if a.JSON {
		return a.PrintJSON(map[string][]item{"items": items})
	}
	return a.Table([]string{"name", "current", "server"}, rows)
}

func newContextUse(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "use <context>", Short: "Select the context for later commands", Args: cobra.ExactArgs(1),
		Example:           "  kontiki context use staging\n  kontiki context use default",
		ValidArgsFunction: completeContext(a),
		RunE:              func(_ *cobra.Command, args []string) error { return runContextUse(a, args[0]) },
	}
}

func runContextUse(a *cli.App, name string) error {
	if err := a.Contexts().Use(name); err != nil {
		return cli.ConfigError(err)
	}
	for _, key := range []string{"KONTIKI_CONTEXT", "KONTIKI_SERVER", "KONTIKI_TOKEN", "KONTIKI_CA"} {
		if a.Getenv(key) != "" {
			a.Warn(key + " is set and takes precedence over the current context")
		}
	}
	return a.Result(map[string]string{"current": name}, "switched to context %s", name)
}

func newContextRemove(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "remove <context>", Short: "Remove a context from this machine", Args: cobra.ExactArgs(1),
		Long:              "Deletes a context's file. Its token stays valid; to revoke a login first, run kontiki logout --context <name>.",
		ValidArgsFunction: completeContext(a),
		RunE:              func(_ *cobra.Command, args []string) error { return runContextRemove(a, args[0], yes) },
	}
	cli.AddYesFlag(c, &yes)
	return c
}

func runContextRemove(a *cli.App, name string, yes bool) error {
	var declined error
	err := a.Contexts().Remove(name, func() error {
		declined = a.Confirm(yes, fmt.Sprintf("Remove context %s, including its copy of the token?", name))
		return declined
	})
	switch {
	case declined != nil:
		return declined
	case err != nil:
		return cli.ConfigError(err)
	case a.JSON:
		return a.PrintJSON(map[string]string{"removed": name})
	}
	a.Say("removed context %s", name)
	return nil
}

func completeContext(a *cli.App) cobra.CompletionFunc {
	return func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		names, _ := a.Contexts().Names() // a shell cannot show the error
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
