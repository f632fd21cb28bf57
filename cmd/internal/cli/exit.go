package cli

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/errs"
)

// The exit codes.
const (
	ExitOK          = 0
	ExitFailed      = 1   // the command ran and failed
	ExitUsage       = 2   // invalid command line or configuration; nothing was attempted
	ExitUnreachable = 3   // no node is reachable, or there is no leader
	ExitDeployment  = 4   // the deployment failed, was cancelled or has no running replica, or the archive is invalid
	ExitDenied      = 5   // the token is missing, unknown or not allowed to do this, or the node was removed
	ExitNotFound    = 6   // the named object does not exist
	ExitWentBack    = 7   // kontiki upgrade: the previous binary was restored
	ExitNotStarted  = 8   // kontiki upgrade: the new binary is installed, but the node was not restarted
	ExitInterrupted = 130 // interrupted by a signal
)

const exitCodesHelp = `All commands use these exit codes:

    0  success
    1  the command failed
    2  invalid command line or configuration; nothing was attempted
    3  no node is reachable, or the cluster has no leader: try again later
    4  the deployment failed, was cancelled or has no running replica, or would fail because of the archive's content
    5  the token is missing, unknown, revoked or not allowed to do this, or the node was removed
    6  the named object does not exist
    7  kontiki upgrade: the new version failed, and the previous one was restored
    8  kontiki upgrade --installed: the node still runs the previous version; restart it later
  130  interrupted by a signal

kontiki exec and kontiki run return the exit code of the command in the container, or 126 or 127 if that command cannot be started.`

// NewExitCodes returns the help topic about exit codes.
func NewExitCodes() *cobra.Command {
	return &cobra.Command{Use: "exit-codes", Short: "What the exit codes mean", Long: exitCodesHelp}
}

// ExitError attaches an exit code to an error.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string { return e.Err.Error() }

func (e *ExitError) Unwrap() error { return e.Err }

// Usage returns an error for an invalid command line or configuration.
func Usage(hint, format string, args ...any) error {
	return &ExitError{Code: ExitUsage, Err: errs.New(errs.Invalid, format, args...).WithHint("%s", hint)}
}

// StoppedWaiting returns the error for an interrupted command whose operation continues in the cluster.
func StoppedWaiting(operation string) *errs.Error {
	return errs.New(errs.Timeout, "stopped waiting; the %s continues in the background", operation)
}

// ConfigError attaches exit code 2 to errors caused by the user's configuration.
func ConfigError(err error) error {
	switch errs.CodeOf(err) {
	case errs.Invalid, errs.Exists:
		return &ExitError{Code: ExitUsage, Err: err}
	}
	return err
}

// UsageError converts an argument error from cobra into a usage error.
func UsageError(err error, root *cobra.Command, args []string) error {
	if _, ok := errors.AsType[*ExitError](err); ok {
		return err
	}
	at := root
	if c, _, findErr := root.Find(args); findErr == nil {
		at = c
	}
	message := strings.TrimRight(strings.ReplaceAll(err.Error(), "\n\n", "\n"), "\n")
	return Usage(at.CommandPath()+" --help", "%s", message)
}

// ExitCode returns the exit code for an error.
func ExitCode(err error) int {
	if known, ok := errors.AsType[*ExitError](err); ok {
		return known.Code
	}
	if errors.Is(err, context.Canceled) {
		return ExitInterrupted
	}
	switch errs.CodeOf(err) {
	case errs.NoLeader, errs.Unavailable, errs.Timeout, errs.NotLeader:
		return ExitUnreachable
	case errs.Unauthorized, errs.TOTPRequired, errs.InvalidTOTP, errs.Forbidden, errs.JoinToken, errs.RemovedPeer:
		return ExitDenied
	case errs.NotFound:
		return ExitNotFound
	}
	return ExitFailed
}

// CommandExit is the exit code of a command in a container. It is returned without a message.
type CommandExit int

func (c CommandExit) Error() string { return "exit code " + strconv.Itoa(int(c)) }
