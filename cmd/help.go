package cmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kontiki/cmd/internal/cli"
)

// showHelp prints a command's help, wrapped to HelpWidth. Paragraphs with indented lines are not wrapped.
func showHelp(c *cobra.Command, _ []string) {
	out := c.OutOrStdout()
	switch {
	case !c.HasParent():
		showOverview(out, c)
		return
	case c.Name() == allCommands:
		c = c.Root()
		c.InitDefaultHelpFlag()
		c.InitDefaultVersionFlag()
	}
	fmt.Fprintln(out, wrapText(cmp.Or(c.Long, c.Short)))
	if !c.Runnable() && !c.HasSubCommands() {
		return
	}
	acceptCommonValues(c) // cobra has added --help since, which would be shown as --help[=true|false]
	usage := c.UsageString()
	for _, flags := range []*pflag.FlagSet{c.LocalFlags(), c.InheritedFlags()} {
		usage = strings.Replace(usage, strings.TrimRight(flags.FlagUsages(), "\n"), strings.TrimRight(flags.FlagUsagesWrapped(cli.HelpWidth), "\n"), 1)
	}
	fmt.Fprint(out, "\n", usage)
}

// allCommands is the help topic that describes every command and the global flags.
const allCommands = "commands"

// everyday are the commands that the overview describes. It only names the others, under overviewGroups.
var everyday = []string{"deploy", "status", "logs", "open", "env", "db", "domains", "promote", "rollback", "cluster"}

// overviewGroups omits peers and previews, which node and deployments cover, and the commands that only a troubleshooting guide would suggest.
var overviewGroups = []struct{ title, commands string }{
	{"Projects", "projects deployments ps exec run cp port-forward restart scale stop start cancel jobs volume maintenance pr webhook config"},
	{"Access", "login logout context user token credential sso totp host-rights audit"},
	{"Cluster", "node settings backup alerts channel certificate usage repairs mirror secrets"},
	{"On a node", "server init join upgrade restore recover demo"},
}

// showOverview prints the root command's help, which fits a terminal of 80 by 24 characters.
func showOverview(out io.Writer, root *cobra.Command) {
	fmt.Fprintf(out, "%s\n\nUsage: kontiki <command> [flags]\n\n", root.Short)
	for _, name := range everyday {
		c, _, _ := root.Find([]string{name}) // a test checks the names
		fmt.Fprintf(out, "  %-10s %s\n", name, c.Short)
	}
	fmt.Fprintln(out)
	for _, g := range overviewGroups {
		fmt.Fprintf(out, "%-12s %s\n", g.title+":", strings.Join(cli.WrapWords(g.commands, 67), "\n"+strings.Repeat(" ", 13)))
	}
	fmt.Fprintf(out, "\nMore: kontiki <command> --help, or kontiki help %s|roles|exit-codes\n", allCommands)
}

// wrapText rewraps each paragraph that has no indented lines.
func wrapText(text string) string {
	paragraphs := strings.Split(strings.TrimSpace(text), "\n\n")
	for i, p := range paragraphs {
		if !strings.HasPrefix(p, " ") && !strings.Contains(p, "\n ") {
			paragraphs[i] = strings.Join(cli.WrapWords(p, cli.HelpWidth), "\n")
		}
	}
	return strings.Join(paragraphs, "\n\n")
}
