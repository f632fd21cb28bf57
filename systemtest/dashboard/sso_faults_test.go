//go:build faults

package dashboard

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/auth/oidc/oidctest"
	"kontiki/systemtest/harness"
)

// The leader redirects a user to the provider and is killed. The callback reaches another node without waiting for the
// election, and the session is valid on every node.
func TestSingleSignOnSurvivesLeaderKill(t *testing.T) {
	t.Parallel()
	c, provider := harness.StartCluster(t, 3, harness.Options{}), oidctest.Start(t)
	leader, settings := c.Leader(t), provider.Settings()
	settings.RedirectURL = new(c.URL(leader) + fsm.SSOCallbackPath)
	if _, err := c.Client(t).SetSSO(t.Context(), settings); err != nil {
		t.Fatal(err)
	}
	c.CLI(t, leader, "sso", "map", "eng", "--role", "viewer")
	jar, _ := cookiejar.New(nil) // never fails without options
	// Cookies do not depend on the port, so the nodes share them as they would behind a load balancer.
	browser := &http.Client{Jar: jar, Transport: harness.NoKeepAlive.Transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	open := func(n *harness.Node, path string, status int) (location, text string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URL(n)+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Accept", "text/html")
		res, err := browser.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != status {
			t.Fatalf("GET %s on %s: %s, %v:\n%s", path, n.Name, res.Status, err, body)
		}
		return res.Header.Get("Location"), string(body)
	}

	address, _ := open(leader, "/sso/start", http.StatusSeeOther)
	callback := provider.Authorize(t, address, oidctest.Member("vera", "eng"))
	leader.Kill(t)
	open(c.Others(leader)[0], callback.RequestURI(), http.StatusOK)
	leader.Start(t)
	c.AwaitReady(t, leader)
	for _, n := range c.Nodes {
		_, page := open(n, "/", http.StatusOK)
		harness.WantText(t, page, "vera")
	}
	c.AwaitEqual(t)
}
