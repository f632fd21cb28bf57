package dashboard

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"kontiki/systemtest/harness"
)

// An admin schedules backups, uploads a certificate and adds a node in a browser. The key and the join token that the
// pages show work with the CLI.
func TestSystemDashboardAdministersTheCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{})
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	p := harness.NewBrowser(t, c.Nodes[0].APIAddr)
	p.SignIn(c.Token)

	destination := t.TempDir()
	p.Open("/settings/backups")
	p.Fill("Interval", "24h")
	p.Fill("Destination", destination)
	p.Press("Generate key")
	p.AwaitText("Copy this private key")
	key := write("backup.key", []byte(harness.Evaluate[string](p, "decodeURIComponent(document.querySelector('a[download]').href.replace(/^[^,]*,/, ''))")))
	p.Press("Save")
	p.AwaitCondition("reach the saved settings", "location.search === '?saved'") // the old page may show the backup before it is replaced
	p.AwaitCondition("see a complete backup", "document.querySelector('.backups .st.ok')")
	c.Nodes[0].Run(t, "backup", "verify", "--identity-file", key, filepath.Join(destination, harness.Evaluate[string](p, "document.querySelector('.backups tbody th').innerText")))

	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"shop.example.org"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(1000 * time.Hour)}
	certificate, certErr := x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private)
	der, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(certErr, keyErr); err != nil {
		t.Fatal(err)
	}
	p.Open("/certificates")
	p.Press("Add certificate")
	p.Fill("Host", "shop.example.org")
	p.Do("choose the files", chromedp.SetUploadFiles(harness.ByName("Certificate file", "input"), []string{write("cert.der", certificate)}),
		chromedp.SetUploadFiles(harness.ByName("Private key file", "input"), []string{write("key.der", der)}))
	p.Press("Save")
	p.AwaitText("Remove certificate")

	p.Open("/nodes")
	p.Press("Add node")
	p.AwaitText("Enter the node details")
	p.Press("Continue")
	p.AwaitText("Waiting for n2")
	p.Press("Create join token")
	p.AwaitText("sudo kontiki join")
	shown := regexp.MustCompile(`echo '?([^ ']+)'? \| sudo kontiki join --node n2 --token-file - '?(https://[\d.:]+)`).FindStringSubmatch(p.Text())
	if shown == nil {
		t.Fatalf("the page has no join command:\n%s", p.Text())
	}
	n2 := c.AddNode(t, filepath.Join(filepath.Dir(c.Nodes[0].Dir), "n2"), "n2")
	n2.Run(t, append([]string{"join", "--token-file", write("token", []byte(shown[1])), shown[2]}, n2.Flags()...)...)
	n2.Start(t)
	p.AwaitText("n2 has joined and is ready")
}
