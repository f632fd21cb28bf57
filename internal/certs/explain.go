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

// refusal is why an authority has issued nothing.
type refusal struct {
	error
	directory string
	wait      time.Duration // that the authority asks for, 0 when it does not
	down      bool          // its last answer was that it does not work
	elsewhere string        // where the host leads, when it seems to be the wrong place
}

func (r *refusal) Unwrap() error { return r.error }

// failure is what the state says of an order without a certificate.
type failure struct {
	message, hint string
	retry         time.Duration // before the next order of the same certificate
	pause         time.Duration // before any order
	refused       bool          // it was the authority's answer
}

// explain says in one sentence why there is no certificate, what to do about it, and when it is tried again.
func explain(of *fsm.Certificate, err error) failure {
	f := reason(of, err)
	f.message, f.hint = errs.Line(errs.ClipTo(f.message, 1500)), errs.ClipTo(f.hint, 400)
	f.retry, f.pause = min(f.retry, fsm.Longest.Std()), min(f.pause, fsm.Longest.Std())
	return f
}

func reason(of *fsm.Certificate, err error) failure {
	failures := of.Order.Failures + 1
	var m *misled
	if errors.As(err, &m) { // people change the DNS and wait for it; the authority is not asked
		return failure{message: m.message, hint: m.hint, retry: misledFor(failures)}
	}
	var r *refusal
	if !errors.As(err, &r) {
		r = &refusal{error: err}
	}
	ca := "the certificate authority"
	if u, err := url.Parse(r.directory); err == nil && u.Host != "" {
		ca = u.Hostname()
	}
	var problem acme.Problem
	var unreachable *url.Error
	switch {
	case errors.As(err, &unreachable) || errors.Is(err, context.DeadlineExceeded) || r.down:
		wait := max(r.wait, backoff.Doubled(30*time.Second, failures, time.Hour))
		return failure{message: fmt.Sprintf("%s does not work at present: %v", ca, plain(err)),
			hint: "see that the nodes reach it; the certificates that there are go on serving", retry: wait, pause: max(r.wait, 30*time.Second)}
	case errors.As(err, &problem):
		f := refused(of.Name, ca, problem, r.wait, of.Order.Refusals+1)
		f.refused, f.retry = true, max(f.retry, r.wait)
		if r.elsewhere != "" {
			f.message = r.elsewhere + "; " + f.message
			f.hint = "change its record in the DNS; if that is the load balancer before the cluster, see that it passes the ports 80 and 443 on, and name it in the setting public_addresses"
		}
		return f
	}
	return failure{message: fmt.Sprintf("the certificate for %s was not issued: %v", of.Name, plain(err)), hint: errs.From(err).Hint,
		retry: backoff.Doubled(30*time.Second, failures, time.Hour)}
}

// plain leaves out of a network's error what only a programmer wants to know.
func plain(err error) error {
	if u := (*url.Error)(nil); errors.As(err, &u) {
		return u.Err
	}
	return err
}

// refused explains an authority's own words.
func refused(name, ca string, p acme.Problem, wait time.Duration, refusals int) failure {
	detail := strings.TrimRight(p.Detail, ".")
	for _, sub := range p.Subproblems {
		detail += "; " + strings.TrimRight(sub.Detail, ".")
	}
	f := failure{message: fmt.Sprintf("%s refuses a certificate for %s: %s", ca, name, detail), retry: backoff.Doubled(5*time.Minute, refusals, 12*time.Hour)}
	switch strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace) {
	case "rateLimited":
		f.hint, f.retry = "nothing is to be done: it is ordered again when "+ca+" takes it", cmp.Or(wait, time.Hour)
		if !aboutName(name, detail) {
			f.pause = f.retry
		}
	case "caa":
		f.hint = fmt.Sprintf("add a CAA record for %s that allows %s, or remove those that there are", strings.TrimPrefix(name, "*."), ca)
	case "connection", "unauthorized", "tls", "incorrectResponse":
		if strings.HasPrefix(name, "*.") {
			f.hint = "see that all DNS servers of the domain give the record that dns_credential lets the cluster make"
			break
		}
		f.hint, f.retry = "see that everybody reaches the cluster under this name at the ports 80 and 443", unreached(refusals)
	case "dns":
		f.hint = fmt.Sprintf("see that the DNS servers of %s answer, to queries for A, AAAA and CAA records too", name)
	case "externalAccountRequired":
		f.hint = "store what the authority has given you as a credential of the kind acme, and name it in the setting acme_credential"
		f.pause, f.retry = f.retry, accountRetry
	case "invalidContact", "unsupportedContact":
		f.hint = "give another address in the setting acme_email"
		f.pause, f.retry = f.retry, accountRetry
	case "rejectedIdentifier", "unsupportedIdentifier":
		f.hint, f.retry = "give a certificate of your own for this name, or order from another authority with the setting acme_directory", 12*time.Hour
	default:
		f.hint = "see the authority's documentation"
	}
	return f
}

// accountRetry is the pause of a certificate whose order has failed because of the cluster's account. Another one would fail alike, so it is the
// pause of all that keeps the authority from being asked in vain; that one ends when the settings name somebody else.
const accountRetry = 10 * time.Second

// misledFor is the pause after a host did not lead here that many times in a row.
func misledFor(failures int) time.Duration {
	return backoff.Doubled(5*time.Second, failures, time.Hour)
}

// mayHurry reports whether the pause after a failed order is of those for a host that leads elsewhere or was not reached. Any other one is the
// authority's wish, or would end the same way.
func mayHurry(of *fsm.Certificate) bool {
	waits := pauseOf(of)
	return waits == misledFor(of.Order.Failures) || of.Order.Refusals > 0 && of.Order.Refusals < mostRefusals && waits == unreached(of.Order.Refusals)
}

// notReached reports whether an authority did not get to the cluster under the host's name.
func notReached(p acme.Problem) bool {
	return slices.Contains([]string{"connection", "unauthorized", "tls", "incorrectResponse"}, strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace))
}

// mostRefusals is how many an authority gives for one host before it takes no more orders for a while.
const mostRefusals = 5

// unreached is the pause after an authority did not get to the cluster that many times in a row. The next order is by the other challenge,
// a node that has died may be back, and people change firewalls and wait; but an authority takes about five such failures an hour.
func unreached(failures int) time.Duration {
	soon := []time.Duration{2 * time.Second, 20 * time.Second, time.Minute}
	if failures <= len(soon) {
		return soon[failures-1]
	}
	return backoff.Doubled(20*time.Minute, failures-len(soon), 10*time.Hour)
}

// aboutName reports whether a text names the host or a domain above it: a limit that does is not one for the whole account.
func aboutName(name, text string) bool {
	for domain := strings.TrimPrefix(name, "*."); strings.Contains(domain, "."); _, domain, _ = strings.Cut(domain, ".") {
		if strings.Contains(text, domain) {
			return true
		}
	}
	return false
}
