package dashboard

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/pquerna/otp/totp"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// serveRepository serves the repository over HTTPS. It returns the URL and the environment that makes nodes trust the server.
// Requests block until goOn is closed.
func serveRepository(r *harness.Repository, goOn <-chan struct{}) (url string, env []string) {
	backend := &cgi.Handler{Path: filepath.Join(r.Git("--exec-path"), "git-http-backend"), Env: []string{"GIT_PROJECT_ROOT=" + r.Dir, "GIT_HTTP_EXPORT_ALL=1"}}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		select {
		case <-goOn:
			backend.ServeHTTP(w, req)
		case <-req.Context().Done():
		}
	}))
	r.T.Cleanup(server.Close)
	roots := filepath.Join(r.Dir, "..", "roots.pem")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		r.T.Fatal(err)
	}
	return server.URL + "/.git", []string{"SSL_CERT_FILE=" + roots}
}

func TestSystemDashboardFollowsDeploymentAcrossFailover(t *testing.T) {
	t.Parallel()
	r, goOn := harness.NewRepository(t), make(chan struct{})
	r.Commit(map[string]string{"index.html": "two"})
	url, env := serveRepository(r, goOn)
	c := harness.StartCluster(t, 3, harness.Options{Env: func(*harness.Node) []string { return env }, Settings: map[string]any{"sources": map[string]any{"private": true}}})
	c.Publish(t, "shop", "one")
	p := harness.NewBrowser(t, harness.Balance(t, c).API.APIAddr)
	p.SignIn(c.Token)
	p.Press("shop")
	p.Press("Deployments")

	d := c.DeploySource(t, "shop", api.Deploy{Git: &fsm.Git{URL: url, Ref: "main"}})
	p.AwaitText("pulling source")
	p.Press("#2")
	p.AwaitCondition("see the phase at work", "document.querySelector('.steps .now')?.textContent.includes('pulling source')")
	c.Leader(t).Kill(t)
	close(goOn)
	p.AwaitCondition("see its end", "document.querySelector('h1+.st')?.textContent === 'active'")
	p.AwaitCondition("see that the page is live again", "document.querySelector('#live [data-word]').textContent === 'live'")
	if got := harness.Follow(t, c.Client(t), d.ID, harness.BrowserTimeout); got.Status != fsm.StatusActive {
		t.Errorf("the page says that it is active, and it is %s", got.Status)
	}
	p.Press("shop")
	p.Press("Deployments")
	p.AwaitCondition("see the new version serve", "document.querySelector('#deployments tbody tr')?.innerText.includes('active')")
}

// everyPage crawls links from the home page and returns one path for each kind of page. Targets of broken links are
// included.
func everyPage(p *harness.Browser) []string {
	ids := regexp.MustCompile(`^/(projects|deployments)/[^/?]+`)
	seen, found := map[string]bool{"/": true}, []string{"/"}
	for i := 0; i < len(found) && i < 50; i++ {
		p.Open(found[i])
		for _, link := range harness.Evaluate[[]string](p, "[...document.querySelectorAll('a[href]:not([download])')].filter(a => a.origin === location.origin).map(a => a.pathname)") {
			if kind := ids.ReplaceAllString(link, "/$1/…"); !seen[kind] && !strings.HasSuffix(link, ".txt") {
				seen[kind] = true
				found = append(found, link)
			}
		}
	}
	return found
}

// unnamed finds fields and buttons without an accessible name, and duplicate IDs.
const unnamed = `[...[...document.querySelectorAll('input:not([type=hidden]),select,textarea,button,a[href]')].filter(e => e.checkVisibility() &&
	!(e.labels?.length || e.getAttribute('aria-label') || e.getAttribute('aria-labelledby') || e.textContent.trim())).map(e => 'no name: ' + e.outerHTML),
	...[...document.querySelectorAll('[id]')].filter(e => document.getElementById(e.id) !== e).map(e => 'twice: ' + e.id)]`

func TestEveryPageInABrowser(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{})
	c.Publish(t, "shop", strings.Repeat("a-long-version-", 10))
	p := harness.NewBrowser(t, c.Nodes[0].APIAddr)
	p.SignIn(c.Token)
	for _, path := range everyPage(p) {
		t.Run(strings.ReplaceAll(path, "/", "_"), func(t *testing.T) {
			p := &harness.Browser{T: t, Tab: p.Tab, Site: p.Site}
			for _, w := range []struct {
				width int64
				theme string
			}{{390, "light"}, {1280, "dark"}} {
				p.Do("change the window", chromedp.EmulateViewport(w.width, 800))
				p.Open(path)
				p.Press(strings.ToUpper(w.theme[:1]) + w.theme[1:])
				if got := harness.Evaluate[string](p, "getComputedStyle(document.documentElement).colorScheme"); got != w.theme {
					t.Errorf("the colours are %s, not %s", got, w.theme)
				}
				if over := harness.Evaluate[int](p, "document.scrollingElement.scrollWidth - innerWidth"); over > 0 {
					t.Errorf("in a window of %d pixels the page is %d wider", w.width, over)
				}
			}
			for _, problem := range harness.Evaluate[[]string](p, unnamed) {
				t.Error(problem)
			}
		})
		for _, said := range p.ConsoleErrors() {
			t.Errorf("%s: the browser says: %s", path, said)
		}
	}
}

func TestSystemDashboardLogsResume(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	c.Publish(t, "shop", "one")
	p := harness.NewBrowser(t, harness.Balance(t, c).API.APIAddr)
	p.SignIn(c.Token)
	p.Press("shop")
	p.Press("Logs")
	p.AwaitText("Following")
	lines := harness.Evaluate[int](p, "document.querySelectorAll('#lines li').length")
	c.Publish(t, "shop", "two")
	p.AwaitCondition("see the lines of the next version", fmt.Sprintf("document.querySelectorAll('#lines li').length > %d && document.getElementById('lines').innerText.includes('#2')", lines))
	c.Leader(t).Kill(t)
	c.Publish(t, "shop", "three")
	p.AwaitCondition("see lines through another node", "document.getElementById('lines').innerText.includes('#3')")
	if twice := harness.Evaluate[[]string](p, "[...document.querySelectorAll('#lines li')].map(l => l.querySelector('time').title + l.innerText)"); len(slices.Compact(slices.Sorted(slices.Values(twice)))) != len(twice) {
		t.Errorf("some lines are there twice:\n%s", strings.Join(twice, "\n"))
	}
}

func TestSystemDashboardKeepsFocusOnUpdate(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{})
	for _, name := range []string{"alpha", "beta", "gamma"} {
		c.Publish(t, name, "one")
	}
	p := harness.NewBrowser(t, c.Nodes[0].APIAddr)
	p.SignIn(c.Token)
	p.AwaitCondition("hear from the stream", "document.querySelector('#live [data-word]').textContent === 'live'")
	p.Keys("jj")
	const at = "document.activeElement.textContent"
	if got := harness.Evaluate[string](p, at); got != "beta" {
		t.Fatalf("after the keys j and j the focus is on %q", got)
	}
	c.Publish(t, "beta", "two")
	p.AwaitCondition("see the new version", "document.getElementById('projects').innerText.includes('#2')")
	if got := harness.Evaluate[string](p, at); got != "beta" {
		t.Errorf("when its row has changed the focus is on %q", got)
	}
	p.Fill("Search projects", "gam\r")
	p.AwaitCondition("see what was searched for", "document.querySelectorAll('.projects tbody th').length === 1")
	p.AwaitText("gamma")
}

func TestDashboardUploadAndRollback(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{})
	c.Publish(t, "shop", "one")
	folder := filepath.Join(t.TempDir(), "shop")
	for name, content := range map[string]string{"index.html": "dropped", "assets/style.css": "body{}", "notes/todo.txt": "not for users", ".kontikiignore": "notes\n"} {
		path := filepath.Join(folder, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	serves := func(want string) {
		t.Helper()
		harness.Await(t, "users see "+want, harness.BrowserTimeout, func() error {
			if status, body, err := harness.Fetch(harness.NoKeepAlive, c.Nodes[0], harness.Host("shop")); err != nil || body != want {
				return fmt.Errorf("they see %d %q, %v", status, body, err)
			}
			return nil
		})
	}
	p := harness.NewBrowser(t, c.Nodes[0].APIAddr)
	p.SignIn(c.Token)
	p.Press("Deploy")
	p.AwaitText("Drop a folder or an archive here")
	p.Fill("Project", "shop")
	p.Drop(folder, "Drop a folder or an archive here")
	p.AwaitText("upload 2 files")
	serves("one") // a plan changes nothing
	p.Press("Deploy #2")
	p.AwaitCondition("see that it is active", "document.querySelector('h1+.st')?.textContent === 'active'")
	serves("dropped")

	p.Press("shop")
	p.Press("Deployments")
	p.Press("Roll back to #1")
	p.AwaitText("Roll back to #1?")
	p.AwaitText("Nothing is pulled or built. #2 stays live until the rollback completes.")
	serves("dropped")
	p.Confirm("Roll back to #1")
	p.AwaitCondition("see that it is active", "document.querySelector('h1+.st')?.textContent === 'active'")
	serves("one")
	if said := p.ConsoleErrors(); len(said) > 0 {
		t.Errorf("the browser says: %s", strings.Join(said, "\n"))
	}
}

// enableTOTP sets up two-factor authentication for the signed-in user, and returns a recovery code.
func enableTOTP(p *harness.Browser, password string) string {
	p.T.Helper()
	p.Press("Users")
	p.Press("Set up two-factor authentication")
	p.Fill("Password", password)
	code, err := totp.GenerateCode(harness.Evaluate[string](p, "document.querySelector('[name=secret]').value"), time.Now().Add(30*time.Second))
	if err != nil {
		p.T.Fatal(err)
	}
	p.Fill("Authentication code", code+"\r")
	p.AwaitText("Store these codes securely")
	return strings.Fields(harness.Evaluate[string](p, "document.querySelector('#created .cmd').innerText"))[0]
}

func TestSystemDashboardViewerIsReadOnly(t *testing.T) {
	t.Parallel()
	const password = "four words in a row"
	c := harness.StartCluster(t, 1, harness.Options{})
	c.Publish(t, "shop", "one")
	c.Publish(t, "shop", "two")
	admin := func(args ...string) string {
		return strings.TrimSpace(string(c.Nodes[0].Run(t, append(args, "--server", "http://"+c.Nodes[0].APIAddr, "--token", c.Token)...)))
	}
	link, err := url.Parse(admin("user", "add", "vera", "--role", "deployer"))
	if err != nil {
		t.Fatal(err)
	}
	p := harness.NewBrowser(t, c.Nodes[0].APIAddr)
	p.Open(link.Path + "#" + link.EscapedFragment())
	p.Fill("New password", password)
	p.Fill("Confirm password", password+"\r")
	recoveryCode := enableTOTP(p, password)
	// A page that notices the end of its session reloads, and the next sign-in then returns to it instead of the home page.
	p.Open("/")
	p.Press("Sign out")
	p.Fill("Username", "vera")
	p.Fill("Password", password+"\r")
	p.Fill("Authentication code", recoveryCode+"\r")
	p.Press("shop")
	p.Press("Deployments")
	p.Press("Roll back to #1")
	p.AwaitText("Roll back to #1?")

	// The open page still shows the button after the user loses the role that it requires.
	admin("user", "set", "vera", "--role", "viewer")
	p.Confirm("Roll back to #1")
	p.AwaitCondition("see why not", "document.querySelector('#back .problem')?.textContent.includes('deployer')")
	p.Open("/projects/shop?back=1")
	p.AwaitText("requires the deployer role")
	if !harness.Evaluate[bool](p, fmt.Sprintf(harness.Named, harness.Quoted("Roll back to #1"), harness.Quoted("button"))+".disabled") {
		t.Error("a viewer can press the button")
	}
	if d, err := c.Client(t).Project(t.Context(), "shop"); err != nil || d.NextNumber != 3 {
		t.Errorf("after what she tried the next version is #%d, %v; should be #3", d.NextNumber, err)
	}
}
