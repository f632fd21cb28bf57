package projects

import (
	"crypto/x509"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/input"
	"kontiki/internal/certs/certfile"
	"kontiki/internal/monitor"
)

func (s *Handlers) ListCertificates(c *rest.Call, state *fsm.State) error {
	l, err := c.Listing("certificates")
	if err != nil {
		return err
	}
	p := &rest.Page[api.Certificate]{Listing: l}
	for o := range monitor.CertificatesFrom(state, l.After, fsm.Now()) {
		if o.Host > l.After && c.CanView(o.Project) && !p.Add(o, o.Host) {
			break
		}
	}
	return p.Respond(c)
}

func (s *Handlers) GetCertificate(c *rest.Call, state *fsm.State) error {
	o, err := currentCertificate(c, state, input.Domain(c.Param("name")))
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, o)
}

// currentCertificate returns the certificate that is served for host.
func currentCertificate(c *rest.Call, state *fsm.State, host string) (api.Certificate, error) {
	for o := range monitor.CertificatesFrom(state, host, fsm.Now()) {
		if o.Host != host || !c.CanView(o.Project) {
			break
		}
		return o, nil
	}
	return api.Certificate{}, noHost(host)
}

func noHost(host string) error {
	return errs.New(errs.NotFound, "host %q not found in any project or certificate", errs.Clip(host)).WithHint("list the certificates with: kontiki certificate")
}

// PutCertificate validates an uploaded certificate as a browser would, and stores it. No response ever contains its
// key.
func (s *Handlers) PutCertificate(c *rest.Call, in api.CertificateSet) error {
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
	checked, err := certfile.Check(name, in, roots, time.Now())
	if err != nil {
		return err
	}
	set := fsm.CertificateSet{Name: name, Issued: checked.Issued}
	if err := scopeCertificate(c, c.Replica.State(), &set); err != nil {
		return err
	}
	if set.Issued.Key, err = c.Seal("certificate/"+name, checked.PrivateKey); err != nil {
		return err
	}
	if _, err := c.Propose(set, rest.Confidential{Content: c.Doc}); err != nil {
		return err
	}
	stored, err := currentCertificate(c, c.Replica.State(), name)
	if err != nil {
		return err
	}
	stored.Warning = checked.Warning
	return c.Reply(http.StatusOK, stored)
}

func (s *Handlers) DeleteCertificate(c *rest.Call) error {
	name := input.Domain(c.Param("name"))
	if err := s.mayCertificate(c, name); err != nil {
		return err
	}
	return c.Submit(fsm.CertificateRemove{Name: name})
}
