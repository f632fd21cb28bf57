package certs_test

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
)

func TestADomainIsServedOverHTTPSByEveryNode(t *testing.T) {
	t.Parallel()
	r := newRig(t, 3, acmetest.Options{})
	r.dns.Lead("shop.example.org", r.everywhere()...)
	r.project("shop", fsm.Edge{}, "shop.example.org")
	r.run()
	if len(r.State().Cluster().Settings.ACMEEmail) != 0 || r.State().Certificate("shop.example.org") != nil {
		t.Fatal("something was ordered before there is an address for the account")
	}
	r.order()
	r.issued("shop.example.org", 0)

	roots, sessions := r.ca.Roots(t), tls.NewLRUClientSessionCache(10)
	for i, m := range r.members {
		state, err := m.user("shop.example.org", roots, sessions)
		if err != nil {
			t.Fatalf("%s: %v", m.id, err)
		}
		if state.DidResume != (i > 0) {
			t.Errorf("%s resumes the session: %v", m.id, state.DidResume)
		}
		if _, err := m.user("other.example.org", roots, nil); err == nil {
			t.Errorf("%s serves a host that nobody has", m.id)
		}
	}
	if got := r.State().Certificate("shop.example.org").Order.Attempt; got != 1 {
		t.Errorf("%d orders were placed", got)
	}
	a := r.State().Cluster().ACME
	if a == nil || a.Email != "admin@example.org" || strings.Contains(string(a.Key.Box), "PRIVATE KEY") {
		t.Errorf("the account is %+v", a)
	}
}

func TestAHostWhosePort80IsClosedIsValidatedOverTLS(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, acmetest.Options{HTTPPort: acmetest.Port(t)})
	r.dns.Lead("shop.example.org", "127.0.0.1")
	r.settings(func(s *fsm.Settings) { s.APIDomain = "shop.example.org" })
	r.order()
	r.run()
	if o := r.failed("shop.example.org"); !strings.Contains(o.Message, "refused to issue a certificate for shop.example.org") || !strings.Contains(o.Hint, "ports 80 and 443") {
		t.Errorf("the order is %+v", o)
	}
	if c := r.issued("shop.example.org", 0); c.Order.Attempt != 2 || c.Order.Message != "" {
		t.Errorf("the order is %+v", c.Order)
	}
	if _, err := r.members[0].user("shop.example.org", r.ca.Roots(t), nil); err != nil {
		t.Error(err)
	}
}

// The certificate is valid for twelve seconds, and requests arrive continuously.
func TestACertificateIsRenewedBeforeItEnds(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, acmetest.Options{Lifetime: 12 * time.Second})
	r.dns.Lead("shop.example.org", "127.0.0.1")
	r.settings(func(s *fsm.Settings) { s.APIDomain = "shop.example.org" })
	r.order()
	r.run()
	first, roots := r.issued("shop.example.org", 0), r.ca.Roots(t)
	for requests := 0; ; requests++ {
		if _, err := r.members[0].user("shop.example.org", roots, nil); err != nil {
			t.Fatalf("after %d requests: %v", requests, err)
		}
		if c := r.State().Certificate("shop.example.org"); c.NotAfter > first.NotAfter {
			break
		}
	}
}

func TestAWildcardIsOneCertificateForAllProjects(t *testing.T) {
	t.Parallel()
	bind := acmetest.StartBind(t, "example.org")
	r := newRig(t, 1, acmetest.Options{DNS: bind})
	r.credentials["dns"] = [3]string{bind, acmetest.BindKey, acmetest.BindSecret}
	r.Must(t, fsm.CredentialSet{Name: "dns", Type: fsm.CredentialRFC2136, Server: bind, Username: acmetest.BindKey, Secret: fsm.Sealed{Key: r.key, Box: []byte("box")}})
	r.settings(func(s *fsm.Settings) { s.DNSCredential = "dns" })
	r.project("shop", fsm.Edge{})
	r.project("blog", fsm.Edge{})
	r.order()
	r.run()
	r.issued("*.apps.example.org", 0)
	for _, host := range []string{"shop.apps.example.org", "blog.apps.example.org"} {
		if _, err := r.members[0].user(host, r.ca.Roots(t), nil); err != nil {
			t.Error(err)
		}
	}
}

func TestExternalAccountBinding(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, acmetest.Options{Accounts: map[string]string{"customer-7": "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"}})
	r.dns.Lead("shop.example.org", "127.0.0.1")
	r.settings(func(s *fsm.Settings) { s.APIDomain = "shop.example.org" })
	r.order()
	r.run()
	if o := r.failed("shop.example.org"); !strings.Contains(o.Hint, "acme_credential") {
		t.Errorf("without one the order is %+v", o)
	}
	r.credentials["ca"] = [3]string{"ca.example.org", "customer-7", "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"}
	r.settings(func(s *fsm.Settings) { s.ACMECredential = "ca" })
	r.Must(t, fsm.CertificateRemove{Name: "shop.example.org"}) // which makes it due at once
	r.issued("shop.example.org", 0)
}

// The test uses fewer domains unless KONTIKI_FAULTS=all is set.
func TestManyDomainsAtOnce(t *testing.T) {
	t.Parallel()
	count := 20
	if fullRun() {
		count = 300
	}
	r := newRig(t, 3, acmetest.Options{})
	r.dns.Lead("*.example.org", r.everywhere()...)
	var hosts []string
	for i := range count {
		hosts = append(hosts, fmt.Sprintf("d%d.example.org", i))
	}
	for i := 0; i < count; i += 20 {
		r.project(fmt.Sprintf("shop%d", i), fsm.Edge{}, hosts[i:i+20]...)
	}
	r.order()
	r.run()
	began := time.Now()
	r.await("all have a certificate", 2*time.Minute, func(s *fsm.State) error {
		for _, host := range hosts {
			if c := s.Certificate(host); c == nil || !c.Issued() {
				return fmt.Errorf("%s has none", host)
			}
		}
		return nil
	})
	t.Logf("%d certificates in %s", count, time.Since(began))
	for _, host := range hosts {
		if c := r.State().Certificate(host); c.Order.Attempt != 1 {
			t.Errorf("%s took %d orders", host, c.Order.Attempt)
		}
	}
}
