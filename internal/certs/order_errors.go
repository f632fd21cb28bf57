package certs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// refusal is an order error with details about the CA's response.
type refusal struct {
	error
	directory   string
	wait        time.Duration  // the CA's Retry-After, or 0
	down        bool           // the CA was unreachable or returned a 5xx
	misrouted   *precheckError // what seems wrong with the host's addresses, or nil
	proxied     bool           // the order was placed although the host resolves elsewhere
	caaIdentity string         // the CA's name in CAA records, or ""
}

func (r *refusal) Unwrap() error { return r.error }

// accountError marks an error that occurred before any validation. The problem type "unauthorized" then refers to the
// cluster's account and not to the host.
type accountError struct{ error }

func (e accountError) Unwrap() error { return e.error }

// problemOf returns the ACME problem in an error. A compound problem gets the type of its first subproblem.
func problemOf(err error) (acme.Problem, bool) {
	p, ok := errors.AsType[acme.Problem](err)
	if ofOrder, _ := errors.AsType[*acme.Problem](err); ofOrder != nil { // the library returns a pointer if the order became invalid during processing
		p, ok = *ofOrder, true
	}
	if p.Type == acme.ProblemTypeCompound && len(p.Subproblems) > 0 {
		p.Type = p.Subproblems[0].Type
	}
	return p, ok
}

// failure is what the state records about a failed order.
type failure struct {
	message, hint string
	retry         time.Duration // delay before the next order of the same certificate
	pause         time.Duration // delay before any other order
	refused       bool          // the CA rejected the order
}

// explain turns an order error into a one-sentence message, a hint and retry delays.
func explain(of *fsm.Certificate, err error) failure {
	f := reason(of, err)
	f.message, f.hint = errs.Line(errs.ClipTo(f.message, 1500)), errs.ClipTo(f.hint, 400)
	f.retry, f.pause = min(f.retry, fsm.Longest.Std()), min(f.pause, fsm.Longest.Std())
	return f
}

func reason(of *fsm.Certificate, err error) failure {
	failures := of.Order.Failures + 1
	if m, ok := errors.AsType[*precheckError](err); ok { // retry soon: a user may be waiting for a DNS change, and the CA is not contacted
		return failure{message: m.message, hint: m.hint, retry: precheckBackoff(failures)}
	}
	if d := (dnsError{}); errors.As(err, &d) {
		return failure{message: fmt.Sprintf("cannot create the DNS challenge record for %s: %v", of.Name, d.error),
			hint:  cmp.Or(errs.From(d.error).Hint, "check that the nodes can reach the DNS provider, and that the DNS credential (the dns_credential setting) can edit the zone's records"),
			retry: backoff.Exponential(30*time.Second, failures, time.Hour)}
	}
	var r *refusal
	if !errors.As(err, &r) {
		r = &refusal{error: err}
	}
	ca := "the certificate authority"
	if u, err := url.Parse(r.directory); err == nil && u.Host != "" {
		ca = u.Hostname()
	}
	problem, isProblem := problemOf(err)
	var unreachable *url.Error
	switch {
	case errors.As(err, &unreachable) || errors.Is(err, context.DeadlineExceeded) || r.down:
		wait := max(r.wait, backoff.Exponential(30*time.Second, failures, time.Hour))
		return failure{message: fmt.Sprintf("%s is unavailable: %v", ca, plain(err)),
			hint: "check that the nodes can reach the certificate authority; existing certificates are still served", retry: wait, pause: max(r.wait, 30*time.Second)}
	case problem.Type == acme.ProblemTypeUnauthorized && errors.As(err, new(accountError)):
		return failure{message: fmt.Sprintf("%s rejected the cluster's account: %s", ca, strings.TrimRight(problem.Detail, ".")),
			hint:  "if the CA requires an external account key, check the acme_credential setting. If the account was deactivated, change acme_email to register a new account",
			retry: max(r.wait, backoff.Exponential(5*time.Minute, of.Order.Refusals+1, 12*time.Hour)), refused: true}
	case isProblem:
		f := refused(of.Name, ca, problem, r, of.Order.Refusals+1)
		f.refused, f.retry = true, max(f.retry, r.wait)
		if r.misrouted != nil {
			f.message, f.hint = r.misrouted.message+"; "+f.message, r.misrouted.hint
		}
		if r.proxied && notReached(problem) { // a short delay is safe, because mayOrder lets only some attempts reach the CA
			f.retry = max(precheckBackoff(failures), r.wait)
		}
		return f
	}
	return failure{message: fmt.Sprintf("the certificate for %s was not issued: %v", of.Name, plain(err)), hint: errs.From(err).Hint,
		// Honor Retry-After here too: a 429 from a proxy has no ACME problem document.
		retry: max(r.wait, backoff.Exponential(30*time.Second, failures, time.Hour))}
}

// plain strips the method and URL from a network error.
func plain(err error) error {
	if u := (*url.Error)(nil); errors.As(err, &u) {
		return u.Err
	}
	return err
}

// refused explains an ACME problem returned by the CA.
func refused(name, ca string, p acme.Problem, r *refusal, refusals int) failure {
	detail := cmp.Or(strings.TrimRight(p.Detail, "."), "no reason given")
	for _, sub := range p.Subproblems {
		detail += "; " + strings.TrimRight(sub.Detail, ".")
	}
	f := failure{message: fmt.Sprintf("%s refused to issue a certificate for %s: %s", ca, name, detail), retry: backoff.Exponential(5*time.Minute, refusals, 12*time.Hour)}
	switch strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace) {
	case "rateLimited":
		f.hint, f.retry = "no action needed; the certificate request is retried when the rate limit of "+ca+" resets", cmp.Or(r.wait, time.Hour)
		switch {
		case limitsAccount(detail):
			f.pause = f.retry
		case strings.Contains(detail, "/unpause"):
			f.hint = "the CA paused issuance for this host after repeated failures. Fix the host's DNS records, then open the link in the CA's error message"
		case strings.Contains(detail, "too many failed authorizations"):
			f.hint = "validation failed repeatedly: check the host's DNS records and ports 80 and 443 before the next attempt"
		}
	case "caa":
		f.hint = fmt.Sprintf("add a CAA record for %s that allows %s, or remove the existing CAA records", strings.TrimPrefix(name, "*."), cmp.Or(r.caaIdentity, "this CA"))
	case "connection", "unauthorized", "tls", "incorrectResponse":
		if strings.HasPrefix(name, "*.") {
			f.hint = "check that all of the domain's DNS servers serve the _acme-challenge TXT record that the cluster creates"
			break
		}
		f.hint, f.retry = "check that the cluster is publicly reachable under this name on ports 80 and 443", unreachableBackoff(refusals)
	case "dns":
		f.hint = fmt.Sprintf("check that the DNS servers of %s respond to A, AAAA and CAA queries", name)
		if domain, wildcard := strings.CutPrefix(name, "*."); wildcard {
			f.hint = fmt.Sprintf("check that the DNS servers of %[1]s respond to CAA queries and serve the TXT record _acme-challenge.%[1]s", domain)
		}
	case "userActionRequired":
		f.hint = "follow the CA's instructions at " + cmp.Or(p.Instance, ca)
	case "externalAccountRequired":
		f.hint = "store the CA's external account key as a credential of kind acme, and set acme_credential to its name"
		f.pause, f.retry = f.retry, accountRetry
	case "invalidContact", "unsupportedContact":
		f.hint = "set acme_email to a different address"
		f.pause, f.retry = f.retry, accountRetry
	case "rejectedIdentifier", "unsupportedIdentifier":
		f.hint, f.retry = "upload your own certificate for this name, or set acme_directory to a different CA", 12*time.Hour
	default:
		f.hint = "see the CA's documentation"
	}
	return f
}

// accountRetry is the retry delay for an order that failed because of the cluster's account. It can be short, because
// such a failure also pauses all orders in the cluster, which protects the CA. That pause ends when the account
// settings change.
const accountRetry = 10 * time.Second

// precheckBackoff returns the retry delay for the given number of consecutive DNS precheck failures.
func precheckBackoff(failures int) time.Duration {
	return backoff.Exponential(5*time.Second, failures, time.Hour)
}

// canRetryEarly reports whether a failed order may be retried early, which is the case if its host did not resolve to
// the cluster or was unreachable. After any other failure, either the CA requested the delay or an early retry would
// fail again.
func canRetryEarly(of *fsm.Certificate) bool {
	waits := pauseOf(of)
	return waits == precheckBackoff(of.Order.Failures) || of.Order.Refusals > 0 && of.Order.Refusals < maxValidationFailures && waits == unreachableBackoff(of.Order.Refusals)
}

// notReached reports whether the CA could not reach the cluster under the host's name.
func notReached(p acme.Problem) bool {
	return slices.Contains([]string{"connection", "unauthorized", "tls", "incorrectResponse"}, strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace))
}

// maxValidationFailures is the number of failed validations for one host after which a CA temporarily rejects its orders.
const maxValidationFailures = 5

// unreachableBackoff returns the retry delay after the given number of consecutive failures of the CA to reach the
// cluster. The first retries are quick, because the next order uses the other challenge type, a failed node may be
// back, or a user may be fixing a firewall. Later retries are slow, because CAs allow only about five such failures per
// hour.
func unreachableBackoff(failures int) time.Duration {
	soon := []time.Duration{2 * time.Second, 20 * time.Second, time.Minute}
	if failures <= len(soon) {
		return soon[failures-1]
	}
	return backoff.Exponential(20*time.Minute, failures-len(soon), 10*time.Hour)
}

// limitsAccount reports whether a rate limit applies to all orders. ACME has no field for the scope of a limit, so this
// matches Let's Encrypt's messages. Any other limit delays only its own certificate: a wrong guess then costs one rejected
// request per host, and does not hold up renewals.
func limitsAccount(detail string) bool {
	return slices.ContainsFunc([]string{"too many new orders", "too many new registrations", "too many registrations", "too many requests", "service busy"},
		func(limit string) bool { return strings.Contains(strings.ToLower(detail), limit) })
}
