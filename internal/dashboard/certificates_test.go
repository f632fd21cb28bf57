package dashboard_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// selfSigned returns a certificate and key for a host, encoded as a form submits them.
func selfSigned(t *testing.T, host string) (chain, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{host}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(1000 * time.Hour)}
	made, err := x509.CreateCertificate(rand.Reader, c, c, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	text := func(kind string, content []byte) string {
		return strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content})), "\n", "\r\n")
	}
	return text("CERTIFICATE", made), text("EC PRIVATE KEY", der)
}

func TestCustomCertificateIsStoredAndRemoved(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	chain, key := selfSigned(t, "shop.example.org")
	_, another := selfSigned(t, "shop.example.org")
	res, body := c.submit(t, me, "/certificates", "/certificates", url.Values{"name": {"shop.example.org"}, "chain": {chain}, "key": {another}})
	check(t, "another key", http.StatusBadRequest, res, body)
	if strings.Contains(body, "PRIVATE KEY") {
		t.Errorf("the error contains the key:\n%s", body)
	}
	res, body = c.submit(t, me, "/certificates", "/certificates", url.Values{"name": {"shop.example.org"}, "chain": {chain}, "key": {key}})
	wantRedirect(t, "a certificate", res, body, "/certificates")
	if _, body = c.get(t, "/certificates"); !strings.Contains(body, "<option>shop.example.org</option>") || strings.Contains(body, key[40:80]) {
		t.Errorf("the page is\n%s", body)
	}
	res, body = c.submit(t, me, "/certificates", "/certificates/remove", url.Values{"name": {"shop.example.org"}})
	wantRedirect(t, "removing it", res, body, "/certificates")
	if c.State().Certificate("shop.example.org") != nil {
		t.Error("it is still there")
	}
}
