package dashboard_test

import (
	"crypto/sha256"
	"encoding/hex"
	"html"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
)

// submit fills in and submits a page's form like a browser without JavaScript. Other fields keep the values from the
// page.
func (c *cluster) submit(t *testing.T, cookie *http.Cookie, page, action string, fields url.Values) (*http.Response, string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, page, http.NoBody)
	r.Header.Set("Accept", "text/html")
	r.AddCookie(cookie)
	_, body := c.do(t, r)
	_, form, found := strings.Cut(body, `action="`+action+`"`)
	if !found {
		t.Fatalf("%s has no form for %s:\n%s", page, action, body)
	}
	form, _, _ = strings.Cut(form, "</form>")
	sent := url.Values{}
	for _, input := range regexp.MustCompile(`<input [^>]*>`).FindAllString(form, -1) {
		attribute := func(name string) string {
			m := regexp.MustCompile(` ` + name + `="([^"]*)"`).FindStringSubmatch(input)
			if m == nil {
				return ""
			}
			return html.UnescapeString(m[1])
		}
		if attribute("type") != "checkbox" && attribute("name") != "" {
			sent.Set(attribute("name"), attribute("value"))
		}
	}
	maps.Copy(sent, fields)
	return c.postForm(t, cookie, action, sent)
}

// as signs in with a token that has the given grants.
func (c *cluster) as(t *testing.T, grants ...fsm.Grant) *http.Cookie {
	t.Helper()
	secret := "of " + fsm.NewID()
	hash := sha256.Sum256([]byte(secret))
	c.Must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: "limited-" + strings.ToLower(fsm.NewID()), Role: fsm.TokenLimited, Grants: grants, Hash: hash[:]}})
	res, body := c.send(t, secret, "/")
	if len(res.Cookies()) != 1 {
		t.Fatalf("a limited token cannot sign in: %s", body)
	}
	return res.Cookies()[0]
}

// image deploys an image until its container is live on n1.
func (c *cluster) image(t *testing.T, project string) string {
	t.Helper()
	id := fsm.NewID()
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}, Spec: fsm.DefaultSpec()})
	c.run(t, id)
	return id
}

// run runs a queued image deployment until it is live.
func (c *cluster) run(t *testing.T, id string) {
	t.Helper()
	c.Must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	for range 9 {
		d := c.State().Deployment(id)
		if d.Status != fsm.StatusRunning {
			break
		}
		r := fsm.StepReport{Deployment: id, Phase: d.Phase, Attempt: 1, Node: "n1"}
		switch d.Phase {
		case fsm.PhasePullingSource:
			r.Resolved = &fsm.Resolved{ImageDigest: digest}
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: 5, Image: &fsm.ImageRef{ID: digest, Reference: "registry.example.org/app@" + digest, Bytes: 5}}
		case fsm.PhaseUpdatingRoutes:
			r.Instance = &fsm.Instance{Node: "n1", Endpoint: "http://n1:80", Container: "c1"}
		}
		c.Must(t, r)
	}
	if d := c.State().Deployment(id); d.Status != fsm.StatusActive {
		t.Fatalf("%s is %s in %s: %+v", id, d.Status, d.Phase, d.Failure)
	}
}

func (c *cluster) useNewestLevel(t *testing.T) {
	t.Helper()
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
}

func wantRedirect(t *testing.T, what string, res *http.Response, body, to string) {
	t.Helper()
	if at := res.Header.Get("Location"); res.StatusCode != http.StatusSeeOther || !strings.HasPrefix(at, to) {
		t.Errorf("%s: status %d to %q, want %s, with\n%s", what, res.StatusCode, at, to, body)
	}
}

func TestProjectLifecycleWithoutJavaScript(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	res, body := c.submit(t, me, "/new", "/new", url.Values{"name": {"shop"}, "domains": {"shop.example.org, www.example.org"}})
	wantRedirect(t, "a new project", res, body, "/projects/shop")
	res, body = c.submit(t, me, "/new", "/new", url.Values{"name": {hostile}})
	check(t, "a bad name", http.StatusBadRequest, res, body)
	res, body = c.submit(t, me, "/projects/shop", "/projects/shop/domains", url.Values{"add": {"new.example.org"}, "remove": {"www.example.org"}})
	wantRedirect(t, "domains", res, body, "/projects/shop")
	if got := c.State().Project("shop").Domains; !slices.Equal(got, []string{"new.example.org", "shop.example.org"}) {
		t.Errorf("its domains are %v", got)
	}
	res, body = c.submit(t, me, "/projects/shop", "/projects/shop/domains", url.Values{"add": {"दुकान.example.org"}})
	wantRedirect(t, "an international domain", res, body, "/projects/shop")
	if got := c.State().Project("shop").Domains; len(got) != 3 || !strings.HasPrefix(got[2], "xn--") {
		t.Errorf("the domain is not stored in Punycode: %v", got)
	}
	res, body = c.submit(t, me, "/projects/shop?delete=plan", "/projects/shop/delete", url.Values{"name": {"shopp"}})
	check(t, "another name", http.StatusBadRequest, res, body)
	if c.State().Project("shop") == nil {
		t.Fatal("it was deleted without confirmation")
	}
	res, body = c.submit(t, me, "/projects/shop?delete=plan", "/projects/shop/delete", url.Values{"name": {"shop"}})
	wantRedirect(t, "deleting", res, body, "/")
	if c.State().Project("shop") != nil {
		t.Error("it is still there")
	}
}

func TestVariables(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	c.image(t, "shop")
	const file = "# of the shop\nexport STOCK_URL=\"https://stock.example.org\"\r\nSTRIPE_KEY='s3cr3t$value'\n"
	res, body := c.submit(t, me, "/projects/shop", "/projects/shop/env", url.Values{"file": {file}})
	wantRedirect(t, "a file of variables", res, body, "/projects/shop")
	p := c.State().Project("shop")
	if value, err := (sealer{}).OpenSecret(t.Context(), "env", p.Env["STRIPE_KEY"]); err != nil || value != "s3cr3t$value" || len(p.Env) != 2 {
		t.Errorf("it has %q, %v of %v", value, err, p.Env)
	}
	_, body = c.get(t, "/projects/shop")
	for _, has := range []string{"STRIPE_KEY", "<bdi>admin</bdi>", "Takes effect with the next deployment", "Redeploy #1", "kontiki env apply shop", "Removed values cannot be recovered"} {
		if !strings.Contains(body, has) {
			t.Errorf("the page lacks %q:\n%s", has, body)
		}
	}
	for name, file := range map[string]string{"a quote": "A=1\nB=\"s3cr3t-open", "no variable": "s3cr3t-open/+x"} {
		res, body = c.submit(t, me, "/projects/shop", "/projects/shop/env", url.Values{"file": {file}})
		check(t, name, http.StatusBadRequest, res, body)
		if strings.Contains(body, "s3cr3t") || !strings.Contains(body, ".env:") {
			t.Errorf("%s: the error is\n%s", name, body)
		}
	}
	res, body = c.submit(t, me, "/projects/shop", "/projects/shop/env", url.Values{"file": {"PASSWORD=s3cr3t$word"}, "unset": {"STOCK_URL"}})
	check(t, "a $ in a value", http.StatusOK, res, body)
	if strings.Contains(body, "s3cr3t") || !strings.Contains(body, "single quotes") || !strings.Contains(body, "<s><code") {
		t.Errorf("the warning is not shown, or a value is:\n%s", body)
	}
	res, body = c.submit(t, me, "/projects/shop", "/projects/shop/rollback", nil)
	wantRedirect(t, "the same version again", res, body, "/deployments/")
	again := strings.TrimPrefix(res.Header.Get("Location"), "/deployments/")
	c.run(t, again)
	if env := c.State().Deployment(again).Spec.Env; len(env) != 2 {
		t.Errorf("it has %v", env)
	}
	if _, body = c.get(t, "/projects/shop"); strings.Contains(body, "Takes effect with the next") || strings.Contains(body, "env apply") {
		t.Errorf("a deployment that has all variables is shown as\n%s", body)
	}
}

func TestRollbackWithItsPlan(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	first := c.image(t, "shop")
	c.image(t, "shop")
	res, body := c.get(t, "/projects/shop?back=1")
	check(t, "the plan", http.StatusOK, res, body)
	for _, has := range []string{"Roll back to #1?", "Keep #2", "kontiki rollback shop --to 1"} {
		if !strings.Contains(body, has) {
			t.Errorf("the plan lacks %q:\n%s", has, body)
		}
	}
	for _, back := range []string{"2", "99", hostile} {
		res, body := c.get(t, "/projects/shop?"+url.Values{"back": {back}}.Encode())
		check(t, back, http.StatusOK, res, body)
		if !strings.Contains(body, "Cannot roll back") {
			t.Errorf("a rollback to %s is offered:\n%s", back, body)
		}
	}
	res, body = c.submit(t, me, "/projects/shop?back=1", "/projects/shop/rollback", nil)
	wantRedirect(t, "the rollback", res, body, "/deployments/")
	if d := c.State().Deployment(strings.TrimPrefix(res.Header.Get("Location"), "/deployments/")); d == nil || d.RollbackOf != first {
		t.Errorf("it made %+v", d)
	}
}

func TestAWebhookShowsItsSecretOnce(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	c.Must(t, fsm.ProjectCreate{Name: "shop"})
	res, body := c.submit(t, me, "/projects/shop", "/projects/shop/hook", url.Values{"url": {"https://git.example.org/team/shop.git"}, "branches": {"main, release/*"}})
	check(t, "a webhook", http.StatusOK, res, body)
	hook := c.State().Project("shop").Hook
	if hook == nil || !slices.Equal(hook.Branches, []string{"main", "release/*"}) {
		t.Fatalf("it is %+v", hook)
	}
	secret, err := sealer{}.OpenSecret(t.Context(), "hook/shop", hook.Secret)
	if err != nil || !strings.Contains(body, secret) || !strings.Contains(body, "https://kontiki.example.org/hooks/shop") {
		t.Errorf("the page lacks the secret or the address, %v:\n%s", err, body)
	}
	if _, body := c.get(t, "/projects/shop"); strings.Contains(body, secret) || !strings.Contains(body, "release/*") {
		t.Errorf("later the page is\n%s", body)
	}
	res, body = c.submit(t, me, "/projects/shop", "/projects/shop/hook/remove", nil)
	wantRedirect(t, "removing it", res, body, "/projects/shop")
	if c.State().Project("shop").Hook != nil {
		t.Error("it is still there")
	}
}

func TestMaintenanceBypassLink(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	c.Must(t, fsm.ProjectCreate{Name: "shop"})
	res, body := c.submit(t, me, "/projects/shop", "/projects/shop/maintenance", url.Values{"page": {"<h1>soon</h1>"}})
	check(t, "maintenance", http.StatusOK, res, body)
	pass := regexp.MustCompile(`kontiki-pass=([0-9a-f]+)`).FindStringSubmatch(body)
	m := c.State().Project("shop").Maintenance
	if pass == nil || m == nil || string(m.Page) != "<h1>soon</h1>" {
		t.Fatalf("it is %+v, with\n%s", m, body)
	}
	if sum := sha256.Sum256([]byte(pass[1])); hex.EncodeToString(sum[:]) != hex.EncodeToString(m.Pass) {
		t.Error("the link has another pass")
	}
	if _, body := c.get(t, "/projects/shop"); strings.Contains(body, pass[1]) {
		t.Error("the pass is shown again")
	}
	res, body = c.submit(t, me, "/projects/shop", "/projects/shop/maintenance/end", nil)
	wantRedirect(t, "its end", res, body, "/projects/shop")
	if c.State().Project("shop").Maintenance != nil {
		t.Error("it did not stop")
	}
}

func TestViewerSeesTheRoleThatAButtonRequires(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	c.image(t, "shop")
	c.image(t, "shop")
	viewer := c.as(t, fsm.Grant{Role: fsm.Viewer})
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/projects/shop?back=1", http.NoBody)
	r.Header.Set("Accept", "text/html")
	r.AddCookie(viewer)
	res, body := c.do(t, r)
	check(t, "a viewer's page", http.StatusOK, res, body)
	for _, has := range []string{"<button disabled>Roll back to #1</button> <small>requires the deployer role", "<button disabled>Delete permanently</button> <small>requires the operator role"} {
		if !strings.Contains(body, has) {
			t.Errorf("the page lacks %q:\n%s", has, body)
		}
	}
	for action, form := range map[string]url.Values{
		"/projects/shop/rollback": {"deployment": {"1"}}, "/projects/shop/env": {"file": {"A=1"}}, "/projects/shop/domains": {"add": {"a.example.org"}}, "/projects/shop/delete": {"name": {"shop"}},
		"/projects/shop/hook": {"url": {"https://git.example.org/a.git"}}, "/projects/shop/maintenance": {"once": {strings.Repeat("x", 26)}}, "/settings/deployments": {"keep": {"7"}, "was.keep": {"5"}},
		"/new": {"name": {"other"}}, "/certificates/remove": {"name": {"a.example.org"}}, "/settings/credentials/remove": {"name": {"a"}},
	} {
		if res, body := c.postForm(t, viewer, action, form); res.StatusCode != http.StatusForbidden || !strings.Contains(body, `id="problem"`) {
			t.Errorf("%s: status %d with\n%s", action, res.StatusCode, body)
		}
	}
	if p := c.State().Project("shop"); p == nil || len(p.Env)+len(p.Domains) > 0 || p.Hook != nil || p.Maintenance != nil || c.State().Settings().Keep != 5 {
		t.Errorf("a viewer has changed it to %+v", p)
	}
}

func TestEditedFormGetsANewIdempotencyKey(t *testing.T) {
	c := newCluster(t)
	me := c.signIn(t)
	c.Must(t, fsm.ProjectCreate{Name: "taken", Domains: []string{"a.example.org"}}, fsm.ProjectCreate{Name: "shop"})
	form := url.Values{"once": {"ABCDEFGHIJKLMNOPQRSTUVWXYZ"}, "add": {"a.example.org"}}
	if res, body := c.postForm(t, me, "/projects/shop/domains", form); res.StatusCode != http.StatusConflict {
		t.Errorf("a domain of another project: status %d with\n%s", res.StatusCode, body)
	}
	form.Set("add", "b.example.org")
	for range 2 { // like a browser that retries after a lost response
		res, body := c.postForm(t, me, "/projects/shop/domains", form)
		wantRedirect(t, "the corrected form", res, body, "/projects/shop")
	}
	if got := c.State().Project("shop").Domains; !slices.Equal(got, []string{"b.example.org"}) {
		t.Errorf("its domains are %v", got)
	}
}
