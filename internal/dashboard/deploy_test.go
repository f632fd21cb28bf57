package dashboard_test

import (
	"bytes"
	"fmt"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
)

// formField is a form field, or a file with the name that a browser sends.
type formField struct{ name, file, value string }

// post submits a form like a browser without JavaScript.
func (c *cluster) post(t *testing.T, token, path string, fields ...formField) (*http.Response, string) {
	t.Helper()
	var b bytes.Buffer
	form, kind := multipart.NewWriter(&b), ""
	plain := url.Values{}
	for _, f := range fields {
		plain.Add(f.name, f.value)
		said := fmt.Sprintf("form-data; name=%q", f.name)
		if f.file != "" || f.name == "file" || f.name == "archive" {
			said += `; filename="` + strings.ReplaceAll(f.file, `"`, "%22") + `"`
		}
		w, err := form.CreatePart(textproto.MIMEHeader{"Content-Disposition": {said}})
		if err == nil {
			_, err = w.Write([]byte(f.value))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := form.Close(); err != nil {
		t.Fatal(err)
	}
	kind = form.FormDataContentType()
	if path != "/deploy" {
		b.Reset()
		b.WriteString(plain.Encode())
		kind = "application/x-www-form-urlencoded"
	}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://kontiki.example.org"+path, &b)
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", kind)
	r.AddCookie(c.cookie(t, token))
	return c.do(t, r)
}

func (c *cluster) cookie(t *testing.T, token string) *http.Cookie {
	t.Helper()
	if token == "" {
		return &http.Cookie{Name: "__Host-kontiki-token", Value: "bm9uZQ"}
	}
	res, body := c.send(t, token, "/")
	if len(res.Cookies()) != 1 {
		t.Fatalf("signing in gave the status %d with %s", res.StatusCode, body)
	}
	return res.Cookies()[0]
}

// getAs is like get, but uses the given token.
func (c *cluster) getAs(t *testing.T, token, path string) (*http.Response, string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody)
	r.Header.Set("Accept", "text/html")
	r.AddCookie(c.cookie(t, token))
	return c.do(t, r)
}

// created returns the deployment that the response redirects to.
func (c *cluster) created(t *testing.T, res *http.Response, body string) *fsm.Deployment {
	t.Helper()
	d := c.State().Deployment(strings.TrimPrefix(res.Header.Get("Location"), "/deployments/"))
	if res.StatusCode != http.StatusSeeOther || d == nil {
		t.Fatalf("status %d to %q with\n%s", res.StatusCode, res.Header.Get("Location"), body)
	}
	return d
}

var hidden = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)">`)

// Without JavaScript, deploying a repository or an image takes two steps: submit the form, then confirm the plan.
func TestDeployWithoutJavaScript(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	admin := c.tokenFor(t, fsm.Admin)
	for _, tt := range []struct{ query, says, command string }{
		{"from=git&project=shop&git=https%3A%2F%2Fgit.example.org%2Fshop.git&ref=main&label=it%27s+new", "clone https://git.example.org/shop.git at main",
			`kontiki deploy --project shop --git https://git.example.org/shop.git --ref main --label &#39;it&#39;\&#39;&#39;s new&#39;`},
		{"from=image&project=api&image=registry.example.org%2Fapi%3Av3&port=8080&replicas=2&preview=true", "run preview #1 on n1, n2", "kontiki deploy --project api --image registry.example.org/api:v3 --port 8080 --replicas 2 --preview"},
	} {
		res, body := c.get(t, "/deploy/plan?"+tt.query)
		check(t, tt.query, http.StatusOK, res, body)
		if !strings.Contains(body, tt.says) || !strings.Contains(body, tt.command) {
			t.Errorf("the plan lacks %q or %q:\n%s", tt.says, tt.command, body)
		}
		_, action, _ := strings.Cut(body, `action="/deploy"`)
		var fields []formField
		for _, f := range hidden.FindAllStringSubmatch(action, -1) {
			fields = append(fields, formField{name: f[1], value: strings.ReplaceAll(f[2], "&#39;", "'")})
		}
		res, body = c.post(t, admin, "/deploy", fields...)
		first := c.created(t, res, body)
		res, body = c.post(t, admin, "/deploy", fields...)
		if again := c.created(t, res, body); again.ID != first.ID {
			t.Errorf("a form that is sent twice made %s and %s", first.ID, again.ID)
		}
	}
	if _, body := c.get(t, "/deploy?project=shop"); !strings.Contains(body, `value="git" id="git" checked`) || !strings.Contains(body, `value="https://git.example.org/shop.git"`) {
		t.Errorf("for a project that was deployed from a repository the form is\n%s", body)
	}
	if d := c.State().Project("api"); d == nil || d.NextNumber != 2 {
		t.Errorf("the project is %+v", d)
	}
}

func TestDeployFormEscapesInput(t *testing.T) {
	c := newCluster(t)
	q := url.Values{"project": {"shop"}, "from": {"git"}, "git": {"https://git.example.org/" + hostile}, "ref": {hostile}, "label": {hostile}, "environment": {hostile}}
	res, body := c.get(t, "/deploy?"+q.Encode())
	check(t, "the form", http.StatusOK, res, body)
	res, body = c.get(t, "/deploy/plan?"+q.Encode())
	check(t, "the refusal of the environment", http.StatusBadRequest, res, body)
	q.Del("environment")
	q.Set("git", "https://git.example.org/"+strings.ReplaceAll(hostile, " ", "")) // the plan refuses what a deployment would
	q.Set("ref", strings.ReplaceAll(hostile, " ", ""))
	res, body = c.get(t, "/deploy/plan?"+q.Encode())
	check(t, "the plan", http.StatusOK, res, body)
}

// A folder uploaded by a browser becomes an archive with the same files, whether or not JavaScript supplied their
// names.
func TestAFolderBecomesAnArchive(t *testing.T) {
	c := newCluster(t)
	token := c.tokenFor(t, fsm.Deployer)
	form := []formField{{name: "once", value: "k1"}, {name: "from", value: "folder"}, {name: "project", value: "site"}, {name: "name", value: "site"}, {name: "label", value: hostile}}
	want := []string{"a/ü \"x\".txt=2", "index.html=<p>hello"}

	plain := append(slices.Clone(form), formField{"archive", "", ""}, formField{"file", "site/index.html", "<p>hello"}, formField{"file", `site/a/ü "x".txt`, "2"}, formField{"file", "site/.git/HEAD", "ref"})
	res, body := c.post(t, token, "/deploy", plain...)
	d := c.created(t, res, body)
	if got := c.blobs.files(t, d.Source.Digest); !slices.Equal(got, want) || d.Source.Label != hostile || d.Actor != "deployer" {
		t.Errorf("the archive of %+v has %q", d, got)
	}
	res, body = c.post(t, token, "/deploy", plain...)
	if again := c.created(t, res, body); again.ID != d.ID {
		t.Error("a double click deployed twice")
	}

	form[0].value = "k2"
	scripted := append(slices.Clone(form), formField{name: "files", value: `[{"path":"index.html","changed":1700000000000},{"path":"a/ü \"x\".txt","changed":1700000000000}]`},
		formField{"file", "index.html", "<p>hello"}, formField{"file", "odd.txt", "2"})
	res, body = c.post(t, token, "/deploy", scripted...)
	if got := c.blobs.files(t, c.created(t, res, body).Source.Digest); !slices.Equal(got, want) {
		t.Errorf("with their names in a field the archive has %q", got)
	}
	if res, body = c.getAs(t, token, "/deployments/"+d.ID); res.StatusCode != http.StatusOK {
		t.Errorf("its page: status %d", res.StatusCode)
	}
	check(t, "its page", http.StatusOK, res, body)
}

func TestDeployFormRejectsInvalidInput(t *testing.T) {
	c := newCluster(t)
	for _, tt := range []struct {
		name, token string
		status      int
		says        string
		fields      []formField
	}{
		{"by a viewer", c.tokenFor(t, fsm.Viewer), http.StatusForbidden, "deployer", []formField{{"file", "a/index.html", "x"}}},
		{"without a token", "", http.StatusUnauthorized, "token", []formField{{"file", "a/index.html", "x"}}},
		{"nothing", c.tokenFor(t, fsm.Admin), http.StatusBadRequest, "No folder or archive is selected", []formField{{"archive", "", ""}, {"file", "", ""}}},
		{"a path outside the folder", c.tokenFor(t, fsm.Admin), http.StatusBadRequest, "points outside", []formField{{"file", "a/../../x", "x"}}},
		{"no archive", c.tokenFor(t, fsm.Admin), http.StatusUnprocessableEntity, "archive", []formField{{"archive", "site.zip", "plain text"}}},
		{"a missing file", c.tokenFor(t, fsm.Admin), http.StatusBadRequest, "interrupted", []formField{{name: "files", value: `[{"path":"a"},{"path":"b"}]`}, {"file", "a", "x"}}},
		{"invalid file names", c.tokenFor(t, fsm.Admin), http.StatusBadRequest, "Cannot parse", []formField{{name: "files", value: "{"}, {"file", "a", "x"}}},
	} {
		res, body := c.post(t, tt.token, "/deploy", append([]formField{{name: "project", value: "site"}, {name: "from", value: "folder"}}, tt.fields...)...)
		if res.StatusCode != tt.status || !strings.Contains(body, tt.says) {
			t.Errorf("%s: status %d with\n%s", tt.name, res.StatusCode, body)
		}
	}
	if c.State().Project("site") != nil {
		t.Error("a rejected deployment created a project")
	}
	for query, says := range map[string]string{"from=git&project=a": "A repository is required", "from=image&image=x": "A project is required", "from=image&image=x&project=a&port=x": "Invalid port",
		"from=image&image=x&project=a&replicas=-3": "eplicas", "from=folder&project=..": "project"} {
		if res, body := c.get(t, "/deploy/plan?"+query); res.StatusCode != http.StatusBadRequest || !strings.Contains(body, says) {
			t.Errorf("%s: status %d with\n%s", query, res.StatusCode, body)
		}
	}
}

// The plan for a folder lists the files to deploy, according to the rules in the folder.
func TestThePlanOfAFolder(t *testing.T) {
	c := newCluster(t)
	admin := c.tokenFor(t, fsm.Admin)
	c.activate(t, c.deploy(t, "shop", ""))
	for _, tt := range []struct {
		listing string
		status  int
		says    []string
	}{
		{`{"files":[{"path":".git/HEAD","size":9},{"path":"index.html","size":2000},{"path":"node_modules/x","size":9},{"path":"z.css","size":1}],
			"texts":{".kontikiignore":"node_modules/","kontiki.yaml":"project: shop\nreplicas: 1\ndomains: www.example.org\nenv: {MODE: x}\n"}}`,
			http.StatusOK, []string{"upload 2 files, 2.0 KiB", `data-send="1-1,3-3"`, "replace #1", "add domain www.example.org", "add variable MODE", "run deployment #2 on n1<", `value="shop"`}},
		{`{"files":[{"path":"index.html","size":1},{"path":"kontiki.yaml","size":1}],"texts":{".kontikiignore":"*.yaml","kontiki.yaml":"project: shop"}}`,
			http.StatusBadRequest, []string{"excludes kontiki.yaml"}},
		{`{"files":[{"path":"index.html","size":1},{"path":"kontiki.yaml","size":1},{"path":"live.env","size":1}],
			"texts":{"kontiki.yaml":"project: shop\nenvironments: {live: {env_file: live.env}}"}}`, http.StatusOK, []string{`data-send="0-1"`}},
		{`{"files":[{"path":"customers.csv","size":1},{"path":"index.php","size":1},{"path":"kontiki.yaml","size":1},{"path":"var/a/b","size":1},{"path":"var/c","size":1}],
			"texts":{"kontiki.yaml":"project: shop",".gitignore":"*.csv\n/var\nkontiki.yaml"}}`, http.StatusOK, []string{`data-send="1-2"`, "not uploaded: customers.csv, var/."}},
		{`{"size":12000000}`, http.StatusBadRequest, []string{"A project is required"}},
		{`{"files":[{"path":"index.html","size":1}],"texts":{"kontiki.yaml":"project: shop\nenv_file: .env\n"}}`, http.StatusBadRequest, []string{"env_file is not supported when the project file is read on a node"}},
		{`{"files":[{"path":"a","size":1}],"texts":{"kontiki.yaml":"project: shop\nimage: nginx\n"}}`, http.StatusBadRequest, []string{"specifies the image nginx as the source"}},
		{`{"files":[]}`, http.StatusBadRequest, []string{"There is nothing to deploy in x"}},
		{`{`, http.StatusBadRequest, []string{"Cannot parse"}},
	} {
		res, body := c.post(t, admin, "/deploy/plan", formField{name: "name", value: "x"}, formField{name: "listing", value: tt.listing})
		for _, has := range tt.says {
			if res.StatusCode != tt.status || !strings.Contains(body, has) {
				t.Errorf("%s: status %d, without %q:\n%s", tt.listing, res.StatusCode, has, body)
			}
		}
	}
}

func TestViewerSeesTheRoleRequiredToDeploy(t *testing.T) {
	c := newCluster(t)
	_, running := c.fill(t)
	viewer := c.tokenFor(t, fsm.Viewer)
	for _, path := range []string{"/deploy/plan?from=image&image=x&project=shop", "/deployments/" + running} {
		res, body := c.getAs(t, viewer, path)
		check(t, path, http.StatusOK, res, body)
		if !strings.Contains(body, "<button disabled>") || !strings.Contains(body, "requires the deployer role") {
			t.Errorf("%s does not name the required role:\n%s", path, body)
		}
	}
	if res, _ := c.post(t, viewer, "/deployments/"+running+"/cancel"); res.StatusCode != http.StatusForbidden || c.State().Deployment(running).Status != fsm.StatusRunning {
		t.Errorf("a viewer cancelled with status %d", res.StatusCode)
	}
}

func TestCancellingAndRollingBack(t *testing.T) {
	c := newCluster(t)
	admin := c.tokenFor(t, fsm.Admin)
	first := c.deploy(t, "shop", "one "+hostile)
	c.activate(t, first)
	second := c.deploy(t, "shop", "two")
	c.activate(t, second)
	running := c.deploy(t, "shop", "three")
	res, body := c.post(t, admin, "/deployments/"+running+"/cancel", formField{name: "once", value: "c1"})
	if d := c.created(t, res, body); d.ID != running || d.Status != fsm.StatusCancelled {
		t.Errorf("the cancelled one is %s and %s", d.ID, d.Status)
	}
	for id, leads := range map[string]string{second: "/projects/shop?back=before", first: "/projects/shop?back=1"} {
		if _, body = c.get(t, "/deployments/"+id); !strings.Contains(body, `href="`+leads+`#back"`) {
			t.Errorf("the page of %s does not link to %s:\n%s", id, leads, body)
		}
		res, body = c.get(t, leads)
		check(t, leads, http.StatusOK, res, body)
		if !strings.Contains(body, "Roll back to #1?") || !strings.Contains(body, "Keep #2") || !strings.Contains(body, "kontiki rollback shop --to 1") {
			t.Errorf("%s has the plan\n%s", leads, body)
		}
	}
	if _, body = c.get(t, "/projects/shop?back=3"); !strings.Contains(body, "Cannot roll back to #3") {
		t.Errorf("a rollback to a failed deployment is offered:\n%s", body)
	}
}

func TestDeployFormIsPrefilledFromTheLiveSource(t *testing.T) {
	c := newServicesCluster(t)
	c.addHook(t, fsm.Hook{Git: fsm.Git{URL: repository}})
	commit := strings.Repeat("a", 40)
	wantRef := func(when, ref string) {
		t.Helper()
		_, body := c.get(t, "/deploy?project=shop")
		wantText(t, when, body, `name="ref" value="`+ref+`"`)
		wantNoText(t, when, body, "staging")
	}
	create := func(ref, label, environment string, preview bool) string {
		id := fsm.NewID()
		c.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Preview: preview, Environment: environment, Spec: fsm.DefaultSpec(),
			Source: fsm.Source{Type: fsm.SourceGit, Label: label, Git: &fsm.Git{URL: repository, Ref: ref}}})
		return id
	}

	c.Must(t, fsm.DeploymentCancel{ID: create(commit, "v1", "", false)})
	wantRef("a pinned commit with a label", commit)
	c.Must(t, fsm.DeploymentCancel{ID: create("feature", "", "staging", true)})
	wantRef("after a preview", commit)

	push := fsm.HookPush{ID: fsm.NewID(), Project: "shop", Delivery: "1", Ref: "main", Commit: strings.Repeat("b", 40)}
	if _, err := c.Propose(t.Context(), fsm.NewCommand(push, fsm.WebhookActor("shop"))); err != nil {
		t.Fatal(err)
	}
	c.Run(t, push.ID, "n1", nil)
	wantRef("after a push", "main")
	again := fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Variables: true}
	c.Must(t, again)
	c.Run(t, again.ID, "n1", nil)
	c.Must(t, fsm.DeploymentCancel{ID: create("experiment", "", "staging", false)})
	wantRef("after a redeploy and a cancelled deployment", "main")
}
