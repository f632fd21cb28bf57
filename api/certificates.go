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
	// Name identifies the certificate for replacement or removal. It may be another host, or *.<domain>.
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
}

// CertificateSet is the body of PUT /api/certificates/{name}.
type CertificateSet struct {
	Chain string `json:"chain"` // PEM certificate chain, starting with the host's certificate
	Key   string `json:"key"`   // unencrypted private key in PEM format
}
