package httpapi

import (
	"crypto/x509"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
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
	return p.respond(c)
}

func (s *server) getCertificate(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	o, err := currentCertificate(c, state, input.Domain(c.Param("name")))
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, o)
}

// currentCertificate returns the certificate that is served for host.
func currentCertificate(c *call, state *fsm.State, host string) (api.Certificate, error) {
	for o := range monitor.CertificatesFrom(state, host, fsm.Now()) {
		if o.Host != host || !c.canView(o.Project) {
			break
		}
		return o, nil
	}
	return api.Certificate{}, noHost(host)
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
	name := input.Domain(c.Param("name"))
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
	checked, err := checkCertificate(name, in, roots, time.Now())
	if err != nil {
		return err
	}
	set := fsm.CertificateSet{Name: name, Issued: checked.Issued}
	if err := c.scopeCertificate(s.Replica.State(), &set); err != nil {
		return err
	}
	secrets, err := s.secrets()
	if err != nil {
		return err
	}
	if set.Issued.Key, err = secrets.SealSecret(c.Request.Context(), "certificate/"+name, checked.PrivateKey); err != nil {
		return err
	}
	if _, err := s.propose(c, set, confidential{c.doc}); err != nil {
		return err
	}
	stored, err := currentCertificate(c, s.Replica.State(), name)
	if err != nil {
		return err
	}
	stored.Warning = checked.Warning
	return c.reply(http.StatusOK, stored)
}

func (s *server) deleteCertificate(c *call) error {
	name := input.Domain(c.Param("name"))
	if err := s.mayCertificate(c, name); err != nil {
		return err
	}
	if _, err := s.propose(c, fsm.CertificateRemove{Name: name}, nil); err != nil {
		return err
	}
	return c.empty()
}
