package node

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/pki"
)

// Only the node itself, meaning anyone with its data directory, may request an admin token.
func TestAdminTokenIsDeniedToOtherNodes(t *testing.T) {
	ca, err := pki.NewCA(fsm.NewID())
	if err != nil {
		t.Fatal(err)
	}
	other, err := ca.Issue("n2", []string{"127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(other.APITLS().Certificates[0].Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{}
	n.identity.NodeID = "n1"
	r := &http.Request{TLS: &tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}}
	if created, err := n.createAdminToken(r, adminToken{Name: "x", Hash: hashSecret("x")}); errs.CodeOf(err) != errs.Forbidden {
		t.Errorf("got %+v, %v", created, err)
	}
}
