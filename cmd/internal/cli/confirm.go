package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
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
	answer, err := a.awaitInput(a.readLine)
	if errors.Is(err, errInterrupted) { // any other error counts as "no"
		fmt.Fprintln(a.Err)
		return err
	}
	switch strings.ToLower(strings.TrimSpace(string(answer))) {
	case "y", "yes":
		return nil
	}
	return &ExitError{Code: ExitFailed, Err: fmt.Errorf("aborted: nothing was changed")}
}

// ConfirmOnTerminal is like confirm, but for commands that scripts run without --yes. It asks only on a terminal, and
// never with --json.
func (a *App) ConfirmOnTerminal(yes bool, question string) error {
	return a.Confirm(!a.AsksOnTerminal(yes), question)
}

// AsksOnTerminal reports whether ConfirmOnTerminal shows a prompt.
func (a *App) AsksOnTerminal(yes bool) bool { return !yes && a.Terminal && !a.JSON }

var errInterrupted = &ExitError{Code: ExitInterrupted, Err: errors.New("interrupted")}

// awaitInput returns the result of read, or errInterrupted. A read of a terminal cannot be cancelled, so it then stays blocked
// until the process exits.
func (a *App) awaitInput(read func() ([]byte, error)) ([]byte, error) {
	select {
	case <-a.Interrupted: // read could turn off the terminal's echo after the caller has restored it
		return nil, errInterrupted
	default:
	}
	var input []byte
	done := make(chan error, 1)
	go func() {
		var err error
		input, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return input, err
	case <-a.Interrupted:
		return nil, errInterrupted
	}
}

func (a *App) readLine() ([]byte, error) {
	line, err := bufio.NewReader(a.In).ReadBytes('\n')
	if err == io.EOF {
		err = nil
	}
	return line, err
}
