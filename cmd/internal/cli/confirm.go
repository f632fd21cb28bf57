package cli

import (
	"bufio"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// AddYesFlag adds the flag that skips Confirm.
func AddYesFlag(c *cobra.Command, yes *bool) {
	c.Flags().BoolVar(yes, "yes", false, "skip the confirmation prompt")
}

// Confirm asks for confirmation of an irreversible action. Without a terminal it requires --yes.
func (a *App) Confirm(yes bool, question string) error {
	if yes {
		return nil
	}
	if !a.Terminal {
		return Usage("add --yes", "cannot prompt for confirmation without a terminal: %s", question)
	}
	if target := a.describeTarget(); target != "" {
		fmt.Fprintln(a.Err, target)
	}
	fmt.Fprint(a.Err, question, " [y/N] ")
	answer, _ := bufio.NewReader(a.In).ReadString('\n') // EOF counts as "no"
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return &ExitError{Code: ExitFailed, Err: fmt.Errorf("aborted: nothing was changed")}
}

// ConfirmOnTerminal is like confirm, but for commands that scripts run without --yes. It asks only on a terminal, and
// never with --json.
func (a *App) ConfirmOnTerminal(yes bool, question string) error {
	return a.Confirm(yes || !a.Terminal || a.JSON, question)
}
