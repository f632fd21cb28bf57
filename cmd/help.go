package cmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kontiki/cmd/internal/cli"
)

// showHelp prints a command's help, wrapped to HelpWidth. Paragraphs with indented lines are not wrapped.
func showHelp(c *cobra.Command, _ []string) {
	out := c.OutOrStdout()
	fmt.Fprintln(out, wrapText(cmp.Or(c.Long, c.Short)))
	if !c.Runnable() && !c.HasSubCommands() {
		return
	}
	usage := c.UsageString()
	for _, flags := range []*pflag.FlagSet{c.LocalFlags(), c.InheritedFlags()} {
		usage = strings.Replace(usage, strings.TrimRight(flags.FlagUsages(), "\n"), strings.TrimRight(flags.FlagUsagesWrapped(cli.HelpWidth), "\n"), 1)
	}
	fmt.Fprint(out, "\n", usage)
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
