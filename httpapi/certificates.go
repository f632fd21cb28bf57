package httpapi

import (
	"crypto/x509"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/monitor"
)

func (s *server) listCertificates(c *call) error {
	l, err := c.listing("certificates")
	if err != nil {
		return err
	}
	state, err := s.view(c)
	if err != nil {
		return err
	}
	p := &page[api.Certificate]{listing: l}
	for o := range monitor.CertificatesFrom(state, l.after, fsm.Now()) {
		if o.Host > l.after && c.canView(o.Project) && !p.add(o, o.Host) {
			break
		}
	}
	return p.answer(c)
}

func (s *server) getCertificate(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	return currentCertificate(c, state, c.Param("name"))
}

// currentCertificate responds with the certificate that is served for host.
func currentCertificate(c *call, state *fsm.State, host string) error {
	for o := range monitor.CertificatesFrom(state, host, fsm.Now()) {
		if o.Host != host || !c.canView(o.Project) {
			break
		}
		return c.reply(http.StatusOK, o)
	}
	return noHost(host)
}

func noHost(host string) error {
	return errs.New(errs.NotFound, "host %q not found in any project or certificate", errs.Clip(host)).WithHint("list the certificates with: kontiki certificate")
}

// putCertificate validates an uploaded certificate as a browser would, and stores it. No response ever contains its
// key.
func (s *server) putCertificate(c *call) error {
	var in api.CertificateSet
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	name := c.Param("name")
	if err := fsm.CheckCertificateName(name); err != nil {
		return err
	}
	if err := s.mayCertificate(c, name); err != nil {
		return err
	}
	roots, err := x509.SystemCertPool()
	if err != nil { // the system has no CA bundle
		roots = x509.NewCertPool()
	}
	made, key, err := checkCertificate(name, in, roots, time.Now())
	if err != nil {
		return err
	}
	set := fsm.CertificateSet{Name: name, Issued: made}
	if err := c.scopeCertificate(s.Replica.State(), &set); err != nil {
		return err
	}
	secrets, err := s.secrets()
	if err != nil {
		return err
	}
	if set.Issued.Key, err = secrets.SealSecret(c.Request.Context(), "certificate/"+name, key); err != nil {
		return err
	}
	if _, err := s.propose(c, set, confidential{c.doc}); err != nil {
		return err
	}
	return currentCertificate(c, s.Replica.State(), name)
}

func (s *server) deleteCertificate(c *call) error {
	if err := s.mayCertificate(c, c.Param("name")); err != nil {
		return err
	}
	if _, err := s.propose(c, fsm.CertificateRemove{Name: c.Param("name")}, nil); err != nil {
		return err
	}
	return c.empty()
}
