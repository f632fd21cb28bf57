package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mholt/acmez/v3"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

// handshakeWait is how long a handshake waits for a certificate that is being ordered.
const handshakeWait = 20 * time.Second

// TLS returns the configuration for the public HTTPS listener. It serves each host's certificate from the committed
// state and responds to TLS-ALPN-01 challenges. A handshake may wait up to 20 s for a first certificate, so the
// server's header timeout must allow for that. Sessions can be resumed on any node.
func (c *Certs) TLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1", acmez.ACMETLS1Protocol},
		WrapSession: c.tickets.wrap, UnwrapSession: c.tickets.unwrap,
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			host := hostName(hello.ServerName)
			if host == "" { // load balancer health checks send no SNI and accept any certificate
				s := c.cfg.State().Settings()
				host = cmp.Or(s.APIDomain, "any."+s.BaseDomain)
			}
			if slices.Equal(hello.SupportedProtos, []string{acmez.ACMETLS1Protocol}) {
				return c.challengeCertificate(hello.Context(), host)
			}
			pair, err := c.certificate(hello.Context(), host)
			if errs.CodeOf(err) == errs.NotFound {
				return nil, nil // the client gets an unrecognized_name alert
			}
			return pair, err
		}}
}

// certificate returns the certificate for a host, or errs.NotFound.
func (c *Certs) certificate(ctx context.Context, host string) (*tls.Certificate, error) {
	var of *fsm.Certificate
	find := func(s *fsm.State) bool { of = s.CertificateFor(host, fsm.Now()); return of != nil }
	if !c.findWithBarrier(ctx, find) && !c.awaited(ctx, host, find) {
		return nil, errs.New(errs.NotFound, "there is no certificate for %q", errs.Clip(host)).WithHint("list the certificates: kontiki certificates")
	}
	return c.ready.get(of, func() (*tls.Certificate, error) {
		key, err := c.cfg.Open(ctx, scopeCertificate(of.Name), of.Key)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(of.Chain, []byte(key))
		if err != nil {
			return nil, fmt.Errorf("failed to load the certificate for %s: %w", of.Name, err)
		}
		return &pair, nil
	})
}

// awaited waits for a certificate that is being ordered or is about to be. For an unconfigured host it first runs the
// on-demand TLS check. It returns false if no certificate is expected.
func (c *Certs) awaited(ctx context.Context, host string, found func(*fsm.State) bool) bool {
	if c.cfg.State().Settings().ACMEEmail == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeWait)
	defer cancel()
	if projectOf(c.cfg.State(), host) == nil && host != c.cfg.State().Settings().APIDomain && c.CheckOnDemand(ctx, host) != nil {
		return false
	}
	for range loop.Changes(ctx, c.cfg.Changed) {
		s := c.cfg.State()
		if found(s) {
			return true
		}
		if !expected(s, host) {
			return false
		}
	}
	return false
}

// expected reports whether a certificate for a host is being ordered, or will be within moments.
func expected(s *fsm.State, host string) bool {
	if of := s.Certificate(host); of != nil && of.Order.Node == "" && of.Order.Failures > 0 {
		return false // the last order failed and no retry is in progress, so do not wait
	}
	if s.Cluster().ACMEPause.Until() > fsm.Now() {
		return false
	}
	if host != "" && host == s.Settings().APIDomain {
		return true
	}
	d := s.ActiveOf(projectOf(s, host))
	return d != nil && d.Spec.Edge.HTTPS != fsm.HTTPSOff && s.PassthroughOwner(host) == nil
}

// projectOf returns the project that serves a host, including hosts under the base domain, or nil. It ignores wildcard
// domains, whose hosts get a certificate of their own only through the on-demand TLS check.
func projectOf(s *fsm.State, host string) *fsm.Project {
	if name, below := strings.CutSuffix(host, "."+s.Settings().BaseDomain); below {
		return s.Project(name)
	}
	return s.ProjectOfExactHost(host)
}

// cache holds decrypted certificates by name until they change in the state.
type cache struct {
	mu   sync.RWMutex
	have map[string]opened
}

type opened struct {
	of   uint64 // ModifyIndex of the certificate in the state
	pair *tls.Certificate
}

func (c *cache) get(of *fsm.Certificate, open func() (*tls.Certificate, error)) (*tls.Certificate, error) {
	c.mu.RLock()
	have, ok := c.have[of.Name]
	c.mu.RUnlock()
	if ok && have.of == of.ModifyIndex {
		return have.pair, nil
	}
	pair, err := open()
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.have == nil {
		c.have = map[string]opened{}
	}
	if len(c.have) >= fsm.MaxCertificates { // at this size most entries are for removed certificates, so start over
		clear(c.have)
	}
	c.have[of.Name] = opened{of.ModifyIndex, pair}
	return pair, nil
}
