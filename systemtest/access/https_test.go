package access

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
	"kontiki/systemtest/harness"
)

// The node that orders a certificate is killed before the CA validates the domain. The other nodes obtain the
// certificate and serve the domain, as does the killed node after a restart. Then an on-demand certificate is issued
// for a customer host that the project approves but nobody configured.
func TestSystemCertificateOrderSurvivesNodeFailure(t *testing.T) {
	t.Parallel()
	dns, plain, secure, faults := acmetest.StartDNS(t), acmetest.Port(t), acmetest.Port(t), t.TempDir()
	ca := acmetest.Start(t, acmetest.Options{DNS: dns.Addr, HTTPPort: plain, TLSPort: secure})
	ip := func(n *harness.Node) string { return "127.0.0." + n.Name[1:] } // users reach every node at the same two ports
	c := harness.StartCluster(t, 3, harness.Options{Env: func(n *harness.Node) []string {
		n.IngressAddr = fmt.Sprintf("%s:%d", ip(n), plain)
		return []string{fmt.Sprintf("KONTIKI_INGRESS_TLS_ADDR=%s:%d", ip(n), secure), "KONTIKI_FAULT=certs.challenge.after=kill", "KONTIKI_FAULT_DIR=" + faults}
	}})
	lead := func(nodes ...*harness.Node) {
		var addrs []string
		for _, n := range nodes {
			addrs = append(addrs, ip(n))
		}
		for _, host := range []string{"*.example.org", "shop.example.net", "customer.example.com"} {
			dns.Lead(host, addrs...)
		}
	}
	lead(c.Nodes...)
	if _, err := c.Client(t).UpdateSettings(t.Context(), map[string]any{"acme_email": "admin@example.org", "acme_directory": ca.Directory, "acme_ca": ca.CA,
		"resolver": dns.Addr, "base_domain": "example.org"}); err != nil {
		t.Fatal(err)
	}
	folder := t.TempDir()
	if err := os.WriteFile(filepath.Join(folder, "index.html"), []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	first := c.Nodes[0]
	servers := c.URL(first) + "," + c.URL(c.Nodes[1]) + "," + c.URL(c.Nodes[2]) // a node dies as soon as the deployment is live
	first.Run(t, "deploy", folder, "--project", "shop", "--domain", "shop.example.net", "--server", servers, "--token", c.Token)

	var killed *harness.Node
	harness.Await(t, "the node that orders dies", 30*time.Second, func() error {
		for _, n := range c.Nodes {
			if !n.Running() {
				killed = n
				return nil
			}
		}
		return errors.New("all run")
	})
	lead(c.Others(killed)...) // as load balancers do
	roots, sessions := ca.Roots(t), tls.NewLRUClientSessionCache(10)
	served := func(host string, nodes ...*harness.Node) {
		t.Helper()
		for _, n := range nodes {
			harness.Await(t, n.Name+" serves "+host+" over HTTPS", time.Minute, func() error {
				_, err := overTLS(fmt.Sprintf("%s:%d", ip(n), secure), host, roots, nil)
				return err
			})
		}
	}
	served("shop.example.net", c.Others(killed)...)
	killed.Start(t)
	c.AwaitReady(t, killed)
	served("shop.example.net", killed)
	for i, n := range c.Nodes {
		state, err := overTLS(fmt.Sprintf("%s:%d", ip(n), secure), "shop.example.net", roots, sessions)
		if err != nil {
			t.Fatal(err)
		}
		if state.DidResume != (i > 0) {
			t.Errorf("the session is resumed at %s: %v", n.Name, state.DidResume)
		}
	}

	agree(t, fmt.Sprintf("%s:%d", ip(first), secure), "shop.example.net", ca)

	lead(c.Nodes...)
	check, cl := "/pages/page-1.html", c.Client(t) // this page exists for every host
	d, err := cl.DeployUpload(t.Context(), client.Upload{Project: "shop", Archive: bytes.NewReader(harness.Site(t, "hello")), Deploy: api.Deploy{Spec: api.Spec{Edge: &api.EdgeSpec{DomainCheck: &check}}}})
	if err != nil {
		t.Fatal(err)
	}
	if d = harness.Follow(t, cl, d.ID, time.Minute); d.Status != fsm.StatusActive {
		t.Fatalf("the deployment is %s: %+v", d.Status, d.Failure)
	}
	served("customer.example.com", c.Nodes...)
}

// overTLS requests a host's page at an address over a new connection. The page must contain "hello".
func overTLS(addr, host string, roots *x509.CertPool, sessions tls.ClientSessionCache) (*tls.ConnectionState, error) {
	transport := &http.Transport{ForceAttemptHTTP2: true, DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, ClientSessionCache: sessions},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, addr)
		}}
	defer transport.CloseIdleConnections()
	res, err := (&http.Client{Transport: transport, Timeout: 30 * time.Second}).Get("https://" + host + "/")
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if b, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK || string(b) != "hello" {
		return nil, fmt.Errorf("the answer is %s %q, %w", res.Status, b, err)
	}
	return res.TLS, nil
}
