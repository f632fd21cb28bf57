package cmd

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
)

// selfSigned returns a PEM certificate and key for a host and a local address.
func selfSigned(t *testing.T, host string) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Test CA"}, DNSNames: []string{host}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(60*24*time.Hour + time.Hour), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded}))
}

func TestHTTPSAgainstARunningNode(t *testing.T) {
	env, _ := devNode(t)
	l := live{t, env}
	site := siteFolder(t, map[string]string{"index.html": "<h1>shop</h1>"})
	l.run(cli.ExitOK, "projects", "create", "shop", "--domain", "shop.example.org", "--domain", "www.example.org")
	l.run(cli.ExitOK, "deploy", site, "--project", "shop")
	l.has("certificates", "HOST", "shop.kontiki.localhost", "\nshop.example.org, www.example.org: automatic certificates are disabled because acme_email is not set\n  next: ",
		"kontiki settings set acme_email=", "\nshop.kontiki.localhost: certificate authorities do not issue")

	cert, key := selfSigned(t, "shop.example.org")
	certFile, keyFile := clitest.WriteFile(t, "cert.pem", cert), clitest.WriteFile(t, "key.pem", key)
	if _, messages := l.run(cli.ExitOK, "certificate", "set", "shop.example.org", "--cert-file", certFile, "--key-file", keyFile); !strings.Contains(messages, "shop.example.org now uses the certificate shop.example.org (issuer Test CA, expires 20") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.has("certificate list", "own", "Test CA", "(in 60 days)")
	l.has("certificates --json", `{"items":[{"host":"shop.example.org","project":"shop","from":"own"`)
	if _, messages := l.run(cli.ExitFailed, "certificate", "set", "www.example.org", "--cert-file", certFile, "--key-file", keyFile); !strings.Contains(messages, "the certificate is valid for shop.example.org, not for www.example.org") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.run(cli.ExitUsage, "certificate", "set", "www.example.org", "--cert-file", certFile)

	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		t.Fatal(err)
	}
	pfx, err := pkcs12.Modern2023.Encode(pair.PrivateKey, pair.Leaf, nil, "secret")
	if err != nil {
		t.Fatal(err)
	}
	pfxFile := clitest.WriteFile(t, "shop.pfx", string(pfx))
	l.run(cli.ExitUsage, "certificate", "set", "shop.example.org", "--cert-file", pfxFile)
	l.run(cli.ExitFailed, "certificate", "set", "shop.example.org", "--cert-file", pfxFile, "--password-file", clitest.WriteFile(t, "wrong", "guess"))
	l.run(cli.ExitOK, "certificate", "set", "shop.example.org", "--cert-file", pfxFile, "--password-file", clitest.WriteFile(t, "password", "secret\r\n"))

	t.Run("maintenance", func(t *testing.T) { maintenance(t, live{t, env}) })
	t.Run("settings", func(t *testing.T) { checkHTTPSSettings(t, live{t, env}, certFile) })

	if _, messages := l.run(cli.ExitUsage, "certificate", "remove", "shop.example.org"); !strings.Contains(messages, "- remove the custom certificate for shop.example.org (issuer Test CA") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.run(cli.ExitOK, "certificate", "remove", "shop.example.org", "--yes")
	l.run(cli.ExitNotFound, "certificate", "remove", "shop.example.org", "--yes")
	l.run(cli.ExitNotFound, "certificate", "remove", "nobody.example.org", "--yes")
}

func maintenance(t *testing.T, l live) {
	page := clitest.WriteFile(t, "soon.html", "<h1>soon</h1>")
	out, messages := l.run(cli.ExitOK, "maintenance", "on", "shop", "--page", page, "--retry-after", "10m")
	if link, pass, _ := strings.Cut(strings.TrimSpace(out), "/?kontiki-pass="); link != "https://shop.example.org" || len(pass) < 20 || !strings.Contains(messages, "kontiki maintenance off shop") {
		t.Errorf("it prints %sand prints:\n%s", out, messages)
	}
	l.has("status shop", "maintenance", "visitors get status 503")
	l.has("projects", ", maintenance")
	l.has("projects --json", `"maintenance":{"retry_after":"10m0s"`)
	l.run(cli.ExitOK, "maintenance", "off", "shop")
	if out := l.has("status shop"); strings.Contains(out, "maintenance") {
		t.Errorf("it goes on:\n%s", out)
	}
	l.run(cli.ExitNotFound, "maintenance", "on", "nothing")
}

func checkHTTPSSettings(t *testing.T, l live, ca string) {
	out := l.has("settings set acme_email=admin@example.org public_addresses=203.0.113.1,203.0.113.2 https_port=8443 acme_ca_file="+ca+" api_domain=kontiki.example.org resolver=127.0.0.1:5353 acme_directory=https://127.0.0.1:14000/dir",
		"admin@example.org", "203.0.113.1,203.0.113.2", "8443", "CN=Test CA, until 20", "127.0.0.1:5353")
	if strings.Contains(out, "BEGIN") {
		t.Errorf("the CA is shown as it is:\n%s", out)
	}
	l.run(cli.ExitFailed, "settings", "set", "acme_credential=ca")
	secret := clitest.WriteFile(t, "hmac", "q80-_w\n")
	if _, messages := l.run(cli.ExitOK, "credential", "set", "ca", "--kind", "acme", "--host", "acme.example.org", "--username", "kid-1", "--secret-file", secret); !strings.Contains(messages, "next: kontiki settings set acme_credential=ca") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.has("settings set acme_credential=ca", "acme_credential")
	l.run(cli.ExitFailed, "credential", "remove", "ca", "--yes")

	if _, messages := l.run(cli.ExitOK, "webhook", "set", "shop", "--git", "https://git.example.org/shop.git"); !strings.Contains(messages, "URL: https://kontiki.example.org:8443/hooks/shop\n") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.has("webhook show shop", "https://kontiki.example.org:8443/hooks/shop")

	if _, messages := l.run(cli.ExitOK, "settings", "set", "base_domain=apps.example.org"); !strings.Contains(messages, "subdomains of kontiki.localhost are redirected to subdomains of apps.example.org for 30 days, until 20") {
		t.Errorf("it prints:\n%s", messages)
	}
	out = l.has("settings set acme_email= public_addresses= https_port= acme_ca_file= acme_credential= api_domain= resolver= acme_directory=")
	for _, name := range []string{"acme_", "public_addresses", "https_port", "api_domain", "resolver"} {
		if strings.Contains(out, name) {
			t.Errorf("%s is not unset:\n%s", name, out)
		}
	}
	l.run(cli.ExitUsage, "settings", "set", "https_port=https")
	if _, messages := l.run(cli.ExitUsage, "settings", "set", "acme_mail=x"); !strings.Contains(messages, "did you mean acme_email?") {
		t.Errorf("it prints:\n%s", messages)
	}
}

// A certificate from a trusted CA is accepted in place of the pinned fingerprint; any other certificate is rejected.
func TestAPublicCertificateNeedsNoFingerprint(t *testing.T) {
	cert, key := selfSigned(t, "kontiki.example.org")
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // silence handshake errors from clients that do not trust it
	server.StartTLS()
	defer server.Close()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(cert))
	for _, tt := range []struct {
		name  string
		roots *x509.CertPool
		args  []string
		keeps bool
	}{
		{"known", roots, nil, false},
		{"not known", x509.NewCertPool(), nil, true},
		{"known, with a fingerprint", roots, []string{"--ca", strings.Repeat("ab", 32)}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "context.yaml", "server: https://127.0.0.1:1\ntoken: kt\nca: "+strings.Repeat("ab", 32)+"\n")
			var out, messages strings.Builder
			env := cli.Env{In: strings.NewReader(""), Out: &out, Err: &messages, Roots: tt.roots, Getenv: func(name string) string { return map[string]string{"KONTIKI_CONTEXT": file}[name] }}
			if code := Execute(t.Context(), append([]string{"context", "set", "--server", server.URL}, tt.args...), env); code != cli.ExitOK {
				t.Fatalf("exit code %d: %s", code, messages.String())
			}
			x, err := (&cli.App{Env: env}).LoadContext()
			if err != nil || (x.CA != "") != tt.keeps || x.Token != "kt" || strings.Contains(messages.String(), "no CA fingerprint is needed") == tt.keeps {
				t.Errorf("%+v, %v; it prints %s", x, err, messages.String())
			}
		})
	}
}

// A host can have a certificate while a node has no HTTPS port to serve it on.
func TestCertificatesReportNodesWithoutAnHTTPSPort(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var out any = api.Page[api.Certificate]{Items: []api.Certificate{{Host: "shop.example.org", From: api.CertificateOwn}}}
		if r.URL.Path == "/api/monitoring/health" {
			out = api.MonitoringHealth{Alerts: []api.Alert{{Severity: "critical", Kind: "node_lost", Message: "n3 is lost"},
				{Severity: "warning", Kind: "port_taken", Message: "node n2 serves no users over HTTPS", Hint: "stop it"}}}
		}
		if err := json.NewEncoder(w).Encode(out); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(s.Close)
	code, out, problems := cmdline{args: []string{"certificates"}, env: map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}}.run(t)
	if code != cli.ExitOK || !strings.HasSuffix(out, "\n\nwarning: node n2 serves no users over HTTPS\n  next: stop it\n") || strings.Contains(out, "n3") {
		t.Errorf("exit code %d\n%s%s", code, out, problems)
	}
}
