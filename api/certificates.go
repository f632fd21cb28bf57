package api

import "kontiki/fsm"

// Values of Certificate.From.
const (
	CertificateOwn  = "own"  // uploaded by a user
	CertificateACME = "acme" // issued by an ACME CA
	CertificateNone = "none" // no certificate
)

// Certificate is an item of GET /api/certificates: a host's HTTPS certificate and any problem with it.
type Certificate struct {
	Host    string `json:"host"`              // a host name or *.<domain>
	Project string `json:"project,omitempty"` // owner of the host; "" for the cluster's hosts and unused hosts
	From    string `json:"from"`              // own, acme or none
	// Name is the name under which the certificate is stored; use it to replace or remove the certificate. It may be a
	// host name other than Host, or *.<domain>.
	Name      string   `json:"name,omitempty"`
	Issuer    string   `json:"issuer,omitempty"`
	NotBefore fsm.Time `json:"not_before,omitzero"`
	NotAfter  fsm.Time `json:"not_after,omitzero"`
	// Reason explains why there is no certificate, or why renewal fails; it is "" if there is no problem. Hint says
	// what to do next.
	Reason string `json:"reason,omitempty"`
	Hint   string `json:"hint,omitempty"`
	// Order is the progress of the ACME order. It is omitted if there is none.
	Order fsm.CertificateOrder `json:"order,omitzero"`
	// Warning is set in the response to an upload if some clients will not trust the certificate.
	Warning string `json:"warning,omitempty"`
}

// CertificateSet is the body of PUT /api/certificates/{name}. Chain and Key are PEM text, or a base64-encoded PEM, DER,
// P7B or PFX file.
type CertificateSet struct {
	Chain    string `json:"chain"`              // the host's certificate and its intermediates, in any order
	Key      string `json:"key"`                // unencrypted private key; "" if Chain contains it
	Password string `json:"password,omitempty"` // password of a PFX file
}
