package cmd

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/config/nodeconf"
)

// The exit codes.
const (
	ExitOK          = 0
	ExitFailed      = 1   // the command ran and failed
	ExitUsage       = 2   // invalid command line or configuration; nothing was attempted
	ExitUnreachable = 3   // no node is reachable, or there is no leader
	ExitDeployment  = 4   // the deployment failed or was cancelled, or the archive is invalid
	ExitDenied      = 5   // the token is missing, unknown or not allowed to do this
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
    4  the deployment failed or was cancelled, or would fail because of the archive's content
    5  the token is missing, unknown, revoked or not allowed to do this
    6  the named object does not exist
    7  kontiki upgrade: the new version failed, and the previous one was restored
    8  kontiki upgrade --installed: the node still runs the previous version; restart it later
  130  interrupted by a signal`

func newExitCodes() *cobra.Command {
	return &cobra.Command{Use: "exit-codes", Short: "What the exit codes mean", Long: exitCodesHelp}
}

// exitError attaches an exit code to an error.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }
func (e *exitError) Unwrap() error { return e.err }

// usage returns an error for an invalid command line or configuration.
func usage(hint, format string, args ...any) error {
	return &exitError{code: ExitUsage, err: errs.New(errs.Invalid, format, args...).WithHint("%s", hint)}
}

// configError attaches exit code 2 to errors caused by the user's configuration.
func configError(err error) error {
	switch errs.CodeOf(err) {
	case errs.Invalid, errs.Exists:
		return &exitError{code: ExitUsage, err: err}
	}
	return err
}

// usageError converts an argument error from cobra into a usage error.
func usageError(err error, root *cobra.Command, args []string) error {
	var known *exitError
	if errors.As(err, &known) {
		return err
	}
	at := root
	if c, _, findErr := root.Find(args); findErr == nil {
		at = c
	}
	message := strings.TrimRight(strings.ReplaceAll(err.Error(), "\n\n", "\n"), "\n")
	if before, _, ok := strings.Cut(message, "strconv.ParseBool: "); ok {
		message = before + "expected true or false"
	} else if before, _, ok := strings.Cut(message, "strconv.Parse"); ok {
		message = before + "not a valid number"
	}
	return usage(at.CommandPath()+" --help", "%s", message)
}

func exitCode(err error) int {
	var known *exitError
	if errors.As(err, &known) {
		return known.code
	}
	if errors.Is(err, context.Canceled) {
		return ExitInterrupted
	}
	switch errs.CodeOf(err) {
	case errs.NoLeader, errs.Unavailable, errs.Timeout, errs.NotLeader:
		return ExitUnreachable
	case errs.Unauthorized, errs.Forbidden, errs.JoinToken, errs.RemovedPeer:
		return ExitDenied
	case errs.NotFound:
		return ExitNotFound
	}
	return ExitFailed
}

// nextSteps are the default hints by error code.
var nextSteps = map[errs.Code]string{
	errs.Unauthorized: "store a valid token: kontiki context set --token-file -; if you have none, run on a node: sudo kontiki token create <name> --data <data directory>",
	errs.NoLeader:     "check the nodes: kontiki peers",
	errs.Unavailable:  "start the node: kontiki server --data …; or specify another one with --server",
	errs.Timeout:      "before retrying, check whether it succeeded: kontiki status",
	errs.Exists:       "list the projects: kontiki projects",
	errs.QuorumLoss:   "list the voters: kontiki peers",
	errs.KeyMissing:   "start the node that has the key; see which are missing: kontiki peers",
	errs.Policy:       "see what the cluster allows: kontiki settings",
}

// hintForCLI rewrites an API hint that mentions the Idempotency-Key, which CLI users never see. Rerunning a command
// uses a new key, so after a timeout the hint says to check the result instead of retrying.
func hintForCLI(code errs.Code, hint string) string {
	const again = "run the command again"
	if !strings.Contains(hint, api.HeaderKey) {
		return hint
	}
	if code == errs.Timeout {
		return nextSteps[code]
	}
	for _, advice := range []string{"retry with", "retry under", "try again under"} { // the wording differs between versions
		hint = strings.ReplaceAll(hint, advice+" the same "+api.HeaderKey, again)
	}
	if strings.Contains(hint, api.HeaderKey) {
		return again
	}
	return hint
}

// showError prints an error to standard error, as text or JSON.
func (a *app) showError(err error) {
	e := *errs.From(err)
	if errs.CodeOf(err) == errs.Internal {
		e.Message = err.Error()
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) { // most likely a node with a certificate from its cluster's CA
		e.Hint = "specify the fingerprint of the cluster's CA with --ca, or store it: kontiki context set --ca …; to find it, run kontiki context on a machine that is already set up"
	}
	e.Hint = hintForCLI(e.Code, e.Hint)
	next := nextSteps[e.Code]
	if e.Code == errs.Unavailable && a.nodeSources().PackageConfig() != "" {
		next = "check this machine's node: systemctl status " + nodeconf.PackageUnit + "; or specify another one with --server"
	}
	if e.Hint == "" || strings.Contains(e.Hint, "kontiki ") {
		e.Hint, next = cmp.Or(e.Hint, next), ""
	}
	if a.json {
		line, _ := json.Marshal(api.ErrorBody{Error: api.Error{Error: e}}) // plain strings always encode
		fmt.Fprintln(a.Err, string(line))
		return
	}
	fmt.Fprintln(a.Err, a.errColor().paint(red, "kontiki:"), strings.Join(collapse(strings.Split(e.Message, "\n")), "\n"))
	for _, step := range []string{e.Hint, next} {
		if step != "" {
			fmt.Fprintln(a.Err, a.errColor().message("  next: "+step))
		}
	}
}
