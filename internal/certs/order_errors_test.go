package certs

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
)

func TestWhyThereIsNoCertificate(t *testing.T) {
	problem := func(kind, detail string) error {
		return acme.Problem{Type: acme.ProblemTypeNamespace + kind, Detail: detail, Status: 400}
	}
	const ca = "https://ca.example.org/dir"
	for _, tt := range []struct {
		name          string
		failures      int // previous failures
		err           error
		message, hint string // expected substrings
		retry, pause  time.Duration
	}{
		{"first by one challenge", 0, &refusal{error: problem("connection", "Timeout during connect.")},
			"the certificate authority refused to issue a certificate for shop.example.org: Timeout during connect", "ports 80 and 443", 2 * time.Second, 0},
		{"then by the other", 1, &refusal{error: problem("unauthorized", "no"), directory: ca}, "ca.example.org refused", "ports 80 and 443", 20 * time.Second, 0},
		{"and once more", 4, &refusal{error: problem("unauthorized", "no")}, "", "", 40 * time.Minute, 0},
		{"a limit for the domain", 0, &refusal{error: problem("rateLimited", "too many certificates already issued for example.org"), wait: 3 * time.Hour}, "", "no action needed", 3 * time.Hour, 0},
		{"a duplicate certificate", 0, &refusal{error: problem("rateLimited", "too many certificates (5) already issued for this exact set of identifiers in the last 168h0m0s, retry after 2026-06-26 18:48:37 UTC"), wait: 33 * time.Hour}, "", "no action needed", 33 * time.Hour, 0},
		{"a paused host", 0, &refusal{error: problem("rateLimited", "Your account is temporarily prevented from requesting certificates for shop.example.org and possibly others. Please visit: https://ca.example.org/sfe/v1/unpause?jwt=x")}, "unpause?jwt=x", "open the link", time.Hour, 0},
		{"a limit for the address", 0, &refusal{error: problem("rateLimited", "too many new registrations (10) from this IP address in the last 3h0m0s"), wait: time.Minute}, "", "", time.Minute, time.Minute},
		{"an overloaded CA", 0, &refusal{error: problem("rateLimited", "Service busy; retry later."), wait: time.Minute}, "", "", time.Minute, time.Minute},
		{"an unreachable DNS provider", 0, &refusal{error: dnsError{&url.Error{Op: "Get", Err: errors.New("timeout")}}}, "cannot create the DNS challenge record", "DNS provider", 30 * time.Second, 0},
		{"a host behind a CDN", 8, &refusal{error: problem("unauthorized", "403"), proxied: true}, "", "", 1280 * time.Second, 0},
		{"a limit for the account", 0, &refusal{error: problem("rateLimited", "too many new orders"), wait: time.Minute}, "", "", time.Minute, time.Minute},
		{"a limit without a time", 0, &refusal{error: problem("rateLimited", "too many new orders")}, "", "", time.Hour, time.Hour},
		{"CAA records", 0, &refusal{error: problem("caa", "no"), directory: ca, caaIdentity: "example.org"}, "", "add a CAA record for shop.example.org that allows example.org", 5 * time.Minute, 0},
		{"an order that became invalid", 0, &refusal{error: fmt.Errorf("final order is invalid: %w", error(&acme.Problem{Type: acme.ProblemTypeCAA, Detail: "rechecking caa"}))}, "rechecking caa", "that allows this CA", 5 * time.Minute, 0},
		{"an invalid order without a problem", 0, &refusal{error: fmt.Errorf("final order is invalid: %w", error((*acme.Problem)(nil)))}, "final order is invalid", "", 30 * time.Second, 0},
		{"a compound problem", 0, &refusal{error: acme.Problem{Type: acme.ProblemTypeCompound, Subproblems: []acme.Subproblem{{Type: acme.ProblemTypeRejectedIdentifier, Detail: "forbidden"}}}}, "forbidden", "upload your own", 12 * time.Hour, 0},
		{"a deactivated account", 0, &refusal{error: accountError{problem("unauthorized", `Account is not valid, has status "deactivated"`)}}, "rejected the cluster's account", "acme_email", 5 * time.Minute, 0},
		{"new terms of service", 0, &refusal{error: acme.Problem{Type: acme.ProblemTypeUserActionRequired, Instance: "https://ca.example.org/terms"}}, "", "https://ca.example.org/terms", 5 * time.Minute, 0},
		{"a limit on failed validations", 0, &refusal{error: problem("rateLimited", `too many failed authorizations (5) for "shop.example.org"`), wait: time.Minute}, "", "DNS records", time.Minute, 0},
		{"a 429 from a proxy", 0, &refusal{error: errors.New("HTTP 429: <html>"), wait: time.Hour}, "429", "", time.Hour, 0},
		{"an account that it does not take", 0, &refusal{error: problem("invalidContact", "no")}, "", "acme_email", 10 * time.Second, 5 * time.Minute},
		{"an authority that is away", 0, &refusal{error: &url.Error{Op: "Get", URL: ca, Err: errors.New("connection refused")}, directory: ca},
			"ca.example.org is unavailable: connection refused", "still served", 30 * time.Second, 30 * time.Second},
		{"for days", 50, &refusal{error: errors.New("HTTP 502: Bad Gateway"), down: true}, "", "", time.Hour, 30 * time.Second},
		{"one that says for how long", 0, &refusal{error: errors.New("HTTP 503"), down: true, wait: 2 * time.Hour}, "", "", 2 * time.Hour, 2 * time.Hour},
		{"one that wants to be left alone for years", 0, &refusal{error: errors.New("HTTP 503"), down: true, wait: 20000 * time.Hour}, "", "", fsm.Longest.Std(), fsm.Longest.Std()},
		{"a wrong record", 2, &precheckError{message: "shop.example.org leads elsewhere", hint: "change it"}, "shop.example.org leads elsewhere", "change it", 20 * time.Second, 0},
		{"something of ours", 0, errs.New(errs.KeyMissing, "no node has the key").WithHint("start them"), "the certificate for shop.example.org was not issued: no node has the key", "start them", 30 * time.Second, 0},
	} {
		f := explain(&fsm.Certificate{Name: "shop.example.org", Order: fsm.CertificateOrder{Failures: tt.failures, Refusals: tt.failures}}, tt.err)
		if !strings.Contains(f.message, tt.message) || !strings.Contains(f.hint, tt.hint) || f.retry != tt.retry || f.pause != tt.pause {
			t.Errorf("%s: %+v", tt.name, f)
		}
	}
}

// A host's DNS record is wrong for hours. Once it is fixed, the CA may still see the old record briefly.
func TestARefusalIsSoonFollowedByAnotherOrderHoweverLongTheRecordWasWrong(t *testing.T) {
	of := &fsm.Certificate{Name: "shop.example.org", Order: fsm.CertificateOrder{Failures: 30}}
	if f := explain(of, &refusal{error: acme.Problem{Type: acme.ProblemTypeUnauthorized}}); f.retry != 2*time.Second || !f.refused {
		t.Errorf("after the first refusal: %+v", f)
	}
}

func TestRetryAfterIsANumberOrADate(t *testing.T) {
	now := time.Date(2026, 12, 23, 12, 0, 0, 0, time.UTC)
	for value, want := range map[string]time.Duration{"": 0, "90": 90 * time.Second, "soon": 0, "-5": 0,
		"Wed, 23 Dec 2026 12:01:00 GMT": time.Minute, "Wed, 23 Dec 2026 11:00:00 GMT": 0} {
		if got := retryAfter(value, now); got != want {
			t.Errorf("%q: %s, want %s", value, got, want)
		}
	}
}

func TestOnlyOurOwnPausesAreCutShort(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want bool
	}{
		{&precheckError{message: "shop.example.org leads elsewhere", hint: "change it"}, true},
		{&refusal{error: acme.Problem{Type: acme.ProblemTypeConnection}}, true}, // up to four times
		{&refusal{error: acme.Problem{Type: acme.ProblemTypeConnection}, wait: 24 * time.Hour}, false},
		{&refusal{error: acme.Problem{Type: acme.ProblemTypeRateLimited}, wait: 7 * time.Minute}, false},
		{&refusal{error: acme.Problem{Type: acme.ProblemTypeCAA}}, false},
	} {
		for failures := range 10 {
			of := fsm.Certificate{Name: "shop.example.org", Order: fsm.CertificateOrder{At: 1000, Failures: failures, Refusals: failures}}
			f := explain(&of, tt.err)
			of.Order.Retry = after(of.Order.At, f.retry)
			of.Order.Failures++
			want := tt.want
			if f.refused {
				of.Order.Refusals++
				want = want && of.Order.Refusals < maxValidationFailures
			}
			if got := canRetryEarly(&of); got != want {
				t.Errorf("after %d failures by %+v: %v", failures+1, tt.err, got)
			}
		}
	}
}

func TestStaleAddressRecordsAreDiagnosed(t *testing.T) {
	server := acmetest.StartDNS(t)
	p := newPlanned(t, func(s *fsm.Settings) {
		s.Resolver, s.PublicAddresses = server.Addr, []string{"192.0.2.1", "2001:db8::1"}
	})
	for addrs, want := range map[string]string{"192.0.2.1 2001:db8::1": "", "192.0.2.1 2001:db8::9": "has an AAAA record for 2001:db8::9,",
		"192.0.2.1 192.0.2.9": "also has an A record for 192.0.2.9,", "192.0.2.9": "resolves to 192.0.2.9,"} {
		server.Lead("shop.example.org", strings.Fields(addrs)...)
		if got := diagnose(t.Context(), p.State(), "shop.example.org"); (got == nil) != (want == "") || got != nil && !strings.Contains(got.message, want) {
			t.Errorf("%s: got %v, want %q", addrs, got, want)
		}
	}
}
