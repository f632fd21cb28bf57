package dashboard_test

import (
	"bufio"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/dashboard"
	"kontiki/internal/logs"
)

// hostile is markup that a user could enter in any free-text field.
const hostile = fsmtest.Markup

const digest = "sha256:0000000000000000000000000000000000000000000000000000000000000000"

// deploy queues a deployment of a project and returns its ID.
func (c *cluster) deploy(t *testing.T, project, label string) string {
	t.Helper()
	id := fsm.NewID()
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 7, Format: "tar.gz", Label: label},
		Spec: fsm.DefaultSpec(), Nodes: []string{"n1", "n2"}})
	return id
}

// activate runs a queued deployment until it is live on n1.
func (c *cluster) activate(t *testing.T, id string) {
	t.Helper()
	c.Must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	c.finish(t, id)
}

// finish is like bring, for a deployment that has already started.
func (c *cluster) finish(t *testing.T, id string) {
	t.Helper()
	for _, p := range []fsm.Phase{fsm.PhasePullingSource, fsm.PhaseBuilding, fsm.PhaseCopyingFiles, fsm.PhaseCreatingSymlinks, fsm.PhaseUpdatingRoutes, fsm.PhaseHealthCheck} {
		r := fsm.StepReport{Deployment: id, Phase: p, Attempt: 1, Node: "n1", Message: hostile}
		if p == fsm.PhaseBuilding {
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: digest, Manifest: digest}
		}
		c.Must(t, r)
	}
}

// fill creates a project with a live, a failed and a running deployment, and returns the last two.
func (c *cluster) fill(t *testing.T) (failed, running string) {
	t.Helper()
	active := c.deploy(t, "shop", "Show stock "+hostile)
	c.activate(t, active)
	c.Must(t, fsm.HealthNote{Deployment: active, Status: fsm.HealthDegraded, Reason: "it keeps ending " + hostile, Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthDegraded}}},
		fsm.ProjectCreate{Name: "empty-one"})
	failed = c.deploy(t, "shop", "Node 24")
	c.Must(t, fsm.DeploymentStart{ID: failed, Builder: "n1", Targets: []string{"n1"}},
		fsm.DeploymentFail{ID: failed, Phase: fsm.PhasePullingSource, Failure: fsm.Failure{Phase: fsm.PhasePullingSource, Node: "n1", Code: errs.Unhealthy,
			Message: "run it: the container (deployment " + failed + ") ended with exit code 1: " + hostile, Causes: []string{"the container (deployment " + failed + ") ended with exit code 1: " + hostile},
			Hint: "read " + hostile, LogTail: []string{"started", "| \x1b[31mred\x1b[0m", "| " + hostile}}})
	running = c.deploy(t, "shop", "Faster basket")
	c.Must(t, fsm.DeploymentStart{ID: running, Builder: "n1", Targets: []string{"n1"}})
	c.write("n1", hostile, "timeout after 2000ms", "\x00\x01\x02\xff\xfe binary"[:5], strings.Repeat("long ", 500), "\x1b[31mred\x1b[0m")
	return failed, running
}

// write adds log lines from a container of shop, with the current time.
func (c *cluster) write(_ string, lines ...string) {
	for _, l := range lines {
		c.lines = append(c.lines, logs.NodeLine{LogLine: api.LogLine{At: fsm.Now(), Node: "n1", Line: l, Stream: api.StreamStdout}, Stream: "a", Place: fmt.Sprintf("%06d", len(c.lines)+1)})
	}
}

var pages = []string{"/", "/?show=attention", "/?show=deploying", "/?q=nobody", "/nodes", "/alerts", "/certificates", "/channels", "/channels?new=chat", "/certificates?q=nobody", "/audit", "/audit?automatic=show", "/settings/backups", "/join", "/join?node=n3", "/join?node=%22%3E%3Cimg&address=%3Cimg", "/people?token=deploy&project=%22%3E%3Cimg", "/people", "/login?done", "/login?name=a&hash=" + digest[7:]}

// values matches attribute values. Quotes in user input are escaped, so they cannot end one.
var (
	values = regexp.MustCompile(`"[^"]*"`)
	inline = regexp.MustCompile(`(?i)<script(>| [^>]*>[^<])|<style|<[a-z][^>]* (style|on[a-z]+)=|<img`)
)

func check(t *testing.T, path string, status int, res *http.Response, body string) {
	t.Helper()
	if res.StatusCode != status || !strings.HasSuffix(strings.TrimSpace(body), "</html>") {
		t.Errorf("%s: status %d, want %d, with\n%s", path, res.StatusCode, status, body)
	}
	if found := inline.FindString(values.ReplaceAllString(body, `""`)); found != "" {
		t.Errorf("%s has %q, which is unescaped input or violates the Content-Security-Policy", path, found)
	}
	if policy := res.Header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") || !strings.Contains(policy, "frame-ancestors 'none'") {
		t.Errorf("%s has the policy %q", path, policy)
	}
}

func TestPagesOfAnEmptyAndOfAFullCluster(t *testing.T) {
	c := newCluster(t)
	for _, path := range pages {
		res, body := c.get(t, path)
		check(t, path, http.StatusOK, res, body)
	}
	for _, path := range []string{"/projects/shop", "/projects/shop/logs", "/deployments/" + fsm.NewID(), "/nothing", "/projects/a%2F..%2Fb"} {
		res, body := c.get(t, path)
		check(t, path, http.StatusNotFound, res, body)
	}
	failed, running := c.fill(t)
	for _, path := range append(pages, "/projects/shop", "/projects/empty-one", "/projects/shop/logs", "/projects/shop/logs?q=%3Cscript", "/projects/shop/logs?span=all", "/deployments/"+failed, "/deployments/"+running) {
		res, body := c.get(t, path)
		check(t, path, http.StatusOK, res, body)
	}
	for _, row := range []struct{ path, has string }{
		{"/", `class="st degraded">degraded`},
		{"/", "&lt;script&gt;alert(1)"},
		{"/", "1 of 2"},                              // replicas
		{"/", "<dt>Replicas serving</dt><dd>1 of 2"}, // a degraded replica still serves
		{"/deployments/" + failed, "<h1>The container ended with exit code 1.</h1>"},
		{"/deployments/" + failed, "#1</a> is still live"},
		{"/deployments/" + failed, ">red\n"},
		{"/deployments/" + running, `class="st running">pulling source`},
		{"/deployments/" + running, "kontiki cancel " + running},
		{"/projects/empty-one", "kontiki deploy . --project empty-one"},
		{"/nodes", "Leader: n1"},
	} {
		if _, body := c.get(t, row.path); !strings.Contains(body, row.has) {
			t.Errorf("%s lacks %q:\n%s", row.path, row.has, body)
		}
	}
}

func TestMissingValuesAreShownAsUnknown(t *testing.T) {
	c := newCluster(t)
	id := c.deploy(t, "shop", "")
	c.activate(t, id)
	c.Must(t, fsm.HealthNote{Deployment: id, Status: fsm.HealthUnknown, Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthUnknown}}})
	if _, body := c.get(t, "/"); !strings.Contains(body, `class="st unknown">unknown`) || !strings.Contains(body, "? of ") || strings.Contains(body, `class="st healthy"`) {
		t.Errorf("a deployment without a health observation is shown as\n%s", body)
	}
	c.Must(t, fsm.HealthNote{Deployment: id, Status: fsm.HealthHealthy, Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthHealthy}}})
	c.unreachable = "n1"
	for _, path := range []string{"/", "/projects/shop"} {
		if _, body := c.get(t, path); !strings.Contains(body, `class="st unknown">unknown`) || strings.Contains(body, `class="st healthy"`) {
			t.Errorf("%s shows a project whose only node is unreachable as\n%s", path, body)
		}
	}
	c.leaderDown, c.stale = true, 60_000_000_000
	_, body := c.get(t, "/alerts")
	for _, has := range []string{`class="st unknown">unknown`, "Cannot check for stuck deployments", `role="status">possibly out of date`} {
		if !strings.Contains(body, has) {
			t.Errorf("without a response from the leader the page lacks %q:\n%s", has, body)
		}
	}
}

func TestFailureTolerance(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.JoinTokenCreate{ID: digest[7:], ExpiresAt: 1 << 50}, fsm.NodeJoin{TokenID: digest[7:], Node: fsm.Node{ID: "n3", ClusterAddr: "10.0.0.3:7401"}})
	for apart, says := range map[string]string{"": "3 voters. Tolerates 1 node failure.", "n2": "3 voters. Cannot tolerate a node failure."} {
		c.unreachable = apart
		if _, body := c.get(t, "/nodes"); !strings.Contains(body, says) {
			t.Errorf("with %q unreachable the page lacks %q:\n%s", apart, says, body)
		}
	}
}

func TestNoPageWithoutAToken(t *testing.T) {
	c := newCluster(t)
	c.fill(t)
	for _, path := range append(pages, "/projects/shop", "/projects/shop/logs", "/projects/shop/log.txt", "/nothing") {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody)
		r.Header.Set("Accept", "text/html")
		for _, cookie := range []string{"", "__Host-kontiki-token=bm9uZQ"} {
			r.Header.Set("Cookie", cookie)
			res, body := c.do(t, r)
			if path == "/projects/shop/log.txt" && cookie != "" {
				if res.StatusCode != http.StatusUnauthorized {
					t.Errorf("%s with a wrong token: status %d", path, res.StatusCode)
				}
				continue
			}
			if to := res.Header.Get("Location"); res.StatusCode != http.StatusSeeOther || !strings.HasPrefix(to, "/sign-in") || strings.Contains(body, "shop</a>") {
				t.Errorf("%s with the cookie %q: status %d to %q with\n%s", path, cookie, res.StatusCode, to, body)
			}
		}
	}
	for _, path := range []string{"/page/events", "/page/logs/shop"} {
		if res, _ := c.do(t, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody)); res.StatusCode != http.StatusUnauthorized {
			t.Errorf("%s without a token: status %d", path, res.StatusCode)
		}
	}
}

func TestSigningInAndOut(t *testing.T) {
	c := newCluster(t)
	res, _ := c.send(t, " "+fsmtest.Secret+"\n", "/nodes?a=b")
	if to := res.Header.Get("Location"); res.StatusCode != http.StatusSeeOther || to != "/nodes?a=b" {
		t.Errorf("a valid token: status %d to %q", res.StatusCode, to)
	}
	cookie := res.Cookies()[0]
	if !cookie.HttpOnly || !cookie.Secure || cookie.SameSite != http.SameSiteStrictMode || cookie.Domain != "" {
		t.Errorf("the token is in the cookie %s", cookie)
	}
	for _, back := range []string{"https://example.com/", "//example.com", `/\example.com`, "javascript:alert(1)", ""} {
		if res, _ := c.send(t, fsmtest.Secret, back); res.Header.Get("Location") != "/" {
			t.Errorf("back=%q redirects to %q", back, res.Header.Get("Location"))
		}
	}
	res, body := c.send(t, "wrong", "/nodes")
	check(t, "a wrong token", http.StatusUnauthorized, res, body)
	if len(res.Cookies()) != 0 || !strings.Contains(body, "Invalid token.") || !strings.Contains(body, `value="/nodes"`) {
		t.Errorf("a wrong token gives the cookies %v and\n%s", res.Cookies(), body)
	}
	if res, _ := c.send(t, fsmtest.Secret, "/", "Sec-Fetch-Site", "cross-site"); res.StatusCode != http.StatusForbidden || len(res.Cookies()) != 0 {
		t.Errorf("a cross-origin form: status %d, cookies %v", res.StatusCode, res.Cookies())
	}
	c.Must(t, fsm.ProjectCreate{Name: "shop", Domains: []string{"kontiki.example.org"}})
	if res, body := c.send(t, fsmtest.Secret, "/"); len(res.Cookies()) != 0 || !strings.Contains(body, "project shop uses that hostname") {
		t.Errorf("at a project's host the token is in the cookies %v, with\n%s", res.Cookies(), body)
	}
	out := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://kontiki.example.org/sign-out", http.NoBody)
	out.Header.Set("Accept", "text/html")
	out.AddCookie(cookie)
	if res, _ := c.do(t, out); len(res.Cookies()) != 1 || res.Cookies()[0].MaxAge >= 0 || res.Cookies()[0].Value != "" {
		t.Errorf("signing out sets the cookies %v", res.Cookies())
	}
}

func TestSignInIsRejectedAtAProjectHost(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level5})
	settings := c.State().Settings()
	settings.BaseDomain, settings.DNSCredential, settings.APIDomain = "apps.example.org", "dns", "kontiki.apps.example.org"
	c.Must(t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: settings}, fsm.ProjectCreate{Name: "shop", Domains: []string{"www.example.org"}})
	for host, free := range map[string]bool{
		"shop.apps.example.org": false, "shop.apps.example.org.:7400": false, "SHOP.apps.example.org:7400": false, "1--shop.apps.example.org": false, "www.example.org": false, "www.example.org.": false,
		"kontiki.apps.example.org": true, "n1.apps.example.org:7400": true, "apps.example.org": true, "10.0.0.1:7400": true, "[fd00::1]:7400": true, "localhost:7400": true,
	} {
		res, body := c.send(t, fsmtest.Secret, "/", "Host", host)
		if signed := len(res.Cookies()) == 1; signed != free {
			t.Errorf("at %s sign-in is possible: %v, want %v, with\n%s", host, signed, free, body)
		}
	}
}

func TestAnotherHostCannotSetTheToken(t *testing.T) {
	c := newCluster(t)
	cookie := c.signIn(t)
	if !strings.HasPrefix(cookie.Name, "__Host-") || !cookie.Secure || cookie.Path != "/" {
		t.Errorf("other hosts can set the cookie %s", cookie)
	}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://kontiki.example.org/nodes", http.NoBody)
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Cookie", "kontiki-token=bm9uZQ; "+cookie.Name+"="+cookie.Value)
	if res, _ := c.do(t, r); res.StatusCode != http.StatusOK {
		t.Errorf("with another host's cookie before the own one: status %d to %q", res.StatusCode, res.Header.Get("Location"))
	}
	for _, host := range []string{"localhost:7400", "kontiki.localhost:7480", "127.0.0.1:7400"} { // browsers may reject such a cookie over plain HTTP on these hosts
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+host+"/sign-in", strings.NewReader("token="+fsmtest.Secret))
		r.Header.Set("Accept", "text/html")
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if res, _ := c.do(t, r); len(res.Cookies()) != 1 || res.Cookies()[0].Secure || res.Cookies()[0].Name != "kontiki-token" {
			t.Errorf("at %s the token is in the cookies %v", host, res.Cookies())
		}
	}
}

func TestNonBrowserRequestsGoToTheAPI(t *testing.T) {
	c := newCluster(t)
	for _, row := range []struct{ method, path, accept string }{
		{"GET", "/", "*/*"}, {"GET", "/", ""}, {"GET", "/nodes", "application/json"}, {"POST", "/", "text/html"}, {"POST", "/sign-in", "*/*"}, {"DELETE", "/nodes", "text/html"},
		{"GET", "/api", "text/html"}, {"GET", "/api/projects", "text/html"}, {"GET", "/api/nothing", "text/html"}, {"GET", "/healthz", "text/html"}, {"GET", "/readyz", "text/html"},
		{"GET", "/metrics", "text/html"}, {"GET", "/hooks/shop", "text/html"}, {"GET", "/page/nothing", "text/html"}, {"GET", "/page/layout.html", "*/*"}, {"GET", "/page/", ""},
	} {
		ask := func(h http.Handler) *httptest.ResponseRecorder {
			r := httptest.NewRequestWithContext(t.Context(), row.method, row.path, http.NoBody)
			r.Header.Set("Accept", row.accept)
			r.Header.Set(api.HeaderRequestID, "same")
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			return w
		}
		got, want := ask(c.site), ask(c.api)
		if got.Code != want.Code || got.Body.String() != want.Body.String() || got.Header().Get("Content-Type") != want.Header().Get("Content-Type") {
			t.Errorf("%s %s for %q: status %d with %s, the API has %d with %s", row.method, row.path, row.accept, got.Code, got.Body, want.Code, want.Body)
		}
	}
}

func TestSearchAndPagesOfManyProjects(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t)
	for i := range 420 {
		c.Must(t, fsm.ProjectCreate{Name: fmt.Sprintf("site-%03d", i), Domains: []string{fmt.Sprintf("www%d.example.org", i)}})
	}
	links := regexp.MustCompile(`<a class="truncate" href="/projects/([^"]+)"`)
	for _, row := range []struct {
		path, first string
		rows        int
		has         string
	}{
		{"/", "site-000", 50, "1 to 50 of 420"}, {"/?page=9", "site-400", 20, "401 to 420 of 420"}, {"/?page=99", "site-400", 20, `rel="prev"`},
		{"/?q=SITE-41", "site-410", 10, ""}, {"/?q=www7.example", "site-007", 1, ""}, {"/?q=%3Cb%3E", "", 0, "matches “<bdi>&lt;b&gt;</bdi>”"},
	} {
		_, body := c.get(t, row.path)
		found := links.FindAllStringSubmatch(body, -1)
		if len(found) != row.rows || row.rows > 0 && found[0][1] != row.first || !strings.Contains(body, row.has) {
			t.Errorf("%s has %d rows, want %d from %s on, with %q", row.path, len(found), row.rows, row.first, row.has)
		}
	}
}

func TestOpenPagesShareOneRead(t *testing.T) {
	testtier.Slow(t)
	for _, row := range []struct{ page, reads, has string }{
		{"/", "/api/projects", "made-meanwhile"}, {"/", "/api/certificates", "made-meanwhile"}, {"/", "/api/monitoring/health", "made-meanwhile"},
		{"/", "/api/monitoring/stats", "made-meanwhile"}, {"/nodes", "/api/cluster", "Leader: n1"},
	} {
		t.Run(row.reads, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { openMany(t, row.page, row.reads, row.has) })
		})
	}
}

// openMany opens a page 50 times while an API read is in flight for a page that is closed before the read ends.
func openMany(t *testing.T, path, reads, has string) {
	c := newCluster(t)
	c.fill(t)
	var asked atomic.Int64
	goOn := make(chan struct{})
	site := dashboard.New(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == reads {
			asked.Add(1)
			<-goOn
		}
		c.api.ServeHTTP(w, r)
	}))
	cookie := c.signIn(t)
	open := func(ctx context.Context) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, path, http.NoBody)
		r.Header.Set("Accept", "text/html")
		r.AddCookie(cookie)
		w := httptest.NewRecorder()
		site.ServeHTTP(w, r)
		return w
	}
	closed, leave := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { open(closed) })
	synctest.Wait()
	c.Must(t, fsm.ProjectCreate{Name: "made-meanwhile"})
	for range 50 {
		wg.Go(func() {
			if w := open(t.Context()); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), has) {
				t.Errorf("a later request has the status %d and\n%s", w.Code, w.Body)
			}
		})
	}
	synctest.Wait()
	leave()
	close(goOn)
	wg.Wait()
	if n := asked.Load(); n != 2 {
		t.Errorf("for 51 pages %s was read %d times", reads, n)
	}
}

func TestLogs(t *testing.T) {
	c := newCluster(t)
	c.fill(t)
	_, body := c.get(t, "/projects/shop/logs")
	for _, has := range []string{"binary, ", "more</summary>", ">red</code>", "n2 is unreachable", "&lt;script&gt;alert(1)"} {
		if !strings.Contains(body, has) {
			t.Errorf("the log lacks %q:\n%s", has, body)
		}
	}
	if _, found := c.get(t, "/projects/shop/logs?q=TIMEOUT"); strings.Count(found, "<li>") != 1 || !strings.Contains(found, "<mark>timeout</mark> after") {
		t.Errorf("a search gives\n%s", found)
	}
	if _, found := c.get(t, "/projects/shop/logs?from=2001-01-01T00:00&to=2001-01-01T01:00"); strings.Contains(found, "<li>") {
		t.Errorf("another time range has\n%s", found)
	}
	cursor := regexp.MustCompile(`data-cursor="([^"]+)"`).FindStringSubmatch(body)
	if cursor == nil {
		t.Fatalf("the log has no cursor:\n%s", body)
	}
	c.write("n1", "the next line")
	if _, next := c.get(t, "/projects/shop/logs?cursor="+cursor[1]); strings.Count(next, "<li>") != 1 || !strings.Contains(next, "the next line") {
		t.Errorf("from the cursor on there is\n%s", next)
	}
	res, text := c.get(t, "/projects/shop/log.txt?span=all")
	if !strings.HasPrefix(res.Header.Get("Content-Disposition"), "attachment") || !strings.HasPrefix(res.Header.Get("Content-Type"), "text/plain") || strings.Count(text, "\n") != 7 || !strings.Contains(text, hostile) || !strings.Contains(text, "\n# Log lines from node n2 may be missing: ") {
		t.Errorf("the download is %v with\n%s", res.Header, text)
	}
}

func TestSearchForInvalidText(t *testing.T) {
	c := newCluster(t)
	c.fill(t)
	c.write("n1", "a caf\uFFFD in another encoding")
	if res, body := c.get(t, "/projects/shop/logs?q=caf%E9"); res.StatusCode != http.StatusOK || !strings.Contains(body, "<mark>caf\uFFFD</mark>") {
		t.Errorf("status %d with\n%s", res.StatusCode, body)
	}
}

// slowly is a ResponseWriter for a slow client.
type slowly struct {
	*httptest.ResponseRecorder
	since, most int // bytes written since the deadline was moved
}

func (w *slowly) SetWriteDeadline(time.Time) error { w.since = 0; return nil }
func (w *slowly) Write(b []byte) (int, error) {
	w.since += len(b)
	w.most = max(w.most, w.since)
	return w.ResponseRecorder.Write(b)
}

func TestADownloadWaitsForASlowReader(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t)
	c.fill(t)
	for range 500 {
		c.write("n1", strings.Repeat("long ", 3000))
	}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/projects/shop/log.txt", http.NoBody)
	r.Header.Set("Accept", "text/html")
	r.AddCookie(c.signIn(t))
	w := &slowly{ResponseRecorder: httptest.NewRecorder()}
	c.site.ServeHTTP(w, r)
	if w.Body.Len() < 7_000_000 || w.most > 100_000 {
		t.Errorf("of %d bytes up to %d have to be read within a minute", w.Body.Len(), w.most)
	}
	if _, body := c.get(t, "/projects/shop/logs"); strings.Contains(body, " download>") {
		t.Error("a browser whose session has ended would save the sign-in page as the log")
	}
}

func TestNoStreamForHEAD(t *testing.T) {
	c := newCluster(t)
	c.fill(t)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for _, path := range []string{"/page/events", "/page/logs/shop"} {
		r := httptest.NewRequestWithContext(over, http.MethodHead, path, http.NoBody)
		r.AddCookie(c.signIn(t))
		if res, _ := c.do(t, r); res.StatusCode != http.StatusMethodNotAllowed {
			t.Errorf("HEAD %s: status %d", path, res.StatusCode)
		}
	}
}

func TestEventsReachTheBrowser(t *testing.T) {
	c := newCluster(t)
	server := httptest.NewServer(c.site)
	defer server.Close()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/page/events?project=shop", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	cookie := c.signIn(t)
	cookie.Name = "kontiki-token" // the name used over plain HTTP on loopback
	r.AddCookie(cookie)
	res, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	lines := bufio.NewScanner(res.Body)
	if !lines.Scan() || res.Header.Get("Content-Type") != api.ContentTypeEvent {
		t.Fatalf("the stream begins with %q: %v, %v", lines.Text(), res.Header, lines.Err())
	}
	id := c.deploy(t, "shop", "")
	for lines.Scan() {
		if strings.Contains(lines.Text(), id) {
			return
		}
	}
	t.Errorf("the stream ended without the deployment: %v", lines.Err())
}

// follow reads an open page's event stream until wanted returns true.
func (c *cluster) follow(t *testing.T, path string, wanted func(event, data string) bool) {
	t.Helper()
	server := httptest.NewServer(c.site)
	defer server.Close()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+path, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	cookie := c.signIn(t)
	cookie.Name = "kontiki-token" // the name used over plain HTTP on loopback
	r.AddCookie(cookie)
	res, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.Header.Get("Content-Type") != api.ContentTypeEvent {
		t.Fatalf("status %d with %v", res.StatusCode, res.Header)
	}
	event := ""
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if name, is := strings.CutPrefix(lines.Text(), "event: "); is {
			event = name
		}
		if data, is := strings.CutPrefix(lines.Text(), "data: "); is && wanted(event, data) {
			return
		}
	}
	t.Error("the stream ended before the expected event")
}

func TestOpenPageReceivesHeartbeats(t *testing.T) {
	c := newCluster(t)
	c.fill(t)
	pulse := regexp.MustCompile(`data-fingerprint="([^"]+)"`)
	shown := func() string {
		_, body := c.get(t, "/")
		found := pulse.FindStringSubmatch(body)
		if found == nil {
			t.Fatalf("the page does not say what it shows:\n%s", body)
		}
		return found[1]
	}
	was := shown()
	if again := shown(); again != was {
		t.Errorf("nothing has changed, and the page is %q after %q", again, was)
	}
	said := func(event, data string) bool { return event == "pulse" && strings.Contains(data, `"pulse":"`+was+`"`) }
	c.follow(t, "/page/events", said)
	for what, change := range map[string]func(){
		"a project was made":   func() { c.Must(t, fsm.ProjectCreate{Name: "another"}) },
		"a node is away":       func() { c.unreachable = "n2" },
		"the leader is silent": func() { c.leaderDown = true },
		"no leader confirms":   func() { c.stale = time.Minute },
	} {
		change()
		now := shown()
		if now == was {
			t.Errorf("%s, and the page is still %q", what, now)
		}
		was = now
		c.follow(t, "/page/events", said)
	}
}

func TestUnchangedStateIsCached(t *testing.T) {
	c := newCluster(t)
	c.fill(t)
	var asked atomic.Int64
	api := c.api
	c.site = dashboard.New(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/projects" {
			asked.Add(1)
		}
		api.ServeHTTP(w, r)
	}))
	for range 3 {
		c.get(t, "/")
	}
	if n := asked.Load(); n != 1 {
		t.Errorf("for three pages of one state the projects were read %d times", n)
	}
	c.Must(t, fsm.ProjectCreate{Name: "made-since"})
	if _, body := c.get(t, "/"); asked.Load() != 2 || !strings.Contains(body, "made-since") {
		t.Errorf("after a change the projects were read %d times, and the page is\n%s", asked.Load(), body)
	}
}

func TestPagesAndTheirPartsAreCompressed(t *testing.T) {
	c := newCluster(t)
	c.fill(t)
	cookie := c.signIn(t)
	ask := func(path, takes string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody)
		r.Header.Set("Accept", "text/html")
		r.Header.Set("Accept-Encoding", takes)
		r.AddCookie(cookie)
		w := httptest.NewRecorder()
		c.site.ServeHTTP(w, r)
		return w
	}
	parts := regexp.MustCompile(`(?:href|src)="(/page/[^"]+)"`).FindAllStringSubmatch(ask("/", "").Body.String(), -1)
	if len(parts) != 3 {
		t.Fatalf("the page has the parts %q", parts)
	}
	for _, path := range []string{"/sign-in", parts[0][1], parts[1][1], parts[2][1]} {
		plain, small := ask(path, "br, gzip;q=0"), ask(path, "deflate, gzip;q=1.0, br")
		z, err := gzip.NewReader(small.Body)
		if err != nil || small.Header().Get("Content-Encoding") != "gzip" || plain.Header().Get("Content-Encoding") != "" {
			t.Fatalf("%s returns %v and %v: %v", path, small.Header(), plain.Header(), err)
		}
		if content, err := io.ReadAll(z); err != nil || string(content) != plain.Body.String() {
			t.Errorf("%s differs when it is compressed: %v", path, err)
		}
		keep := plain.Header().Get("Cache-Control")
		if kept := strings.Contains(keep, "immutable"); kept != strings.HasPrefix(path, "/page/") {
			t.Errorf("%s has the Cache-Control %q", path, keep)
		}
		if other := ask(strings.Replace(path, "?v=", "?v=0", 1), "").Header().Get("Cache-Control"); strings.Contains(other, "immutable") {
			t.Errorf("%s of another version has the Cache-Control %q", path, other)
		}
	}
}
