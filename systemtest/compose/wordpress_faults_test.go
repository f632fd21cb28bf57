//go:build faults

package compose

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// WordPress with php-fpm, nginx and MariaDB is installed through HTTP. A post, an upload and a session survive a
// redeploy that changes nginx's configuration, which restarts no other service.
func TestWordPressSurvivesRedeploy(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 3)
	for _, image := range []string{"nginx", "wordpress", "mariadb"} {
		harness.ImportImage(t, o.Engines[0], image)
	}
	a := harness.NewApplication(t, harness.StartCluster(t, 3, o), o.Engines, "wordpress")
	a.Edit(t, ".env", "", "DB_PASSWORD=hunter2\n")
	site := harness.Host(a.Project)
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)
	a.AwaitServing(t, site, "/version", "v1")
	// php-fpm has no health check, and listens only after its entrypoint has filled the volume.
	harness.Await(t, "WordPress offers to install", time.Minute, func() error {
		_, err := harness.Get(a.Nodes[0], site, "/wp-admin/install.php")
		return err
	})

	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	// request sends a request through a node with the administrator's cookies, and returns a body that contains want.
	request := func(n *harness.Node, method, path string, header http.Header, body, want string) string {
		t.Helper()
		browser := http.Client{Jar: jar, Timeout: harness.Slack * time.Minute, Transport: &http.Transport{DisableKeepAlives: true,
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, n.IngressAddr)
			}}}
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+site+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if header != nil {
			req.Header = header
		}
		res, err := browser.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		got, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode >= 300 || !strings.Contains(string(got), want) {
			t.Fatalf("%s %s: %s, %v; want %q in:\n%.3000s", method, path, res.Status, err, want, got)
		}
		return string(got)
	}
	submit := func(n *harness.Node, path string, form url.Values, want string) string {
		t.Helper()
		return request(n, http.MethodPost, path, http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, form.Encode(), want)
	}
	const password, text, attachment = "correct horse", "Written before the redeploy", "Uploaded before the redeploy"
	submit(a.Nodes[0], "/wp-admin/install.php?step=2", url.Values{"weblog_title": {"Blog"}, "user_name": {"admin"}, "admin_email": {"admin@example.org"},
		"admin_password": {password}, "admin_password2": {password}}, "Success!")
	nonce := submit(a.Nodes[1], "/wp-login.php", url.Values{"log": {"admin"}, "pwd": {password}, "redirect_to": {"/wp-admin/admin-ajax.php?action=rest-nonce"}}, "")
	restAPI := func(route string) string {
		return "/?rest_route=/wp/v2/" + route + "&_wpnonce=" + url.QueryEscape(nonce)
	}
	submit(a.Nodes[2], restAPI("posts"), url.Values{"title": {"News"}, "content": {text}, "status": {"publish"}}, text)
	var upload struct {
		URL string `json:"source_url"`
	}
	response := request(a.Nodes[0], http.MethodPost, restAPI("media"), http.Header{"Content-Type": {"text/plain"}, "Content-Disposition": {"attachment; filename=note.txt"}}, attachment, "source_url")
	if err := json.Unmarshal([]byte(response), &upload); err != nil {
		t.Fatalf("%v: %s", err, response)
	}
	checkOthers := a.KeepsRunning(t, "wordpress", "db")

	a.Edit(t, "nginx.conf", "v1", "v2")
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)
	a.AwaitServing(t, site, "/version", "v2")
	a.AwaitServing(t, site, strings.TrimPrefix(upload.URL, "http://"+site), attachment) // nginx reads what php-fpm wrote
	for _, n := range a.Nodes {
		request(n, http.MethodGet, "/", nil, "", text)
		request(n, http.MethodGet, restAPI("users/me"), nil, "", `"name":"admin"`)
	}
	checkOthers()
}
