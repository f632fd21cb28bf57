package httpapi_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/certs/certfile"
)

// issued is a certificate with its key.
type issued struct {
	*x509.Certificate
	key *ecdsa.PrivateKey
}

// issue creates a certificate signed by the receiver, or a self-signed one if the receiver is the zero value.
func (by issued) issue(t testing.TB, name string, change func(*x509.Certificate)) issued {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(60 * 24 * time.Hour)}
	if change != nil {
		change(c)
	}
	parent, signer := by.Certificate, by.key
	if parent == nil {
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	made, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return issued{made, key}
}

func authority(c *x509.Certificate) {
	c.IsCA, c.BasicConstraintsValid, c.KeyUsage = true, true, x509.KeyUsageCertSign
}

func forHosts(hosts ...string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.DNSNames = hosts }
}

func chainOf(all ...issued) string {
	var out strings.Builder
	for _, c := range all {
		out.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
	}
	return out.String()
}

func (by issued) keyText(t testing.TB) string {
	t.Helper()
	der, err := x509.MarshalECPrivateKey(by.key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}))
}

func TestCertificatesAreCheckedAsBrowsersWill(t *testing.T) {
	root := issued{}.issue(t, "Test Root", authority)
	between := root.issue(t, "Test R1", authority)
	leaf := between.issue(t, "", forHosts("shop.example.org", "*.Example.org"))
	other := between.issue(t, "", forHosts("other.example.org"))
	alone := issued{}.issue(t, "", forHosts("shop.example.org"))
	known, none := x509.NewCertPool(), x509.NewCertPool()
	known.AddCert(root.Certificate)
	strangers := x509.NewCertPool()
	strangers.AddCert(issued{}.issue(t, "Another Root", authority).Certificate)
	aged := func(from, to time.Duration) issued {
		return between.issue(t, "", func(c *x509.Certificate) {
			c.DNSNames, c.NotBefore, c.NotAfter = []string{"shop.example.org"}, time.Now().Add(from), time.Now().Add(to)
		})
	}
	ended, future := aged(-48*time.Hour, -24*time.Hour), aged(24*time.Hour, 48*time.Hour)
	forClients := between.issue(t, "", func(c *x509.Certificate) {
		c.DNSNames, c.ExtKeyUsage = []string{"shop.example.org"}, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	})
	public := between.issue(t, "", func(c *x509.Certificate) {
		c.DNSNames, c.ExtraExtensions = []string{"shop.example.org"}, []pkix.Extension{{Id: []int{1, 3, 6, 1, 4, 1, 11129, 2, 4, 2}, Value: []byte{4, 0}}}
	})
	nameless := between.issue(t, "shop.example.org", nil)
	for _, tt := range []struct {
		name, host string
		chain      string
		key        string
		roots      *x509.CertPool
		field      string // the invalid field; "" for none
		says       string
	}{
		{"with its intermediate", "shop.example.org", chainOf(leaf, between), leaf.keyText(t), known, "", ""},
		{"with the root of one's own", "shop.example.org", chainOf(leaf, between, root), leaf.keyText(t), strangers, "", ""},
		{"under a wildcard", "*.example.org", chainOf(leaf, between), leaf.keyText(t), known, "", ""},
		{"for a host below the wildcard", "www.example.org", chainOf(leaf, between), leaf.keyText(t), known, "", ""},
		{"signed by itself", "shop.example.org", chainOf(alone), alone.keyText(t), known, "", ""},
		{"on a node that knows no authority", "shop.example.org", chainOf(leaf, between), leaf.keyText(t), none, "", ""},
		{"both in one file", "shop.example.org", leaf.keyText(t) + chainOf(leaf, between), chainOf(leaf) + leaf.keyText(t), known, "", ""},
		{"from a public CA without its intermediate", "shop.example.org", chainOf(public), public.keyText(t), known, "chain", "an intermediate certificate is missing: shop.example.org was issued by Test R1"},
		{"with a gap", "shop.example.org", chainOf(leaf, root), leaf.keyText(t), known, "chain", "chain is incomplete: shop.example.org was issued by Test R1"},
		{"only the CA bundle", "shop.example.org", chainOf(between, root), leaf.keyText(t), known, "chain", "only CA certificates"},
		{"for another host", "www.example.com", chainOf(leaf, between), leaf.keyText(t), known, "chain", "for shop.example.org, *.Example.org, not for www.example.com"},
		{"for no host", "shop.example.org", chainOf(nameless, between), nameless.keyText(t), known, "chain", "subjectAltName"},
		{"ended", "shop.example.org", chainOf(ended, between), ended.keyText(t), known, "chain", "expired on 20"},
		{"not begun", "shop.example.org", chainOf(future, between), future.keyText(t), known, "chain", "is not valid until 20"},
		{"for clients", "shop.example.org", chainOf(forClients, between), forClients.keyText(t), known, "chain", "not a server certificate"},
		{"with another key", "shop.example.org", chainOf(leaf, between), other.keyText(t), known, "key", "does not match the certificate for shop.example.org"},
		{"with a locked key", "shop.example.org", chainOf(leaf, between), "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n", known, "key", "encrypted with a password"},
		{"with a broken key", "shop.example.org", chainOf(leaf, between), "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n", known, "key", "cannot parse"},
		{"without a key", "shop.example.org", chainOf(leaf, between), chainOf(leaf), known, "key", "no private key"},
		{"without a certificate", "shop.example.org", leaf.keyText(t), leaf.keyText(t), known, "chain", "no certificate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			made, err := certfile.Check(tt.host, api.CertificateSet{Chain: tt.chain, Key: tt.key}, tt.roots, time.Now())
			if tt.field == "" {
				if err != nil {
					t.Fatalf("%v", err)
				}
				if _, err := tls.X509KeyPair(made.Chain, []byte(made.PrivateKey)); err != nil || strings.Contains(string(made.Chain), "PRIVATE") {
					t.Errorf("it cannot be served: %v\n%s", err, made.Chain)
				}
				return
			}
			if e := errs.From(err); e.Code != errs.Invalid || e.Field != tt.field || !strings.Contains(e.Message, tt.says) || e.Hint == "" {
				t.Errorf("%s: %v (%s)", e.Field, err, e.Hint)
			}
		})
	}
	made, err := certfile.Check("shop.example.org", api.CertificateSet{Chain: chainOf(leaf, between), Key: leaf.keyText(t)}, known, time.Now())
	if err != nil || !cmp.Equal(made.Hosts, []string{"shop.example.org", "*.example.org"}) || made.Issuer != "Test R1" {
		t.Errorf("%v by %s, %v", made.Hosts, made.Issuer, err)
	}
}

// reissue returns a certificate with the subject and key of c, signed by the receiver and valid for the given time from now.
func (by issued) reissue(t testing.TB, c issued, left time.Duration) issued {
	t.Helper()
	template := *c.Certificate
	template.NotBefore, template.NotAfter = time.Now().Add(-48*time.Hour), time.Now().Add(left)
	der, err := x509.CreateCertificate(rand.Reader, &template, by.Certificate, &c.key.PublicKey, by.key)
	if err != nil {
		t.Fatal(err)
	}
	if c.Certificate, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestCertificateChainIsBuiltFromAnyOrder(t *testing.T) {
	root, oldRoot := issued{}.issue(t, "Test Root", authority), issued{}.issue(t, "Old Root", authority)
	r1 := root.issue(t, "Test R1", authority)
	leaf := r1.issue(t, "", forHosts("shop.example.org"))
	cross, expiredCross, expiredR1 := oldRoot.reissue(t, root, time.Hour), oldRoot.reissue(t, root, -time.Hour), root.reissue(t, r1, -time.Hour)
	for _, tt := range []struct {
		name           string
		uploaded, want []issued
		trusted        issued
		message        string // part of the warning, or of the error if want is nil
	}{
		{"root first", []issued{root, r1, leaf}, []issued{leaf, r1, root}, oldRoot, ""},
		{"duplicates", []issued{leaf, r1, leaf, r1}, []issued{leaf, r1}, root, ""},
		{"unrelated root", []issued{oldRoot, r1, leaf}, []issued{leaf, r1}, root, ""},
		{"cross-signed root", []issued{cross, leaf, r1}, []issued{leaf, r1, cross}, root, ""},
		{"expired cross-signed root", []issued{leaf, r1, expiredCross}, []issued{leaf, r1}, root, ""},
		{"renewed with the same key", []issued{r1.reissue(t, leaf, time.Hour), expiredR1, leaf, r1}, []issued{leaf, r1}, root, ""},
		{"origin certificate", []issued{leaf}, []issued{leaf}, oldRoot, "the issuer Test R1 is not trusted"},
		{"company certificate", []issued{r1, leaf}, []issued{leaf, r1}, oldRoot, "the issuer Test Root is not trusted"},
		{"expired intermediate", []issued{leaf, expiredR1}, nil, root, "Test R1 in the chain has expired"},
	} {
		roots := x509.NewCertPool()
		roots.AddCert(tt.trusted.Certificate)
		got, err := certfile.Check("shop.example.org", api.CertificateSet{Chain: chainOf(tt.uploaded...) + leaf.keyText(t)}, roots, time.Now())
		message := got.Warning
		if err != nil {
			message = err.Error()
		}
		if string(got.Chain) != chainOf(tt.want...) || !strings.Contains(message, tt.message) || tt.message == "" && message != "" {
			t.Errorf("%s: %d certificates, %q", tt.name, strings.Count(string(got.Chain), "BEGIN"), message)
		}
	}
}

func TestCustomCertificates(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	ctx := t.Context()
	own := issued{}.issue(t, "", forHosts("shop.example.org", "www.example.org"))
	in := api.CertificateSet{Chain: chainOf(own), Key: own.keyText(t)}
	_, err := c.SetCertificate(ctx, "shop.example.org", in)
	wantCode(t, err, errs.UpgradePending)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level5}, fsm.ProjectCreate{Name: "shop", Domains: []string{"www.example.org", "shop.example.org"}})

	made, err := c.SetCertificate(ctx, "shop.example.org", in)
	if err != nil || made.From != api.CertificateOwn || made.Name != "shop.example.org" || made.Project != "shop" || made.NotAfter == 0 || made.Reason != "" {
		t.Fatalf("%+v, %v", made, err)
	}
	sealed := g.replicas[0].State().Certificate("shop.example.org")
	if clear, err := g.replicas[0].OpenSecret(ctx, "certificate/shop.example.org", sealed.Key); err != nil {
		t.Error(err)
	} else if _, err := tls.X509KeyPair(sealed.Chain, []byte(clear)); err != nil {
		t.Errorf("nodes cannot serve it: %v", err)
	}
	if got, err := c.Certificate(ctx, "www.example.org"); err != nil || got.Name != "shop.example.org" {
		t.Errorf("a further host of it: %+v, %v", got, err)
	}
	hosts := walk(t, "certificates", func(l client.List) (api.Page[api.Certificate], error) { return c.Certificates(ctx, l) }, func(o api.Certificate) string { return o.Host })
	if !cmp.Equal(hosts, []string{"shop.example.org", "shop.kontiki.localhost", "www.example.org"}) {
		t.Errorf("listed %v", hosts)
	}
	line := strings.Split(in.Key, "\n")[1]
	for _, path := range []string{"/api/certificates", "/api/certificates/shop.example.org", "/api/audit"} {
		if text := read(t, g.ask(t, "GET", path, "")); strings.Contains(text, line) || strings.Contains(text, "box") {
			t.Errorf("%s answers %s", path, text)
		}
	}
	g.clear(t, line)

	before := g.length()
	_, err = c.SetCertificate(ctx, "other.example.org", in)
	wantCode(t, err, errs.Invalid)
	_, err = c.SetCertificate(ctx, "no host", in)
	wantCode(t, err, errs.Invalid)
	if g.length() != before {
		t.Error("bad input reached the log")
	}
	if err := c.RemoveCertificate(ctx, "shop.example.org"); err != nil {
		t.Fatal(err)
	}
	if got, err := c.Certificate(ctx, "shop.example.org"); err != nil || got.From != api.CertificateNone {
		t.Errorf("removed, it is %+v, %v", got, err)
	}
	wantCode(t, c.RemoveCertificate(ctx, "shop.example.org"), errs.NotFound)
	_, err = c.Certificate(ctx, "other.example.org")
	wantCode(t, err, errs.NotFound)
}

func TestMaintenanceBeginsAndEnds(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	ctx := t.Context()
	g.must(t, fsm.ClusterLevel{Level: fsm.Level5}, fsm.ProjectCreate{Name: "shop"})
	digest := strings.Repeat("ab", 32)
	p, err := c.BeginMaintenance(ctx, "shop", api.MaintenanceSet{Pass: digest, Page: "<h1>soon</h1>", RetryAfter: 600_000})
	if err != nil || p.Maintenance == nil || p.Maintenance.Since == 0 || p.Maintenance.RetryAfter != 600_000 {
		t.Fatalf("%+v, %v", p, err)
	}
	if m := g.replicas[0].State().Project("shop").Maintenance; string(m.Page) != "<h1>soon</h1>" || len(m.Pass) != 32 || m.Pass[0] != 0xab {
		t.Errorf("the nodes have %+v", m)
	}
	if text := read(t, g.ask(t, "GET", "/api/projects/shop", "")); strings.Contains(text, digest) || !strings.Contains(text, `"maintenance":{`) {
		t.Errorf("the project is %s", text)
	}
	for field, bad := range map[string]api.MaintenanceSet{"pass": {Pass: "secret"}, "page": {Pass: digest, Page: strings.Repeat("x", 256<<10+1)}, "retry_after": {Pass: digest, RetryAfter: -1}} {
		_, err := c.BeginMaintenance(ctx, "shop", bad)
		if e := errs.From(err); e.Code != errs.Invalid || e.Field != field || e.Hint == "" {
			t.Errorf("%s: %v", field, err)
		}
	}
	if err := c.EndMaintenance(ctx, "shop"); err != nil || g.replicas[0].State().Project("shop").Maintenance != nil {
		t.Errorf("it goes on: %v", err)
	}
	wantCode(t, c.EndMaintenance(ctx, "nobody"), errs.NotFound)
}

func TestCredentialsForSigning(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	ctx := t.Context()
	eab := api.CredentialSet{Kind: fsm.CredentialACME, Server: "acme.example.org", Username: "kid-1", Secret: "q80-_w"}
	dns := api.CredentialSet{Kind: fsm.CredentialRFC2136, Server: "ns1.example.org:53", Username: "kontiki.", Secret: "q80+/w=="}
	_, err := c.SetCredential(ctx, "ca", eab)
	wantCode(t, err, errs.UpgradePending)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level5})
	for name, in := range map[string]api.CredentialSet{"ca": eab, "dns": dns} {
		if made, err := c.SetCredential(ctx, name, in); err != nil || made.Kind != in.Kind {
			t.Errorf("%+v, %v", made, err)
		}
		for field, spoil := range map[string]func(*api.CredentialSet){"username": func(s *api.CredentialSet) { s.Username = "" }, "secret": func(s *api.CredentialSet) { s.Secret = "no key!" }} {
			bad := in
			spoil(&bad)
			_, err := c.SetCredential(ctx, name, bad)
			if e := errs.From(err); e.Code != errs.Invalid || e.Field != field || e.Hint == "" {
				t.Errorf("%s without a %s: %v", name, field, err)
			}
		}
	}
	for _, bad := range []map[string]any{{"acme_credential": "dns"}, {"dns_credential": "nothing"}} {
		_, err := c.UpdateSettings(ctx, bad)
		wantCode(t, err, errs.Invalid)
	}
	if _, err := c.UpdateSettings(ctx, map[string]any{"dns_credential": "dns"}); err != nil {
		t.Fatal(err)
	}
	wantCode(t, c.DeleteCredential(ctx, "dns"), errs.Conflict)
	if err := c.DeleteCredential(ctx, "ca"); err != nil {
		t.Error(err)
	}
}

func TestDNSProviderCredentials(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	token := api.CredentialSet{Kind: fsm.CredentialCloudflare, Secret: "token"}
	g.must(t, fsm.ClusterLevel{Level: fsm.Level7})
	_, err := c.SetCredential(t.Context(), "dns", token)
	wantCode(t, err, errs.UpgradePending)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level8})
	if stored, err := c.SetCredential(t.Context(), "dns", token); err != nil || stored.Server != "api.cloudflare.com" {
		t.Fatalf("%+v, %v", stored, err)
	}
	if _, err := c.UpdateSettings(t.Context(), map[string]any{"dns_credential": "dns"}); err != nil {
		t.Error(err)
	}
	for field, bad := range map[string]api.CredentialSet{"server": {Kind: fsm.CredentialCloudflare, Server: "example.org", Secret: "token"}, "username": {Kind: fsm.CredentialRoute53, Secret: "key"}} {
		if _, err := c.SetCredential(t.Context(), "dns", bad); errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != field {
			t.Errorf("invalid %s: %v", field, err)
		}
	}
}

// Replacing a list in the settings does not modify the committed list, and a former base domain is reported as long as
// it redirects.
func TestSettingsOfHTTPS(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	ctx := t.Context()
	_, err := c.UpdateSettings(ctx, map[string]any{"acme_email": "admin@example.org"})
	wantCode(t, err, errs.UpgradePending)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level5})
	if _, err := c.UpdateSettings(ctx, map[string]any{"public_addresses": []string{"203.0.113.1", "203.0.113.2"}}); err != nil {
		t.Fatal(err)
	}
	before := g.replicas[0].State().Settings()
	now, err := c.UpdateSettings(ctx, map[string]any{"public_addresses": []string{"203.0.113.9"}, "base_domain": "apps.example.org", "https_port": 8443})
	if err != nil || !cmp.Equal(now.PublicAddresses, []string{"203.0.113.9"}) || !cmp.Equal(before.PublicAddresses, []string{"203.0.113.1", "203.0.113.2"}) {
		t.Errorf("%v became %v, %v", before.PublicAddresses, now.PublicAddresses, err)
	}
	if now, err = c.UpdateSettings(ctx, map[string]any{"public_addresses": nil, "https_port": 0}); err != nil || now.PublicAddresses != nil || now.HTTPSPort != 0 {
		t.Errorf("unset, it is %+v, %v", now.HTTPSSettings, err)
	}
	status, err := c.Status(ctx)
	if err != nil || len(status.FormerBases) != 1 || status.FormerBases[0].Domain != "kontiki.localhost" {
		t.Errorf("%+v, %v", status.FormerBases, err)
	}
	var shown map[string]any
	if err := json.Unmarshal([]byte(read(t, g.ask(t, "GET", "/api/cluster/settings", ""))), &shown); err != nil || shown["acme_email"] != nil {
		t.Errorf("%v, %v", shown, err)
	}
}
