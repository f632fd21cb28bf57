package certs

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	challengePath = "/.well-known/acme-challenge/"
	leaderWait    = 5 * time.Second // how long to wait for a leader to confirm an order; CAs time out after about 10 s
)

// ServeChallenge responds to an HTTP-01 challenge and reports whether it did. It ignores all other requests, including
// those for unknown tokens, which may belong to a project's own ACME client.
func (c *Certs) ServeChallenge(w http.ResponseWriter, r *http.Request) bool {
	token, asks := strings.CutPrefix(r.URL.Path, challengePath)
	if !asks || token == "" || r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	answer, ok := c.Challenge(r.Context(), r.Host, token)
	if !ok {
		return false
	}
	w.Header().Set("Content-Type", "text/plain")
	_, _ = io.WriteString(w, answer) // the client may have disconnected
	return true
}

// Challenge returns the key authorization for a host and token. It works on every node. ok is false if no order uses
// the token.
func (c *Certs) Challenge(ctx context.Context, host, token string) (keyAuthorization string, ok bool) {
	host = hostName(host)
	c.checkConfirmed(ctx, func(s *fsm.State) bool { keyAuthorization, ok = s.Challenge(host, token); return ok })
	return keyAuthorization, ok
}

// challengeCertificate returns the certificate for a TLS-ALPN-01 challenge (RFC 8737), or errs.NotFound if the host has
// no order.
func (c *Certs) challengeCertificate(ctx context.Context, host string) (*tls.Certificate, error) {
	var asked []fsm.Challenge
	c.checkConfirmed(ctx, func(s *fsm.State) bool {
		if of := s.Certificate(host); of != nil {
			asked = of.Order.Challenges
		}
		return len(asked) > 0
	})
	if len(asked) == 0 {
		return nil, errs.New(errs.NotFound, "no certificate is being ordered for %q", errs.Clip(host))
	}
	return acmez.TLSALPN01ChallengeCert(acme.Challenge{KeyAuthorization: asked[0].KeyAuthorization, Identifier: acme.Identifier{Type: "dns", Value: host}})
}

// checkConfirmed calls found with the local state. If found returns false, checkConfirmed waits up to leaderWait for
// the state to catch up with the leader, and calls found again. Missing a challenge because of an outdated state would
// fail the order.
func (c *Certs) checkConfirmed(ctx context.Context, found func(*fsm.State) bool) {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	for !found(c.cfg.State()) {
		if c.cfg.ReadBarrier == nil {
			return
		}
		if c.cfg.ReadBarrier(ctx) == nil {
			found(c.cfg.State())
			return
		}
		if backoff.For(ctx, 50*time.Millisecond) != nil { // there is no leader at the moment
			return
		}
	}
}

// findWithBarrier calls found and, if it returns false, calls it again after a read barrier.
func (c *Certs) findWithBarrier(ctx context.Context, found func(*fsm.State) bool) bool {
	return found(c.cfg.State()) || c.cfg.ReadBarrier != nil && c.cfg.ReadBarrier(ctx) == nil && found(c.cfg.State())
}

// hostName normalises a Host header or SNI name: lower case, without port or trailing dot.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
