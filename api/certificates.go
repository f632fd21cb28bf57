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
	Chain string `json:"chain"` // PEM: the host's certificate first, then each one's issuer
	Key   string `json:"key"`   // PEM, not encrypted
}

// MaintenanceSet is the body of PUT /api/projects/{project}/maintenance.
type MaintenanceSet struct {
	Page string `json:"page,omitempty"` // HTML shown to visitors; "" for the default page
	// Pass is the hex-encoded SHA-256 of a secret that the caller chooses. Opening the project with
	// ?kontiki-pass=<secret> bypasses the maintenance page.
	Pass       string     `json:"pass"`
	RetryAfter fsm.Millis `json:"retry_after,omitempty"` // value of the Retry-After header; defaults to 5m
}
