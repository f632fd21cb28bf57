package dashboard

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"

	"kontiki/fsm"
	"kontiki/internal/auth/oidc/oidctest"
	"kontiki/systemtest/harness"
)

// A user runs kontiki login and signs in at a provider on another site. A load balancer sends the callback to a different node
// than the other requests.
func TestSystemSingleSignOn(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 2, harness.Options{})
	first, provider, dir := c.Nodes[0], oidctest.Start(t), t.TempDir()
	balancer := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		target := first
		if r.In.URL.Path == fsm.SSOCallbackPath {
			target = c.Nodes[1]
		}
		r.SetURL(&url.URL{Scheme: "http", Host: target.APIAddr})
	}, ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }})
	t.Cleanup(func() { balancer.CloseClientConnections(); balancer.Close() })
	site := strings.Replace(balancer.URL, "127.0.0.1", "localhost", 1)
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	admin := &harness.Node{Dir: t.TempDir(), Env: []string{"KONTIKI_SERVER=http://" + first.APIAddr, "KONTIKI_TOKEN=" + c.Token}}
	admin.Run(t, "sso", "set", "--issuer", provider.Issuer+"/", "--client-id", provider.ClientID, "--client-secret-file", write("secret", provider.ClientSecret+"\n"),
		"--provider-ca", write("ca.pem", provider.CA), "--allow-private", "--redirect-url", site+fsm.SSOCallbackPath, "--display-name", "Corp")
	admin.Run(t, "sso", "map", "/eng/shop", "--role", "deployer:shop")
	if _, err := c.Client(t, first).RotateSecrets(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.AwaitEqual(t) // the callback's node must have the configuration

	laptop := &harness.Node{Dir: t.TempDir()}
	login := laptop.Command(t, "login", "--no-browser", "--json", "--server", "http://"+first.APIAddr)
	out, err := login.StdoutPipe()
	if err == nil {
		err = login.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = login.Process.Kill(); _ = login.Wait() }) // it has normally exited
	var prompt, done struct{ URL, Code, Name string }
	printed := json.NewDecoder(out)
	if err := printed.Decode(&prompt); err != nil {
		t.Fatal(err)
	}

	p := harness.NewBrowser(t, first.APIAddr)
	if _, err := chromedp.Call(p.Tab, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true}); err != nil {
		t.Fatal(err)
	}
	signIn := func(groups ...string) {
		provider.Queue(oidctest.Member("vera", groups...))
		p.Press("Sign in with Corp")
		p.AwaitCondition("reach the provider", "document.getElementById('continue')")
		p.Press("Continue")
	}
	p.Open(strings.TrimPrefix(prompt.URL, p.Site))
	signIn("sales")
	p.AwaitText("none of your groups has a role")
	signIn("sales", "/eng/shop")
	p.AwaitText(prompt.Code)
	p.Press("Confirm code and authorize")
	if err := printed.Decode(&done); err != nil || done.Name != "vera" {
		t.Fatalf("kontiki login prints %+v, %v", done, err)
	}
	var tokens struct{ Items []fsm.Token }
	if err := json.Unmarshal(laptop.Run(t, "token", "list", "--json"), &tokens); err != nil || len(tokens.Items) != 1 || tokens.Items[0].ExpiresAt == 0 {
		t.Errorf("the user's tokens are %+v, %v", tokens, err)
	}

	admin.Run(t, "sso", "unmap", "/eng/shop")
	if out, err := laptop.Command(t, "token", "list").CombinedOutput(); err == nil {
		t.Errorf("the CLI still has access:\n%s", out)
	}
	provider.Down.Store(true)
	p = harness.NewBrowser(t, first.APIAddr) // the first window leaves its page by itself now that its session has ended
	p.SignIn(c.Token)
	p.Open("/sso")
	p.AwaitText("No groups are mapped")
}
