package cmd

import (
	"cmp"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/server"
	"kontiki/errs"
)

// nextSteps are the default hints by error code.
var nextSteps = map[errs.Code]string{
	errs.Unauthorized: "save a valid token with kontiki context set --token-file -. If you have none, create one on a node: sudo kontiki token create <name> --data <data directory>",
	errs.NoLeader:     "check the nodes: kontiki peers",
	errs.Timeout:      "the request may have succeeded; check with kontiki status before you retry",
	errs.Exists:       "list the projects: kontiki projects",
	errs.QuorumLoss:   "check which voting nodes are up: kontiki peers",
	errs.KeyMissing:   "start a node that has the encryption key; to see which nodes are down, run: kontiki peers",
	errs.Policy:       "check the cluster's limits with kontiki settings",
}

// hintForCLI rewrites an API hint that mentions the Idempotency-Key, which CLI users never see. Rerunning a command
// uses a new key, so after a timeout the hint says to check the result instead of retrying.
func hintForCLI(code errs.Code, hint string) string {
	const again = "run the command again"
	if !strings.Contains(hint, api.HeaderKey) {
		return hint
	}
	if code == errs.Timeout || hint == api.HintUnknownOutcome {
		return nextSteps[errs.Timeout]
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
func showError(a *cli.App, err error) {
	e := *errs.From(err)
	if errs.CodeOf(err) == errs.Internal {
		e.Message = err.Error()
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) { // most likely a node with a certificate from its cluster's CA
		e.Hint = "specify the fingerprint of the cluster's CA with --ca, or save it with kontiki context set --ca …. To find the fingerprint, run kontiki context on a machine that is already set up"
	}
	e.Hint = hintForCLI(e.Code, e.Hint)
	next := nextSteps[e.Code]
	if e.Code == errs.Unavailable {
		next = server.UnreachableHint(a)
	}
	if e.Code == errs.Unavailable && e.Hint != "" && !errors.As(err, new(net.Error)) {
		next = "" // the node responded, so do not suggest starting it
	}
	if e.Hint == "" || strings.Contains(e.Hint, "kontiki ") {
		e.Hint, next = cmp.Or(e.Hint, next), ""
	}
	if a.JSON {
		line, _ := json.Marshal(api.ErrorBody{Error: api.Error{Error: e}}) // plain strings always encode
		fmt.Fprintln(a.Err, string(line))
		return
	}
	fmt.Fprintln(a.Err, a.ErrColor().Paint(cli.Red, "kontiki:"), strings.Join(cli.Collapse(strings.Split(e.Message, "\n")), "\n"))
	for _, step := range []string{e.Hint, next} {
		if step != "" {
			fmt.Fprintln(a.Err, a.ErrColor().Message("  next: "+step))
		}
	}
}
