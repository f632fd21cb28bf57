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
		if o.Host > l.after && c.sees(o.Project) && !p.add(o, o.Host) {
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
	return certificateNow(c, state, c.Param("name"))
}

// certificateNow answers with what the host is served with.
func certificateNow(c *call, state *fsm.State, host string) error {
	for o := range monitor.CertificatesFrom(state, host, fsm.Now()) {
		if o.Host != host || !c.sees(o.Project) {
			break
		}
		return c.reply(http.StatusOK, o)
	}
	return noHost(host)
}

func noHost(host string) error {
	return errs.New(errs.NotFound, "no project has the host %q, and there is no certificate for it", errs.Clip(host)).WithHint("see what there is: kontiki certificate")
}

// putCertificate stores a certificate of the user's own, after it was checked as browsers will. No answer ever has its key.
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
	if err != nil { // it has none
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
	return certificateNow(c, s.Replica.State(), name)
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
