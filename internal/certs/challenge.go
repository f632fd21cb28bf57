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
	leaderWait    = 5 * time.Second // for a leader that can say whether there is an order; authorities wait for about 10 s
)

// ServeChallenge answers a certificate authority that asks for a token over plain HTTP, and reports whether it has. Any other request is
// left alone, one for a token of which the cluster knows nothing too: it may be a project's own.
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
	_, _ = io.WriteString(w, answer) // who asked may be gone
	return true
}

// Challenge gives what a host answers to a certificate authority that asks for a token, on every node; false when no order asks for it.
func (c *Certs) Challenge(ctx context.Context, host, token string) (keyAuthorization string, ok bool) {
	host = hostName(host)
	c.certain(ctx, func(s *fsm.State) bool { keyAuthorization, ok = s.Challenge(host, token); return ok })
	return keyAuthorization, ok
}

// challengeCertificate answers a certificate authority that asks over TLS (RFC 8737). errs.NotFound when no order asks for the host.
func (c *Certs) challengeCertificate(ctx context.Context, host string) (*tls.Certificate, error) {
	var asked []fsm.Challenge
	c.certain(ctx, func(s *fsm.State) bool {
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

// certain looks into the state until found says that it is there, or a leader has confirmed that it is not: a wrong no would cost an order.
func (c *Certs) certain(ctx context.Context, found func(*fsm.State) bool) {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	for !found(c.cfg.State()) {
		if c.cfg.Renew == nil {
			return
		}
		if c.cfg.Renew(ctx) == nil {
			found(c.cfg.State())
			return
		}
		if backoff.For(ctx, 50*time.Millisecond) != nil { // there is no leader at the moment
			return
		}
	}
}

// renewed looks into the state, and once more when found says that it is not there and the leader had more.
func (c *Certs) renewed(ctx context.Context, found func(*fsm.State) bool) bool {
	return found(c.cfg.State()) || c.cfg.Renew != nil && c.cfg.Renew(ctx) == nil && found(c.cfg.State())
}

// hostName gives the name of a Host header or of a TLS client's: in lower case, without port and trailing dot.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
