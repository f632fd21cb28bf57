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
)

// handshakeWait is how long a handshake waits for a certificate that is being ordered.
const handshakeWait = 20 * time.Second

// TLS gives the configuration of the listener for users: each host is served with its certificate from the committed state, and a
// certificate authority's questions are answered. A handshake may wait for 20 s for a first certificate, so the server has to allow that
// much before a request's header is there. A client resumes its session on any node.
func (c *Certs) TLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1", acmez.ACMETLS1Protocol},
		WrapSession: c.tickets.wrap, UnwrapSession: c.tickets.unwrap,
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			host := hostName(hello.ServerName)
			if host == "" { // load balancers that check a node name none, and take any certificate
				s := c.cfg.State().Settings()
				host = cmp.Or(s.APIDomain, "any."+s.BaseDomain)
			}
			if slices.Equal(hello.SupportedProtos, []string{acmez.ACMETLS1Protocol}) {
				return c.challengeCertificate(hello.Context(), host)
			}
			pair, err := c.certificate(hello.Context(), host)
			if errs.CodeOf(err) == errs.NotFound {
				return nil, nil // the client is told that nobody has that name here
			}
			return pair, err
		}}
}

// certificate gives the certificate to serve a host with. errs.NotFound when there is none.
func (c *Certs) certificate(ctx context.Context, host string) (*tls.Certificate, error) {
	var of *fsm.Certificate
	find := func(s *fsm.State) bool { of = s.CertificateFor(host, fsm.Now()); return of != nil }
	if !c.renewed(ctx, find) && !c.awaited(ctx, host, find) {
		return nil, errs.New(errs.NotFound, "there is no certificate for %q", errs.Clip(host)).WithHint("see what there is: kontiki certificates")
	}
	return c.ready.get(of, func() (*tls.Certificate, error) {
		key, err := c.cfg.Open(ctx, scopeCertificate(of.Name), of.Key)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(of.Chain, []byte(key))
		if err != nil {
			return nil, fmt.Errorf("use the certificate of %s: %w", of.Name, err)
		}
		return &pair, nil
	})
}

// awaited waits until a certificate is there that is being ordered, or will be at once; for a host that nobody configured the projects are
// asked first. It reports false when none is to be expected.
func (c *Certs) awaited(ctx context.Context, host string, found func(*fsm.State) bool) bool {
	if c.cfg.State().Settings().ACMEEmail == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeWait)
	defer cancel()
	if projectOf(c.cfg.State(), host) == nil && host != c.cfg.State().Settings().APIDomain && c.Vouch(ctx, host) != nil {
		return false
	}
	for {
		changed := c.cfg.Changed()
		s := c.cfg.State()
		if found(s) {
			return true
		}
		if !expected(s, host) {
			return false
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// expected reports whether a certificate for a host is being ordered, or will be within moments.
func expected(s *fsm.State, host string) bool {
	if of := s.Certificate(host); of != nil && of.Order.Node == "" && of.Order.Failures > 0 {
		return false // the reason is in the order
	}
	if s.Cluster().ACMEPause.Until() > fsm.Now() {
		return false
	}
	if host != "" && host == s.Settings().APIDomain {
		return true
	}
	d := s.ActiveOf(projectOf(s, host))
	return d != nil && d.Spec.Edge.HTTPS != fsm.HTTPSOff
}

// projectOf finds the project that a host leads to, below the base domain too; nil when there is none.
func projectOf(s *fsm.State, host string) *fsm.Project {
	if name, below := strings.CutSuffix(host, "."+s.Settings().BaseDomain); below {
		return s.Project(name)
	}
	return s.ProjectOfHost(host)
}

// cache keeps certificates that were opened, by name, for as long as the state has the same.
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
	if len(c.have) >= fsm.MaxCertificates { // most are of certificates that are gone
		clear(c.have)
	}
	c.have[of.Name] = opened{of.ModifyIndex, pair}
	return pair, nil
}
